//! Runs the share partitions that this broker leads. A *queue* is one partition of one share group.

pub(crate) mod batches;
pub(crate) mod dead_letter_topic;
pub(crate) mod expiry;
pub(crate) mod log_reader;
pub(crate) mod peers;
pub(crate) mod queue;
pub(crate) mod queues;
pub(crate) mod store;

use std::sync::{Mutex, MutexGuard};

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no code panics while it holds this lock")
}
