//! Starts the journal of a log directory once the feature level allows it, and runs its checkpoints.

use std::sync::Arc;
use std::time::Duration;

use thalweg_proto::LEVEL_OF_JOURNAL;
use thalweg_storage::LogDir;
use tokio_util::sync::CancellationToken;

use crate::api::services::Services;
use crate::config::keys;

/// Runs until `stop`. The directory logs and reports its own errors.
pub(super) async fn run(services: Arc<Services>, dir: Arc<LogDir>, stop: CancellationToken) {
    let properties = &services.config.properties;
    let bytes_max = properties.read(keys::LOG_JOURNAL_BYTES);
    while properties.read(keys::LOG_JOURNAL_ENABLE) && !dir.is_offline() {
        let mut pause = RETRY_PERIOD;
        if services.image().level() >= LEVEL_OF_JOURNAL {
            let (dir, now) = (Arc::clone(&dir), services.clock.mono());
            let step = move || dir.start_journal(rand::random(), bytes_max).and_then(|()| dir.maintain_journal(now));
            if let Ok(Ok(next)) = tokio::task::spawn_blocking(step).await {
                pause = next;
            }
        }
        if stop.run_until_cancelled(tokio::time::sleep(pause)).await.is_none() {
            return;
        }
    }
}

const RETRY_PERIOD: Duration = Duration::from_millis(500);
