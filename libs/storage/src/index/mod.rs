//! The offset, time and transaction indexes of a segment, in Kafka's formats.

pub(crate) mod builder;
pub(crate) mod entry_file;
pub(crate) mod offset_index;
pub(crate) mod time_index;
pub(crate) mod txn_index;
