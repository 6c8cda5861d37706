//! The process of a node: its log, memory and signals.

pub(crate) mod exec;
pub mod logging;
pub(crate) mod memory;
mod output_queue;
pub mod parent;
pub(crate) mod recent_log;
pub(crate) mod shutdown;
pub mod stdio;
