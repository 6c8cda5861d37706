//! The process of a node: its log, memory and signals.

pub(crate) mod exec;
pub mod logging;
pub mod memory;
mod output_queue;
pub mod parent;
pub mod recent_log;
pub mod shutdown;
pub mod stdio;
