//! How far the application has come with records that it holds.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use thalweg_model::{Offset, TopicPartition};

use crate::member::Activity;

/// Shared by a consumer and what it has handed out. The consumer voids it by no longer reading it.
#[derive(Debug)]
pub(super) struct Progress {
    pub(super) tp: TopicPartition,
    /// Exclusive; negative for none.
    offset: AtomicI64,
    activity: Activity,
}

impl Progress {
    pub(super) fn new(tp: TopicPartition, activity: Activity) -> Arc<Progress> {
        Arc::new(Progress { tp, offset: AtomicI64::new(Offset::NONE.0), activity })
    }

    /// Another one for the same partition.
    pub(super) fn restarted(&self, offset: Offset) -> Arc<Progress> {
        Arc::new(Progress { tp: self.tp.clone(), offset: AtomicI64::new(offset.0), activity: self.activity.clone() })
    }

    #[inline]
    pub(super) fn offset(&self) -> Offset {
        Offset(self.offset.load(Ordering::Relaxed))
    }

    #[inline]
    pub(super) fn raise(&self, offset: Offset) {
        self.offset.fetch_max(offset.0, Ordering::Relaxed);
        self.activity.note();
    }

    /// Cheaper than [`Progress::raise`], but may undo a concurrent call.
    #[inline]
    pub(super) fn raise_alone(&self, offset: Offset) {
        self.offset.store(self.offset().max(offset).0, Ordering::Relaxed);
        self.activity.note();
    }
}
