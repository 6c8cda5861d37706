//! What one upload leaves to the next, so that a steady partition needs no request but its PUTs.

use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use thalweg_bucket::footer;
use thalweg_model::MonoTime;
use thalweg_proto::v1::{ObjectEntry, ObjectFooter};
use tokio::sync::OwnedSemaphorePermit;

use super::term::Term;

pub(super) struct Previous {
    /// The confirmations of the owner from this number on began after the commit. Each upload needs one of those, so a fenced
    /// cluster gets at most one commit beyond what its successor has listed (S9).
    pub confirmation: u64,
    /// What follows the data of its last object, if there was room.
    trailing: Option<(Bytes, OwnedSemaphorePermit)>,
    at: MonoTime,
}

impl Previous {
    /// `None` for a sample of the broker's uploads. They read the footer from the bucket, and so notice soon if it was emptied or
    /// rolled back.
    pub(super) fn footer(self, term: &Term, newest: &ObjectEntry) -> Option<ObjectFooter> {
        let is_sample = term.slots.continued_count.fetch_add(1, Ordering::Relaxed).is_multiple_of(SAMPLE_PERIOD);
        let (trailing, _memory) = self.trailing.filter(|_| !is_sample)?;
        footer::decode("", newest, trailing.get(..newest.footer_bytes as usize)?).ok()
    }
}

impl Term {
    pub(super) fn remember_upload(&self, trailing: &[u8]) {
        let bytes = u32::try_from(trailing.len()).unwrap_or(u32::MAX);
        let memory = Arc::clone(&self.slots.footers).try_acquire_many_owned(bytes).ok();
        *self.previous() = Some(Previous {
            confirmation: self.manager.next_confirmation(),
            trailing: memory.map(|memory| (Bytes::copy_from_slice(trailing), memory)),
            at: self.manager.clock.mono(),
        });
    }

    /// Frees the memory of a partition that has skipped an upload.
    pub(super) fn forget_idle_upload(&self, now: MonoTime, upload_interval: Duration) {
        self.previous().take_if(|previous| now.since(previous.at) > upload_interval.saturating_mul(3));
    }

    pub(super) fn previous(&self) -> MutexGuard<'_, Option<Previous>> {
        self.previous.lock().expect("no code panics while it holds this lock")
    }
}

const SAMPLE_PERIOD: u64 = 11;
