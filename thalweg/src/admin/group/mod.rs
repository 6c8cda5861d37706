//! Classic, consumer and share groups.

pub mod history;
pub mod intent;
pub mod lag;
pub mod problems;
pub mod progress;
pub mod queues;
