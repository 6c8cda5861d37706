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
#[doc(hidden)]
pub mod diagnosis;
pub mod error;
pub mod exposure;
pub mod fetch_response;
pub mod frame;
pub mod group_rebalance;
pub mod header;
pub mod health;
pub mod history;
#[doc(hidden)]
pub mod holds;
pub mod inspect;
#[doc(hidden)]
pub mod limit;
#[doc(hidden)]
pub mod link;
#[doc(hidden)]
pub mod message_set;
pub mod messages;
#[doc(hidden)]
pub mod obstacles;
#[doc(hidden)]
pub mod paths;
#[doc(hidden)]
pub mod pause;
pub mod placement;
mod question;
pub mod queues;
pub mod re2;
pub mod records;
pub mod replicas;
#[doc(hidden)]
pub mod reset;
pub mod tiering;

#[doc(hidden)]
pub use api::Api;
pub use codec::{DecodeError, DecodeErrorKind, EncodeError, Message, Reader, Request};
pub use compat::{ApiKey, ExtendedApiKey, extended_api};
#[doc(hidden)]
pub use question::{Question, TypedQuestion, typed};
