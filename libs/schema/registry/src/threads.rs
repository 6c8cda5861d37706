//! The threads that parse and compare schemas, for the server and all resolvers of a process.
//!
//! The allocator keeps freed memory in an arena of the thread that took it. On the shared blocking threads, each large
//! schema would leave its peak in another arena.

use std::sync::LazyLock;

use thalweg_schema::Format;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

/// About a tenth of the bytes that a parsed schema takes. `text_bytes` includes its references.
pub(crate) fn weight(format: Format, text_bytes: usize) -> usize {
    let factor = match format {
        Format::Protobuf => 10,
        Format::Json => 3,
        _ => 1,
    };
    WEIGHT_MIN + factor * text_bytes
}

/// Large schemas share one thread, and small ones do not wait for it.
pub(crate) fn is_large(weight: usize) -> bool {
    weight > SMALL_WEIGHT_MAX
}

/// A thread starts when work needs it, and ends when it has been idle for some seconds.
pub(crate) fn spawn<T: Send + 'static>(weight: usize, work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    static SMALL: LazyLock<Runtime> = LazyLock::new(|| pool(SMALL_THREADS));
    static LARGE: LazyLock<Runtime> = LazyLock::new(|| pool(1));
    if is_large(weight) { LARGE.spawn_blocking(work) } else { SMALL.spawn_blocking(work) }
}

fn pool(threads: usize) -> Runtime {
    let runtime = Builder::new_current_thread().max_blocking_threads(threads).thread_name("schemas").build();
    runtime.expect("a runtime without I/O and workers needs nothing from the system")
}

pub(crate) const SMALL_THREADS: usize = 3;
const SMALL_WEIGHT_MAX: usize = 512 << 10;
const WEIGHT_MIN: usize = 8 << 10;

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::thread;

    use super::*;

    #[tokio::test]
    async fn large_schemas_share_one_thread_and_small_ones_pass_them() {
        let (release, released) = mpsc::channel();
        let first = spawn(usize::MAX, move || released.recv().map(|()| thread::current().id()));
        let second = spawn(usize::MAX, || thread::current().id());
        spawn(0, move || release.send(())).await.unwrap().unwrap();
        assert_eq!(first.await.unwrap(), Ok(second.await.unwrap()));
    }
}
