//! Brings cold file ranges into the page cache off the network threads, so that sendfile never waits for a disk there.

use std::sync::Arc;

use thalweg_world::send::{self, FileSlice};
use tokio::sync::Semaphore;
use tracing::debug;

/// A bound on threads that read cold ranges.
#[derive(Clone, Debug)]
pub struct Prefetcher {
    threads: Arc<Semaphore>,
}

impl Prefetcher {
    pub fn new(threads_max: usize) -> Prefetcher {
        Prefetcher { threads: Arc::new(Semaphore::new(threads_max.max(1))) }
    }

    /// Returns when the slices are in the page cache, or cannot be loaded; the send then reports the error.
    pub async fn warm(&self, slices: impl Iterator<Item = &FileSlice>) {
        let cold: Vec<FileSlice> = slices.filter(|slice| send::ends_cold(slice)).cloned().collect();
        if cold.is_empty() {
            return;
        }
        self.run(move || {
            for slice in &cold {
                if let Err(error) = send::warm(slice) {
                    debug!(%error, "a cold range cannot be read ahead");
                }
            }
        })
        .await;
    }

    /// Runs work that may wait for a disk on a blocking thread; `None` only at shutdown.
    pub async fn run<T: Send + 'static>(&self, read: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        let _thread = self.threads.acquire().await.ok()?;
        tokio::task::spawn_blocking(read).await.ok()
    }
}
