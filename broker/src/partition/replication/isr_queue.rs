//! The queue of ISR proposals from partition writers to the task that sends them.

use std::sync::Arc;

use tokio::sync::mpsc;

use crate::machine::replication::isr::IsrProposal;
use crate::partition::partitions::Partition;

/// A proposal on its way to the coordinator. One per partition epoch, which bounds the queue.
#[derive(Debug)]
pub struct Outgoing {
    pub partition: Arc<Partition>,
    pub proposal: IsrProposal,
}

pub(crate) type ProposalSender = mpsc::UnboundedSender<Outgoing>;

pub(crate) type ProposalQueue = mpsc::UnboundedReceiver<Outgoing>;
