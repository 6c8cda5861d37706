//! The public paths and names of earlier releases. Only programs outside this crate use them.

pub mod services {
    pub use crate::api::services::*;
}

pub mod tiers {
    pub use crate::node::topic_metrics::MetricsDetail as Tier;
    pub use crate::node::topic_metrics::*;
}

pub mod api;

pub mod machine {
    pub mod share_partition;

    pub use crate::machine::api::{addresses, clients, delayed_fetch as delayed, fetch_session};
    pub use crate::machine::cluster::suspects;
    pub use crate::machine::node::{catch_up, lease};
    pub use crate::machine::partition::{tombstones, traffic, waiters};
    pub use crate::machine::replication::{follower, follower_session, isr, leader, loss_guard, move_pace, replica};
    pub use crate::machine::tier::{replica as tiered_replica, upload};
    pub use crate::machine::transactions::gate as txn_gate;
}

pub mod shell {
    pub use super::api::pending;
    pub use crate::api::state::fetch_sessions as sessions;
    pub use crate::cluster::call_batcher as batcher;
    pub use crate::cluster::group_client as group_calls;
    pub use crate::cluster::producer_ids;
    pub use crate::cluster::unreachable;
    pub use crate::network::connection;
    pub use crate::network::listener;
    pub use crate::node::maintenance;
    pub use crate::node::shutdown as closing;
    pub use crate::partition::ack;
    pub use crate::partition::disk::flusher;
    pub use crate::partition::fetch::reader;
    pub use crate::partition::mailbox;
    pub use crate::partition::partitions;
    pub use crate::partition::worker_state as desk;
    pub use crate::replication::reconcile;
    pub use crate::transport::frame_reader as input;
    pub use crate::transport::open_files;
    pub use crate::transport::peer;
    pub use crate::transport::request_budget as budget;
    pub mod arrivals {
        pub use crate::api::state::connection_registry::ConnectionRegistry as Arrivals;
        pub use crate::api::state::connection_registry::RegisteredConnection as Arrived;
        pub use crate::api::state::connection_registry::*;
    }
    pub mod coordinators {
        pub use crate::cluster::coordinator_client::CoordinatorClient as Coordinators;
        pub use crate::cluster::coordinator_client::*;
    }
    pub mod dirs {
        pub use crate::partition::disk::log_dirs::LogDirs as Dirs;
        pub use crate::partition::disk::log_dirs::*;
    }
    pub mod endpoints {
        pub use crate::cluster::endpoints::*;
        pub use crate::network::advertised::all;
    }
    pub mod fetch_wait {
        pub use crate::partition::fetch::delayed::DelayedFetch as Parked;
        pub use crate::partition::fetch::delayed::*;
    }
    pub mod fetcher {
        pub use crate::partition::replication::fetch_link::{FetchCompletion as AnswerDuty, FetchLink, Next};
        pub use crate::replication::replica_fetcher::ReplicaFetcherManager as Fetchers;
        pub use crate::replication::replica_fetcher::*;
    }
    pub mod interest {
        pub use crate::partition::replication::follower_watch::FollowerWatch as Interest;
        pub use crate::partition::replication::follower_watch::FollowerWatches as Interests;
        pub use crate::partition::replication::follower_watch::*;
    }
    pub mod isr {
        pub use crate::partition::replication::isr_queue::*;
        pub use crate::replication::isr::*;
    }
    pub mod lifecycle {
        pub use crate::node::lifecycle::BrokerLifecycle as Life;
        pub use crate::node::lifecycle::*;
    }
    pub mod owner {
        pub use crate::partition::writer::PartitionWriter as Owner;
        pub use crate::partition::writer::*;
    }
    pub mod sweeper {
        pub use crate::partition::disk::file_deleter::FileDeleter as Sweeper;
        pub use crate::partition::disk::file_deleter::*;
    }
    pub mod warmer {
        pub use crate::partition::fetch::prefetcher::Prefetcher as Warmer;
        pub use crate::partition::fetch::prefetcher::*;
    }
    pub mod worker {
        pub use crate::cluster::lease::LeaseCell;
        pub use crate::partition::worker::*;
    }
}

/// Method calls reach these through `Deref`; paths such as `Services::node_id` do not.
mod services_methods {
    use std::path::Path;
    use std::sync::Arc;

    use arc_swap::Guard;
    use thalweg_model::{ErrorCode, NodeId, PartitionIndex, TopicConfig};

    use crate::machine::image::Image;
    use crate::partition::disk::log_dirs::LogDirs;
    use crate::partition::worker::Workers;

    macro_rules! forward {
        ($($name:ident($($argument:ident: $kind:ty),*) -> $result:ty;)+) => {
            $(pub fn $name(&self, $($argument: $kind),*) -> $result { (**self).$name($($argument),*) })+
        };
    }

    impl crate::Services {
        forward! {
            checkpoint_log_starts(dir: &Path) -> impl Future<Output = Result<(), ErrorCode>>;
            dirs() -> Option<&Arc<LogDirs>>;
            workers() -> &Workers;
            may_lead() -> bool;
            is_cut_off(node: NodeId) -> bool;
            node_id() -> NodeId;
            image() -> Guard<Arc<Image>>;
            next_image() -> Guard<Arc<Image>>;
            applied_index() -> u64;
            applied(index: u64) -> impl Future<Output = ()>;
            absent(topic: &str, index: PartitionIndex) -> ErrorCode;
            running_number(node: NodeId, name: &str) -> i64;
            topic_config(image: &Image, topic: &str) -> TopicConfig;
        }
    }
}
