//! Managing a cluster: topics, configurations, groups, offsets.

mod acls;
mod compaction;
mod configs;
mod group_kinds;
mod group_offsets;
mod groups;
mod health;
mod history;
mod inspect;
mod links;
mod log_dirs;
mod moves;
mod quorum;
mod quotas;
mod replicas;
mod share_offsets;
mod streams_groups;
mod topics;
mod transactions;
mod users;

use std::time::Duration;

pub use configs::{ConfigChange, ConfigEntry, ConfigResource, ConfigSource};
pub use group_kinds::{GroupDetails, GroupKind, MemberDetails};
pub use groups::{GroupDescription, GroupListing, GroupMember};
pub use log_dirs::LogDir;
pub use moves::Reassignment;
pub use quorum::QuorumMember;
pub use share_offsets::ShareOffset;
pub use streams_groups::{StreamsDetails, StreamsMember};
pub use thalweg_model::{acl, quota};
pub use thalweg_wire::access::{AccessReport, AccessRequest};
pub use thalweg_wire::queues::QueueReport;
pub use thalweg_wire::{group_rebalance, inspect as report, placement};
pub use topics::{NewTopic, TopicCreated};
pub use transactions::{OpenTransaction, TransactionDescription, TransactionListing};
pub use users::User;

use crate::client::Client;
use crate::error::{ClientError, Result};
use crate::metadata::Metadata;

/// The operator's calls. Cheap to make; shares the client's connections.
///
/// # Cancel safety
/// Dropping the future of any method leaves the client usable. A request that was already sent is not withdrawn, so
/// the change may still be made, and a change that takes several requests may be made in part.
#[derive(Clone, Debug)]
pub struct Admin {
    client: Client,
}

impl Client {
    pub fn admin(&self) -> Admin {
        Admin { client: self.clone() }
    }
}

impl Admin {
    /// Brokers, the controller, and every topic.
    ///
    /// # Errors
    /// No broker answers.
    pub async fn cluster(&self) -> Result<Metadata> {
        self.client.fetch_all_metadata().await
    }

    fn timeout_ms(&self) -> i32 {
        i32::try_from(self.timeout().as_millis()).unwrap_or(i32::MAX)
    }

    fn timeout(&self) -> Duration {
        self.client.config().request_timeout
    }
}

/// An answer that does not name what was asked for.
fn missing(what: &'static str, subject: &str) -> ClientError {
    ClientError::Malformed { what, address: "the broker".to_owned(), detail: format!("nothing is said of {subject}") }
}
