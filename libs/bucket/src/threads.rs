//! The threads that run requests. Signing an upload hashes all of it in one step, which would stall the callers' threads.

use std::sync::OnceLock;

use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinSet;

use crate::BucketError;

/// Starts the threads on the first call. They last as long as the process.
pub(crate) fn start() -> Result<Handle, BucketError> {
    static RUNTIME: OnceLock<Runtime> = OnceLock::new();
    if let Some(runtime) = RUNTIME.get() {
        return Ok(runtime.handle().clone());
    }
    let count = std::thread::available_parallelism().map_or(2, |cores| (cores.get() / 2).clamp(2, 8));
    let built = Builder::new_multi_thread().worker_threads(count).thread_name("bucket").enable_all().build();
    let built = built.map_err(|cause| BucketError::Unavailable(format!("its threads do not start: {cause}")))?;
    if let Err(second) = RUNTIME.set(built) {
        second.shutdown_background();
    }
    start()
}

/// Dropping the returned future cancels `work`.
pub(crate) async fn run<T: Send + 'static>(
    threads: &Handle,
    work: impl Future<Output = T> + Send + 'static,
) -> Option<T> {
    let mut task = JoinSet::new();
    task.spawn_on(work, threads);
    task.join_next().await?.ok()
}
