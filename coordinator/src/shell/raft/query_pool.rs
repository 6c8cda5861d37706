//! Runs long reads of the registries while Raft, leases and commands continue.

use std::sync::Arc;

use tokio::sync::{Semaphore, SemaphorePermit, mpsc};
use tokio_stream::wrappers::ReceiverStream;

use super::blocking::blocking;

/// Bounds how many reads run at a time. Streams have slots of their own, so that no query delays a broker's image.
pub(crate) struct QueryPool {
    queries: Semaphore,
    streams: Arc<Semaphore>,
}

/// The parts of a stream. They may borrow from the view that they are read from.
pub(crate) type Parts<'a, T> = Box<dyn Iterator<Item = T> + Send + 'a>;

impl Default for QueryPool {
    fn default() -> QueryPool {
        QueryPool { queries: Semaphore::new(SLOTS), streams: Arc::new(Semaphore::new(SLOTS)) }
    }
}

impl QueryPool {
    /// Waits for the right to build a large response.
    pub(crate) async fn slot(&self) -> SemaphorePermit<'_> {
        self.queries.acquire().await.expect("the semaphore is never closed")
    }

    pub(crate) async fn run<T>(&self, query: impl FnOnce() -> T) -> T {
        let _slot = self.slot().await;
        blocking(query)
    }

    /// Builds each part only once the receiver has taken the one before. A slow receiver holds no slot and no thread.
    pub(crate) fn stream<V, T>(
        &self,
        view: V,
        parts: impl FnOnce(&V) -> Parts<'_, T> + Send + 'static,
    ) -> ReceiverStream<T>
    where
        V: Send + Sync + 'static,
        T: Send + 'static,
    {
        let (slots, (sender, receiver)) = (Arc::clone(&self.streams), mpsc::channel(1));
        // It ends with the receiver.
        tokio::spawn(async move {
            let slot = slots.acquire().await;
            let mut parts = blocking(|| parts(&view));
            drop(slot);
            while let Ok(room) = sender.reserve().await {
                let _slot = slots.acquire().await;
                let Some(part) = blocking(|| parts.next()) else { break };
                room.send(part);
            }
            drop(parts);
            // The view may be the last owner of a large, deleted topic.
            blocking(|| drop(view));
        });
        ReceiverStream::new(receiver)
    }
}

const SLOTS: usize = 2;

#[cfg(test)]
mod tests {
    use std::sync::Barrier;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures_util::{FutureExt, StreamExt};

    use super::*;

    /// Goal: queries hold up neither the runtime's only thread nor a stream. Method: every slot has a query that waits for the test.
    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn running_queries_delay_only_further_queries() {
        let (pool, barrier) = (Arc::new(QueryPool::default()), Arc::new(Barrier::new(SLOTS + 1)));
        let queries = [(); SLOTS].map(|()| {
            let (pool, barrier) = (Arc::clone(&pool), Arc::clone(&barrier));
            tokio::spawn(async move { pool.run(|| (barrier.wait(), barrier.wait())).await })
        });
        barrier.wait();
        assert!(pool.run(|| ()).now_or_never().is_none());
        assert_eq!(pool.stream(3, |end| Box::new(0..*end)).collect::<Vec<i32>>().await, [0, 1, 2]);
        barrier.wait();
        for query in queries {
            query.await.unwrap();
        }
        assert!(pool.run(|| ()).now_or_never().is_some());
    }

    #[tokio::test]
    async fn unread_streams_hold_one_part_each_and_delay_no_other() {
        let (pool, built) = (QueryPool::default(), Arc::new(AtomicUsize::new(0)));
        let unread = [(); 2 * SLOTS].map(|()| {
            pool.stream(Arc::clone(&built), |built| Box::new((0..100).map(|_| built.fetch_add(1, Ordering::Relaxed))))
        });
        assert_eq!(pool.stream((), |()| Box::new(0..100)).count().await, 100);
        assert_eq!(built.load(Ordering::Relaxed), unread.len());
    }
}
