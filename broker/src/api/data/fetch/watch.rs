//! Incremental fetches that cost what changed, not the size of their session.
//!
//! A partition that the consumer has read to its end is idle. It is left out of fetches until the client names it or the partition
//! signals a change. Changes without a signal (metadata, ACLs, the lease) make every partition active again.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Weak};

use thalweg_model::ErrorCode;
use tokio::time::Instant;

use crate::api::context::RequestContext;
use crate::api::services::Services;
use crate::machine::fetch_session::{FetchPlan, PartitionKey, SessionRequest};
use crate::machine::image::Image;
use crate::partition::delayed_fetch::DelayedFetch;
use crate::partition::reader::{PartitionRead, ReadBounds, Reader};

/// Kept with a session between its fetches.
#[derive(Debug)]
pub(crate) struct SessionWatch {
    /// Of the last request. The watch is rebuilt if it has missed one.
    epoch: i32,
    slots: Vec<Slot>,
    slot_of: HashMap<PartitionKey, usize>,
    active: BTreeSet<usize>,
    parked: DelayedFetch,
    /// The conditions under which partitions became idle.
    image: Weak<Image>,
    bounds: ReadBounds,
}

#[derive(Debug)]
struct Slot {
    key: PartitionKey,
    /// The number of the partition that will signal its next change.
    parked_at: Option<u64>,
}

/// Reads the active partitions of a session, and waits until `deadline` for any of them to have records.
pub(super) async fn read(
    services: &Services,
    cx: &RequestContext,
    request: SessionRequest,
    bounds: ReadBounds,
    deadline: Instant,
) -> Result<(FetchPlan, Vec<PartitionRead>), ErrorCode> {
    let (sessions, id, epoch) = (&services.fetch_sessions, request.session_id, request.session_epoch);
    let kept = sessions.take_watch(id).and_then(|watch| watch.continued(&request, &bounds));
    sessions.resume(services, request)?;
    let mut watch = kept.unwrap_or_else(|| SessionWatch::new(epoch, sessions.keys(id), bounds));
    loop {
        watch.refresh(services);
        let (plan, slots) = sessions.plan(id, watch.active.iter().map(|slot| (&watch.slots[*slot].key, *slot)));
        let mut reader = Reader::new(services, watch.bounds.clone(), &plan.wanted);
        super::authorize(services, cx, id, &mut reader);
        // Before the read, so that no change is missed.
        watch.park(&reader, &slots);
        let reads = reader.read_all().await;
        if plan.incremental && (reads.is_empty() || !super::is_enough(&reads, 1)) && Instant::now() < deadline {
            let signalled = tokio::time::timeout_at(deadline, watch.parked.told()).await;
            watch.activate(signalled.unwrap_or_default());
            continue;
        }
        for ((slot, wanted), read) in slots.iter().zip(&plan.wanted).zip(&reads) {
            if !read.error.is_error() && !read.is_told_more() && wanted.fetch_offset == read.visible.high_watermark {
                watch.active.remove(slot);
            }
        }
        reader.count_out(&reads);
        sessions.keep_watch(id, watch);
        return Ok((plan, reads));
    }
}

impl SessionWatch {
    fn new(epoch: i32, keys: Vec<PartitionKey>, bounds: ReadBounds) -> SessionWatch {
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
    fn continued(mut self, request: &SessionRequest, bounds: &ReadBounds) -> Option<SessionWatch> {
        if self.epoch != request.session_epoch - 1 || !request.forgotten.is_empty() || self.bounds != *bounds {
            return None;
        }
        self.epoch = request.session_epoch;
        for wanted in &request.wanted {
            self.active.insert(*self.slot_of.get(&wanted.key)?);
        }
        Some(self)
    }

    fn refresh(&mut self, services: &Services) {
        self.activate(self.parked.take_told());
        let image = services.image();
        if self.image.as_ptr() != Arc::as_ptr(&image) || !services.may_lead() {
            self.image = Arc::downgrade(&image);
            self.active = (0..self.slots.len()).collect();
        }
    }

    fn activate(&mut self, signalled: Vec<usize>) {
        for slot in signalled {
            self.slots[slot].parked_at = None;
            self.active.insert(slot);
        }
    }

    fn park(&mut self, reader: &Reader<'_>, slots: &[usize]) {
        for (partition, slot) in reader.partitions().zip(slots) {
            if let Some(partition) = partition
                && self.slots[*slot].parked_at.replace(partition.number) != Some(partition.number)
            {
                partition.waiters.park(*slot, self.parked.wait());
            }
        }
    }
}
