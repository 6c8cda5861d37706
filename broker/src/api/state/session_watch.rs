//! Queues the partitions of a fetch session that must be read.
//!
//! A partition that the consumer has read to its end is left out of fetches, until it signals a change or the client asks for
//! another position than that end. Changes without a signal (metadata, ACLs, the lease) queue every partition again.

use std::sync::{Arc, Weak};

use thalweg_model::{LeaderEpoch, Offset};

use crate::cluster::context::ClusterContext;
use crate::machine::api::fetch_session::{SessionRequest, Wanted};
use crate::machine::image::Image;
use crate::partition::fetch::delayed::DelayedFetch;
use crate::partition::fetch::reader::{ReadBounds, Reader};

/// Kept with a session between its fetches.
#[derive(Debug)]
pub(crate) struct SessionWatch {
    /// Of the last request. The watch is rebuilt if it has missed one.
    epoch: i32,
    /// By the session's slots.
    slots: Vec<Slot>,
    /// Invariant: has each slot that `is_queued` once, and every ready slot is queued.
    queue: Vec<usize>,
    pub parked: DelayedFetch,
    /// The conditions under which partitions were read to their ends.
    image: Weak<Image>,
    pub bounds: ReadBounds,
}

#[derive(Clone, Debug, Default)]
struct Slot {
    is_ready: bool,
    is_queued: bool,
    /// The number of the partition that will signal its next change.
    parked_at: Option<u64>,
    /// The high watermark of the last response, and the leader epoch that its request named. `None` after an error.
    end: Option<(Offset, LeaderEpoch)>,
}

impl SessionWatch {
    pub(crate) fn new(epoch: i32, size: usize, bounds: ReadBounds) -> SessionWatch {
        let slots = vec![Slot::default(); size];
        SessionWatch { epoch, slots, queue: Vec::new(), parked: DelayedFetch::new(), image: Weak::new(), bounds }
    }

    /// `None` if the request changes slots or bounds.
    pub(crate) fn continued(self, request: &SessionRequest, bounds: &ReadBounds) -> Option<SessionWatch> {
        let is_next = self.epoch == request.session_epoch - 1;
        (is_next && request.forgotten.is_empty() && self.bounds == *bounds)
            .then_some(SessionWatch { epoch: request.session_epoch, ..self })
    }

    /// Takes a new position. Call it before [`SessionWatch::refresh`], which takes the signals since the last response.
    pub(crate) fn named(&mut self, slot: usize, wanted: &Wanted) {
        let Some(known) = self.slots.get_mut(slot) else { return };
        let cannot_diverge = [LeaderEpoch::NONE, wanted.current_leader_epoch].contains(&wanted.last_fetched_epoch);
        if cannot_diverge && known.end == Some((wanted.fetch_offset, wanted.current_leader_epoch)) {
            known.is_ready = false;
        } else {
            self.set_ready(slot);
        }
    }

    pub(crate) fn refresh(&mut self, cluster: &ClusterContext) {
        self.signalled(self.parked.take_signalled());
        let image = cluster.image();
        if self.image.as_ptr() != Arc::as_ptr(&image) || !cluster.may_lead() {
            self.image = Arc::downgrade(&image);
            self.set_all_ready();
        }
    }

    pub(crate) fn set_all_ready(&mut self) {
        (0..self.slots.len()).for_each(|slot| self.set_ready(slot));
    }

    pub(crate) fn signalled(&mut self, slots: Vec<usize>) {
        for slot in slots {
            self.slots[slot].parked_at = None;
            self.set_ready(slot);
        }
    }

    pub(crate) fn size(&self) -> usize {
        self.slots.len()
    }

    /// The slots to read. The caller sorts them into the order of its reader.
    pub(crate) fn ready(&mut self) -> &mut Vec<usize> {
        self.queue.retain(|slot| {
            let slot = &mut self.slots[*slot];
            slot.is_queued = slot.is_ready;
            slot.is_queued
        });
        &mut self.queue
    }

    pub(crate) fn park(&mut self, reader: &Reader<'_>) {
        for (partition, slot) in reader.partitions().zip(&self.queue) {
            if let Some(partition) = partition
                && self.slots[*slot].parked_at.replace(partition.number) != Some(partition.number)
            {
                partition.waiters.park(*slot, self.parked.wait());
            }
        }
    }

    /// Takes the high watermarks of a response, in the reader's order. `None` keeps a partition ready at any position.
    pub(crate) fn answered(&mut self, wanted: &[Wanted], ends: impl Iterator<Item = Option<Offset>>) {
        for ((slot, wanted), end) in self.queue.iter().zip(wanted).zip(ends) {
            let slot = &mut self.slots[*slot];
            slot.end = end.map(|end| (end, wanted.current_leader_epoch));
            slot.is_ready = end != Some(wanted.fetch_offset);
        }
    }

    fn set_ready(&mut self, slot: usize) {
        self.slots[slot].is_ready = true;
        if !std::mem::replace(&mut self.slots[slot].is_queued, true) {
            self.queue.push(slot);
        }
    }
}
