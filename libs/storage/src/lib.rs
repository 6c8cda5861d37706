//! Partition logs on disk, in Apache Kafka's formats.
//!
//! A [`LogDir`] holds the partitions of one disk. A [`PartitionLog`] is the only writer of a partition; other threads read through
//! its [`ReadView`]. Rules are cited from REPLICATION 3.7 (G1 to G9).
//!
//! Each module uses only those below it, which `tests/tidy` enforces:
//!
//! | module | job |
//! |---|---|
//! | `dir` | [`LogDir`]: opens a directory; creates, opens, moves and removes partitions |
//! | `log` | [`PartitionLog`]: append, flush, roll, truncation, deletion |
//! | [`cleaner`] | compaction jobs |
//! | [`recovery`] | recovery and salvage of one log |
//! | `journal` | one sync for the appends to many logs |
//! | `dir_state` | state that the logs of a directory share |
//! | `view` | reads and verification, on any thread |
//! | `producers`, `epochs` | producer state and leader epochs, with their files |
//! | `segment` | one segment and its batches |
//! | [`retention`], `config` | selection of expired segments; settings |
//! | `index` | a segment's indexes |
//! | `partition_dir` | file names, file handles and the tail buffer |
//! | [`checkpoint`], `error` | checkpoint files; errors |

pub mod checkpoint;
pub mod cleaner;
mod config;
mod dir;
mod dir_state;
mod epochs;
mod error;
mod index;
mod journal;
mod log;
mod partition_dir;
mod producers;
pub mod recovery;
pub mod retention;
mod segment;
mod view;

pub use config::LogConfig;
pub use dir::{Disposal, FoundPartition, KeptLog, LogDir, LogDirConfig, Removal, is_damaged_topic_id};
pub use dir_state::identity::{CleanStop, DirIdentity};
pub use dir_state::meta_properties::MetaProperties;
pub use dir_state::registration::Registration;
pub use epochs::{EpochEntry, LeaderEpochs};
pub use error::{AppendError, LogDirError, LogError, OpenError, ProducerError, ReadError};
pub use index::txn_index::AbortedTxn;
pub use log::append::{AppendInfo, AppendOrigin};
pub use log::arrivals::late::BatchArrivals;
pub use log::copy::LogCopy;
pub use log::deletion::DeletedSegment;
pub use log::eviction::Eviction;
pub use log::flush::{FlushOutcome, FlushTicket};
pub use log::producer_replay::{ProducerReplay, ProducerSource};
pub use log::removal_state::RemovalState;
pub use log::{PartitionLog, ProducerInfo};
pub use partition_dir::tail_buffer::without_tail_buffer;
pub use producers::CLEARING_PRODUCER_ID;
pub use producers::recent_batches::StoredBatch;
pub use producers::{Marker, ProducedBatch, ProducerState, TransactionState, Verdict};
pub use recovery::salvage::Survey;
pub use segment::record_time::TimestampOffset;
pub use view::empty_batches::skip_empty_batches;
pub use view::scrub::{LogDamage, LogSnapshot, ScrubError, Verified};
pub use view::{LogSlice, ReadView};
