//! The process's budget of file descriptors, shared by logs and all listeners.
//!
//! Every share follows from the present `RLIMIT_NOFILE`, so a limit that is changed at run time applies at once. As the process
//! nears it, sealed segments are closed first, then Kafka clients are refused, then HTTP clients, then other nodes. The last
//! descriptors stay free for rolling segments, checkpoints and the coordinator's store.

use std::fs::File;
use std::os::fd::{AsFd, AsRawFd};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::Shortage;

mod listener;

pub use listener::{BudgetedListener, BudgetedStream, ConnectionSlot};

/// The shares of one descriptor limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    limit: u64,
}

/// What a descriptor is wanted for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// A file of a sealed segment that stays open between reads.
    SealedSegment,
    /// A file of an active segment whose opening can wait: a new replica, or an index.
    ActiveSegment,
    Kafka,
    Grpc,
    Http,
}

impl Budget {
    pub fn current() -> Budget {
        Budget { limit: getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX) }
    }

    /// Raises the soft limit to the hard limit.
    pub fn raise() -> Budget {
        let maximum = getrlimit(Resource::Nofile).maximum;
        // If the kernel refuses, the present limit applies.
        let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
        Budget::current()
    }

    pub fn limit(self) -> u64 {
        self.limit
    }

    /// How many descriptors `purpose` may hold at a time. The shares overlap: [`Budget::admits`] bounds their sum.
    pub fn share(self, purpose: Purpose) -> u64 {
        let limit = self.limit;
        match purpose {
            Purpose::SealedSegment | Purpose::Grpc => limit / 4,
            Purpose::ActiveSegment => limit - (limit / 8).max(OUTSIDE_LOGS_MIN).min(limit / 2),
            Purpose::Kafka => limit - limit / 4,
            Purpose::Http => limit / 8,
        }
    }

    /// How many replicas a broker can host.
    pub fn replica_count_max(self) -> u64 {
        self.share(Purpose::ActiveSegment) / FILES_PER_REPLICA
    }

    /// Whether a descriptor that was just opened may be kept for `purpose`.
    ///
    /// The kernel hands out the lowest free number, so the number is a lower bound of how many are open.
    pub fn admits(self, purpose: Purpose, opened: impl AsFd) -> bool {
        let reserve = (self.limit / 16).max(RESERVE_MIN).min(self.limit / 4);
        let ceiling = match purpose {
            Purpose::SealedSegment => self.limit / 2,
            Purpose::ActiveSegment | Purpose::Kafka => self.limit - reserve,
            Purpose::Http => self.limit - reserve / 2,
            Purpose::Grpc => self.limit - reserve / 4,
        };
        u64::from(opened.as_fd().as_raw_fd().unsigned_abs()) < ceiling
    }

    /// Whether another descriptor could be opened and kept for `purpose` now.
    pub fn has_room(self, purpose: Purpose) -> bool {
        match File::open("/dev/null") {
            Ok(probe) => self.admits(purpose, &probe),
            Err(error) => Shortage::of(&error).is_none(),
        }
    }
}

/// The active segment and its two indexes.
const FILES_PER_REPLICA: u64 = 3;
/// The reserve, the runtimes, the coordinator's store and a few connections.
const OUTSIDE_LOGS_MIN: u64 = 128;
const RESERVE_MIN: u64 = 16;
