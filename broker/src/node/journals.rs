//! Starts the journal of a log directory, and runs its checkpoints.

use std::sync::Arc;
use std::time::Duration;

use thalweg_storage::LogDir;
use tokio_util::sync::CancellationToken;

use crate::api::services::Services;
use crate::config::keys;

/// Runs until `stop`. The directory logs and reports its own errors.
pub(super) async fn run(services: Arc<Services>, dir: Arc<LogDir>, stop: CancellationToken) {
    let properties = &services.config.properties;
    let bytes_max = properties.read(keys::LOG_JOURNAL_BYTES);
    while properties.read(keys::LOG_JOURNAL_ENABLE) && !dir.is_offline() {
        let (dir, now) = (Arc::clone(&dir), services.clock.mono());
        let step = move || dir.start_journal(rand::random(), bytes_max).and_then(|()| dir.maintain_journal(now));
        let pause = if let Ok(Ok(next)) = tokio::task::spawn_blocking(step).await { next } else { RETRY_PERIOD };
        if stop.run_until_cancelled(tokio::time::sleep(pause)).await.is_none() {
            return;
        }
    }
}

const RETRY_PERIOD: Duration = Duration::from_millis(500);
