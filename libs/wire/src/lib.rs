//! The Kafka protocol without I/O: frames, headers, the API table, messages, record batches and the fetch response writer.
//!
//! Everything is a function from bytes to values or back. Bytes from a peer never panic and never make it allocate
//! more than 4 bytes per byte received plus 64 KiB (docs/internals/decisions/0001-own-message-codec.md).

#[macro_use]
pub mod codec;
pub mod access;
pub mod api;
pub mod batch;
pub mod clocks;
pub mod compaction;
mod compat;
pub mod compression;
pub mod diagnosis;
pub mod error;
pub mod exposure;
pub mod fetch_response;
pub mod frame;
pub mod group_rebalance;
pub mod header;
pub mod health;
pub mod history;
pub mod holds;
pub mod inspect;
pub mod limit;
pub mod link;
pub mod message_set;
pub mod messages;
pub mod obstacles;
pub mod paths;
pub mod pause;
pub mod placement;
mod question;
pub mod queues;
pub mod re2;
pub mod records;
pub mod replicas;
pub mod reset;
pub mod tiering;

pub use api::Api;
pub use codec::{DecodeError, DecodeErrorKind, EncodeError, Message, Reader, Request};
pub use compat::{ApiKey, ExtendedApiKey, extended_api};
pub use question::{Question, TypedQuestion, typed};
