//! Avro, Protobuf and JSON schemas: parsing, compatibility, and the records written with them.
//!
//! This crate does no I/O. The caller supplies the text of every reference.

mod avro;
pub mod columns;
mod decimal;
mod error;
mod frame;
mod json;
mod json_budget;
mod json_tree;
pub mod limits;
pub mod naming;
mod protobuf;
mod scale;
mod schema;
mod value;

pub use self::error::{Error, Result};
pub use self::frame::Frame;
pub use self::schema::{Format, Incompatibility, Schema, SchemaSource};
pub use self::value::{Field, TimeUnit, Type, Value};
