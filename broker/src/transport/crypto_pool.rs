//! Runs password hashes and TLS handshake steps off the network threads, on at most half of the cores.

use std::io;
use std::sync::Arc;

use tokio::sync::Semaphore;

/// Clones share the limit. Jobs start in the order of arrival; each login has at most one.
#[derive(Clone, Debug)]
pub(crate) struct CryptoPool {
    threads: Arc<Semaphore>,
    hashes: Arc<Semaphore>,
}

impl Default for CryptoPool {
    fn default() -> CryptoPool {
        let core_count = std::thread::available_parallelism().map_or(1, usize::from);
        CryptoPool::new((core_count / 2).max(1))
    }
}

impl CryptoPool {
    pub fn new(thread_count: usize) -> CryptoPool {
        CryptoPool { threads: Arc::new(Semaphore::new(thread_count)), hashes: Arc::new(Semaphore::new(thread_count)) }
    }

    /// As [`CryptoPool::run`], after a queue of its own, so that handshakes do not wait behind a burst of hashes.
    pub async fn run_hash<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
        let _permit = self.hashes.acquire().await.map_err(io::Error::other)?;
        self.run(job).await
    }

    /// Cancellation drops a job that has not started.
    pub async fn run<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
        let permit = Arc::clone(&self.threads).acquire_owned().await.map_err(io::Error::other)?;
        let running = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            job()
        });
        Ok(running.await?)
    }
}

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
