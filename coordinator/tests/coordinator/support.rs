//! The deadline of every wait.

use std::time::{Duration, Instant};

/// Fails a test that would wait for ever; no test depends on how long it is.
pub(crate) async fn within<T>(what: &str, future: impl Future<Output = T>) -> T {
    let started = Instant::now();
    match tokio::time::timeout(Duration::from_secs(180), future).await {
        Ok(value) => value,
        Err(_) => panic!("waited {:?} for {what}", started.elapsed()),
    }
}
