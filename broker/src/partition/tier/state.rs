//! The tiered storage state of one partition, which any thread may read.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};

use arc_swap::ArcSwapOption;
use thalweg_bucket::layout::PartitionFolder;
use thalweg_model::topic_config::TierConfig;
use thalweg_model::{Offset, Timestamp};
use thalweg_proto::v1::BucketHead;

use crate::partition::partitions::Partition;

/// Empty for a partition that is not tiered and has no head.
#[derive(Debug, Default)]
pub(crate) struct TierState(ArcSwapOption<Tier>);

/// The writer publishes it from the same image as the partition's role.
#[derive(Debug)]
pub(crate) struct Tier {
    /// `is_enabled` is false while the cluster has no bucket.
    pub config: TierConfig,
    pub head: Option<Arc<BucketHead>>,
    /// Shared by all versions.
    pub status: Arc<Mutex<TierStatus>>,
}

/// What the uploader shares with other tasks, health and metrics.
#[derive(Clone, Debug, Default)]
pub(crate) struct TierStatus {
    /// The leader's committed bytes above the head's end.
    pub pending_bytes: u64,
    /// When the oldest of them arrived.
    pub pending_since: Option<Timestamp>,
    /// A replica needs the space of the records below it. The uploader takes it.
    pub wanted_end: Offset,
    /// An object may be missing, and no task has looked into it yet.
    pub is_suspect: bool,
    /// When the records that are next to be evicted were uploaded again.
    pub repaired_at: Option<Timestamp>,
    /// The last error of each activity that is failing.
    pub problems: BTreeMap<Activity, String>,
    pub purges: PurgeRequests,
}

/// Numbers the operators' requests for a new backup from 1. A command repeats its request with the same id.
#[derive(Clone, Debug, Default)]
pub(crate) struct PurgeRequests {
    /// The ids of the latest, with their numbers.
    known: VecDeque<(u64, u64)>,
    done: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Activity {
    /// The leader serves nothing until its log agrees with the bucket.
    Opening,
    Upload,
    Deletion,
    /// Comparing the manifest with the bucket.
    Check,
    Read,
    /// Reading from the objects of the segments that are to leave the disk.
    Eviction,
}

impl TierState {
    pub(crate) fn load(&self) -> Option<Arc<Tier>> {
        self.0.load_full()
    }

    /// For the writer alone.
    pub(in crate::partition) fn publish(&self, config: TierConfig, head: Option<Arc<BucketHead>>) {
        let status = || self.load().map(|before| Arc::clone(&before.status)).unwrap_or_default();
        let is_tiered = config.is_enabled || head.is_some();
        self.0.store(is_tiered.then(|| Arc::new(Tier { config, head, status: status() })));
    }

    /// Has the manifest compared with the bucket (REPLICATION S14).
    pub(crate) fn suspect(&self) {
        if let Some(tier) = self.load() {
            tier.status().is_suspect = true;
        }
    }

    /// `None` clears the problem.
    pub(crate) fn report(&self, activity: Activity, problem: Option<String>) {
        let Some(tier) = self.load() else { return };
        match problem {
            Some(problem) => tier.status().problems.insert(activity, problem),
            None => tier.status().problems.remove(&activity),
        };
    }
}

impl PurgeRequests {
    /// Returns whether the request has been carried out.
    pub(crate) fn request(&mut self, id: u64) -> bool {
        if let Some((_, number)) = self.known.iter().find(|(known, _)| *known == id) {
            return *number <= self.done;
        }
        self.known.push_front((id, self.known.front().map_or(1, |(_, number)| number + 1)));
        self.known.truncate(PURGE_REQUESTS_MAX);
        false
    }

    /// The number of the latest request; 0 if it has been carried out.
    pub(crate) fn open(&self) -> u64 {
        self.known.front().map(|(_, number)| *number).filter(|number| *number > self.done).unwrap_or(0)
    }

    pub(crate) fn finish(&mut self, number: u64) {
        self.done = self.done.max(number);
    }
}

impl Tier {
    pub(crate) fn status(&self) -> MutexGuard<'_, TierStatus> {
        self.status.lock().expect("no code panics while it holds this lock")
    }

    /// The head, if clients read the records below the local start from its objects.
    pub(crate) fn history(&self) -> Option<&Arc<BucketHead>> {
        let has_history = |head: &BucketHead| self.config.is_enabled || head.log_start_offset < head.end_offset;
        self.head.as_ref().filter(|head| !head.is_backup && has_history(head))
    }
}

impl Partition {
    /// The first offset that clients may read. The view's log start is the local start, which replication uses.
    pub(crate) fn log_start_offset(&self) -> Offset {
        let local = self.view().log_start_offset();
        let tier = self.tier.0.load();
        let Some(head) = tier.as_deref().and_then(Tier::history) else { return local };
        // Such a head lags behind a log whose tiering was just switched on again. A follower's may only be late.
        let is_unused = head.log_start_offset == head.end_offset && self.leader_epoch().is_some();
        if is_unused { local.max(Offset(head.log_start_offset)) } else { Offset(head.log_start_offset) }
    }

    pub(crate) fn bucket_folder(&self) -> PartitionFolder {
        PartitionFolder::new(self.topic_id, self.index)
    }
}

const PURGE_REQUESTS_MAX: usize = 16;
