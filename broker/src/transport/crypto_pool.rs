//! Runs password hashes and TLS handshake steps off the network threads, on at most half of the cores.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;

use super::turns::{Order, Turns};

/// Clones share the limit. Each login has at most one job.
#[derive(Clone, Debug)]
pub(crate) struct CryptoPool {
    threads: Arc<Semaphore>,
    hashes: Arc<Turns>,
    handshakes: Arc<Turns>,
}

impl Default for CryptoPool {
    fn default() -> CryptoPool {
        let core_count = std::thread::available_parallelism().map_or(1, usize::from);
        CryptoPool::new((core_count / 2).max(1))
    }
}

impl CryptoPool {
    pub(crate) fn new(thread_count: usize) -> CryptoPool {
        let queue = || Arc::new(Turns::new(thread_count, Order::NewestFirstAfter(ORDERED_WAIT_MAX)));
        CryptoPool { threads: Arc::new(Semaphore::new(thread_count)), hashes: queue(), handshakes: queue() }
    }

    /// As [`CryptoPool::run`], after a queue of its own, so that handshakes do not wait behind a burst of hashes.
    pub(crate) async fn run_hash<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
        let _turn = self.hashes.take(Duration::ZERO).await;
        self.run(job).await
    }

    /// As [`CryptoPool::run`], after a queue of its own, so that handshakes that have begun end before new ones begin.
    pub(crate) async fn begin_handshake<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        let _turn = self.handshakes.take(Duration::ZERO).await;
        self.run(job).await
    }

    /// How long the oldest job has waited, if the pool is overloaded.
    pub(crate) fn backlog(&self) -> Option<Duration> {
        Some(self.hashes.delay().max(self.handshakes.delay())).filter(|delay| *delay >= ORDERED_WAIT_MAX)
    }

    /// Jobs start in the order of arrival. Cancellation drops a job that has not started.
    pub(crate) async fn run<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
        let permit = Arc::clone(&self.threads).acquire_owned().await.map_err(io::Error::other)?;
        let running = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            job()
        });
        Ok(running.await?)
    }
}

const ORDERED_WAIT_MAX: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures_util::future::{join_all, join3};

    use super::*;

    #[tokio::test]
    async fn a_handshake_overtakes_all_waiting_hashes_but_one() {
        static STARTED: AtomicUsize = AtomicUsize::new(0);
        let (pool, position) = (CryptoPool::new(1), || STARTED.fetch_add(1, Ordering::SeqCst));
        let busy = pool.threads.acquire().await.unwrap();
        let hashes = join_all((0..5).map(|_| pool.run_hash(position)));
        let (_, handshake, ()) = join3(hashes, pool.run(position), async { drop(busy) }).await;
        assert_eq!(handshake.unwrap(), 1);
    }
}
