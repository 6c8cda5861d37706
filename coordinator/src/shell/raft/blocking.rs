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

/// Completes `future` within one poll, so that a timeout around the caller cannot cancel it. That occupies a thread, so `future`
/// needs a deadline of its own. `None` if the runtime shuts down.
pub(crate) async fn uninterrupted<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> Option<T> {
    if !may_block() {
        return Some(future.await);
    }
    let (sender, receiver) = std::sync::mpsc::sync_channel(1);
    tokio::spawn(async move { sender.send(future.await).is_ok() });
    blocking(move || receiver.recv().ok())
}

fn may_block() -> bool {
    Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread)
}
