//! Takes the samples for the console's plots.
//!
//! Measuring lag reads the offsets of all led partitions from the coordinator, so it runs only for a week after a request for it.

use std::sync::Arc;
use std::time::Duration;

use thalweg_inspect::history::GroupLag;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::topic_metrics;
use crate::api::services::Services;
use crate::machine::api::history::{GroupTopic, THROUGHPUT_INTERVAL_MS, Totals};

pub(super) async fn run(services: Arc<Services>, stop: CancellationToken) {
    stop.run_until_cancelled(sample(&services)).await;
}

async fn sample(services: &Services) {
    let (shared, metrics) = (&services.history, &services.metrics);
    let mut requested_at: Option<Instant> = None;
    loop {
        let time_ms = services.clock.wall().0;
        shared.lock().record_totals(Totals {
            time_ms,
            bytes_in: metrics.produced_bytes.get(),
            bytes_out: metrics.fetched_bytes.get(),
            records_in: metrics.produced_records.get(),
        });
        let is_due = shared.lock().is_lag_sample_due(time_ms);
        if is_due && requested_at.is_some_and(|at| at.elapsed() < LAG_SAMPLED_FOR) {
            measure_lag(services).await;
        }
        let wait_ms = THROUGHPUT_INTERVAL_MS - services.clock.wall().0.rem_euclid(THROUGHPUT_INTERVAL_MS);
        tokio::select! {
            biased;
            () = sleep(Duration::from_millis(wait_ms.unsigned_abs())) => {}
            () = shared.lag_requested.notified() => {
                requested_at = Some(Instant::now());
                measure_lag(services).await;
            }
        }
    }
}

async fn measure_lag(services: &Services) {
    let Some(lags) = topic_metrics::lags(services).await else { return };
    let measured = lags.into_iter().map(|lag| {
        (
            GroupTopic { group: lag.label.group.clone(), topic: lag.label.topic.clone() },
            GroupLag { records: lag.records, seconds: lag.seconds },
        )
    });
    services.history.lock().record_lags(services.clock.wall().0, measured);
    services.history.lag_measured_at.send_replace(Some(Instant::now()));
}

const LAG_SAMPLED_FOR: Duration = Duration::from_secs(7 * 24 * 3_600);
