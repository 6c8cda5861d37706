//! Tracks which partitions of a fetch session must be read.
//!
//! A partition that the consumer has read to its end is idle. It is left out of fetches until the client names it or the partition
//! signals a change. Changes without a signal (metadata, ACLs, the lease) make every partition active again.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Weak};

use crate::cluster::context::ClusterContext;
use crate::machine::api::fetch_session::{PartitionKey, SessionRequest};
use crate::machine::image::Image;
use crate::partition::fetch::delayed::DelayedFetch;
use crate::partition::fetch::reader::{ReadBounds, Reader};

/// Kept with a session between its fetches.
#[derive(Debug)]
pub(crate) struct SessionWatch {
    /// Of the last request. The watch is rebuilt if it has missed one.
    epoch: i32,
    slots: Vec<Slot>,
    slot_of: HashMap<PartitionKey, usize>,
    active: BTreeSet<usize>,
    pub parked: DelayedFetch,
    /// The conditions under which partitions became idle.
    image: Weak<Image>,
    pub bounds: ReadBounds,
}

#[derive(Debug)]
struct Slot {
    key: PartitionKey,
    /// The number of the partition that will signal its next change.
    parked_at: Option<u64>,
}

impl SessionWatch {
    pub fn new(epoch: i32, keys: Vec<PartitionKey>, bounds: ReadBounds) -> SessionWatch {
        SessionWatch {
            epoch,
            slot_of: keys.iter().cloned().zip(0..).collect(),
            slots: keys.into_iter().map(|key| Slot { key, parked_at: None }).collect(),
            active: BTreeSet::new(),
            parked: DelayedFetch::new(),
            image: Weak::new(),
            bounds,
        }
    }

    /// `None` if the request changes more than positions.
    pub fn continued(mut self, request: &SessionRequest, bounds: &ReadBounds) -> Option<SessionWatch> {
        if self.epoch != request.session_epoch - 1 || !request.forgotten.is_empty() || self.bounds != *bounds {
            return None;
        }
        self.epoch = request.session_epoch;
        for wanted in &request.wanted {
            self.active.insert(*self.slot_of.get(&wanted.key)?);
        }
        Some(self)
    }

    pub fn refresh(&mut self, cluster: &ClusterContext) {
        self.activate(self.parked.take_told());
        let image = cluster.image();
        if self.image.as_ptr() != Arc::as_ptr(&image) || !cluster.may_lead() {
            self.image = Arc::downgrade(&image);
            self.active = (0..self.slots.len()).collect();
        }
    }

    pub fn activate(&mut self, signalled: Vec<usize>) {
        for slot in signalled {
            self.slots[slot].parked_at = None;
            self.active.insert(slot);
        }
    }

    pub fn size(&self) -> usize {
        self.slots.len()
    }

    /// The partitions to read, with their slots.
    pub fn active(&self) -> impl Iterator<Item = (&PartitionKey, usize)> {
        self.active.iter().map(|slot| (&self.slots[*slot].key, *slot))
    }

    pub fn set_idle(&mut self, slot: usize) {
        self.active.remove(&slot);
    }

    pub fn park(&mut self, reader: &Reader<'_>, slots: &[usize]) {
        for (partition, slot) in reader.partitions().zip(slots) {
            if let Some(partition) = partition
                && self.slots[*slot].parked_at.replace(partition.number) != Some(partition.number)
            {
                partition.waiters.park(*slot, self.parked.wait());
            }
        }
    }
}
