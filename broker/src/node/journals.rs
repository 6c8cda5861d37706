//! Starts the journal of a log directory, and runs its checkpoints.

use std::sync::Arc;
use std::time::Duration;

use thalweg_proto::LEVEL_OF_COMPRESSED_JOURNALS;
use thalweg_storage::{LogDir, OpenError};
use tokio_util::sync::CancellationToken;

use crate::api::services::Services;
use crate::config::keys;

/// Runs until `stop`. The directory logs and reports its own errors.
pub(super) async fn run(services: Arc<Services>, dir: Arc<LogDir>, stop: CancellationToken) {
    let properties = &services.config.properties;
    let bytes_max = properties.read(keys::LOG_JOURNAL_BYTES);
    while properties.read(keys::LOG_JOURNAL_ENABLE) && !dir.is_offline() {
        let (dir, now) = (Arc::clone(&dir), services.clock.mono());
        let may_compress = services.image().level() >= LEVEL_OF_COMPRESSED_JOURNALS;
        let step = move || {
            dir.start_journal(rand::random(), bytes_max)?;
            let pause = dir.maintain_journal(now)?;
            // The directory reports the error, and checkpoints must keep their pace on a full disk.
            let _ = may_compress.then(|| dir.allow_journal_compression());
            Ok::<_, OpenError>(pause)
        };
        let pause = if let Ok(Ok(next)) = tokio::task::spawn_blocking(step).await { next } else { RETRY_PERIOD };
        if stop.run_until_cancelled(tokio::time::sleep(pause)).await.is_none() {
            return;
        }
    }
}

const RETRY_PERIOD: Duration = Duration::from_millis(500);
