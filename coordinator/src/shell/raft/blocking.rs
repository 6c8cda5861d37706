//! Long synchronous work on the coordinator's runtime, which has one thread and must keep sending heartbeats.

use tokio::runtime::{Handle, RuntimeFlavor};

/// Runs `work` while the runtime's other tasks continue on another thread, if the runtime supports that.
pub(crate) fn blocking<T>(work: impl FnOnce() -> T) -> T {
    if may_block() { tokio::task::block_in_place(work) } else { work() }
}

/// [`blocking`] if `is_long`. The thread switch costs more than short work does.
pub(crate) fn blocking_if<T>(is_long: bool, work: impl FnOnce() -> T) -> T {
    if is_long { blocking(work) } else { work() }
}

fn may_block() -> bool {
    Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread)
}
