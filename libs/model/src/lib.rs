//! The value types that the other crates share: ids, offsets, epochs, error codes and topic configuration.
//!
//! This crate uses no I/O, async code, clock or randomness.

pub mod acl;
#[doc(hidden)]
pub mod audit;
mod backoff;
pub mod clock;
#[doc(hidden)]
pub mod collect;
pub mod epoch;
pub mod error_code;
pub mod file_defaults;
#[doc(hidden)]
pub mod group;
#[doc(hidden)]
pub mod growing_timeout;
pub mod ids;
pub mod invariant;
#[doc(hidden)]
pub mod lasting;
pub mod late;
pub mod limits;
pub mod mutant;
pub mod offset;
pub mod partition;
#[doc(hidden)]
pub mod prefix_limit;
pub mod quota;
pub mod time;
pub mod topic;
pub mod topic_config;

#[doc(hidden)]
pub use backoff::{Backoff, jittered};
pub use epoch::{BrokerEpoch, LeaderEpoch, PartitionEpoch};
pub use error_code::ErrorCode;
pub use ids::{NodeId, ProducerEpoch, ProducerId, TopicId};
pub use offset::Offset;
pub use partition::{PartitionIndex, TopicPartition};
pub use time::{MonoTime, Timestamp};
pub use topic::{TopicName, TopicNameError};
pub use topic_config::{Durability, MinIsr, TopicConfig, TopicConfigError};
