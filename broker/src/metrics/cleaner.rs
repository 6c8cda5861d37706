//! The log cleaner's metrics.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::{counter, gauge};

#[derive(Debug)]
pub(crate) struct CleanerMetrics {
    pub passes: Counter,
    pub io_bytes: Counter,
    pub freed_bytes: Counter,
    pub recopies: Counter,
    pub dirty_bytes: Gauge,
    pub uncleanable_bytes: Gauge,
    pub overdue_seconds: Gauge,
    pub partitions_failed: Gauge,
    pub partitions_awaiting_replicas: Gauge,
}

impl CleanerMetrics {
    pub(super) fn new(r: &mut Registry) -> CleanerMetrics {
        CleanerMetrics {
            passes: counter(r, "cleaner_passes", "completed compaction passes"),
            io_bytes: counter(r, "cleaner_io_bytes", "bytes that the cleaner has read and written"),
            freed_bytes: counter(r, "cleaner_freed_bytes", "bytes that completed passes have removed"),
            recopies: counter(r, "cleaner_recopies", "replicas here that were copied again for removed tombstones"),
            dirty_bytes: gauge(r, "cleaner_dirty_bytes", "uncompacted bytes that the cleaner may compact now"),
            uncleanable_bytes: gauge(r, "cleaner_uncleanable_bytes", "uncompacted bytes that must wait"),
            overdue_seconds: gauge(r, "cleaner_overdue_seconds", "the largest excess over max.compaction.lag.ms"),
            partitions_failed: gauge(r, "cleaner_partitions_failed", "replicas here whose last pass failed"),
            partitions_awaiting_replicas: gauge(
                r,
                "cleaner_partitions_awaiting_replicas",
                "replicas here that keep expired tombstones for a replica that is out of sync",
            ),
        }
    }
}
