//! The broker's metrics. Names start with `thalweg_`. The server of `/metrics` owns the registry.

mod cleaner;
mod shares;

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64};
use std::time::Duration;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use thalweg_model::quota::QuotaKey;
use thalweg_wire::Api;

/// Handles to every metric. Cheap to use from any thread.
#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
    requests: Vec<Option<Counter>>,
    pub request_bytes: Counter,
    pub response_bytes: Counter,
    pub sendfile_bytes: Counter,
    pub copied_bytes: Counter,
    pub produced_bytes: Counter,
    pub produced_records: Counter,
    pub(crate) schema_refused_batches: Counter,
    pub fetched_bytes: Counter,
    pub replica_bytes_sent: Counter,
    pub replicated_bytes: Counter,
    pub moved_bytes: Counter,
    pub(crate) cleaner: cleaner::CleanerMetrics,
    pub(crate) shares: shares::ShareMetrics,
    pub(crate) scrubbed_bytes: Counter,
    pub(crate) scrub_passes: Counter,
    pub(crate) replicas_damaged: Gauge,
    pub(crate) replicas_repaired: Counter,
    pub partitions_moving: Gauge,
    pub isr_expands: Counter,
    pub isr_shrinks: Counter,
    pub produce_seconds: Histogram,
    pub fetch_seconds: Histogram,
    pub flush_seconds: Histogram,
    pub flushes: Counter,
    pub(crate) journal_bytes: Counter,
    pub write_batches: Counter,
    pub connections: Gauge,
    pub connections_accepted: Counter,
    pub connections_refused: Counter,
    pub connections_broken: Counter,
    pub(crate) logins: Counter,
    pub(crate) logins_failed: Counter,
    pub(crate) jwks_failures: Counter,
    throttled_requests: Family<QuotaLabel, Counter>,
    throttled_seconds: Family<QuotaLabel, Counter<f64, AtomicU64>>,
    pub(crate) authorization_denials: Counter,
    ingest_responses: Family<StatusLabel, Counter>,
    pub fetch_sessions: Gauge,
    pub partitions: Gauge,
    pub partitions_leading: Gauge,
    pub partitions_offline: Gauge,
    pub partitions_under_replicated: Gauge,
    pub partitions_under_min_isr: Gauge,
    pub replica_lag_records: Gauge,
    pub log_bytes: Gauge,
    pub high_watermark_lag_records: Gauge,
    pub oldest_unflushed_seconds: Gauge<f64, AtomicU64>,
    pub log_dir_free_bytes: Family<DirLabel, Gauge>,
    pub(crate) log_dir_wait_seconds: Family<DirLabel, Gauge<f64, AtomicU64>>,
    pub(crate) log_dir_unsynced_bytes: Family<DirLabel, Gauge>,
    pub(crate) log_dir_stored_bytes: Family<DirLabel, Counter>,
    pub(crate) log_dir_written_bytes: Family<DirLabel, Counter>,
    pub(crate) log_dir_syncs: Family<DirLabel, Counter>,
    pub metadata_index: Gauge<i64, AtomicI64>,
    pub(crate) commit_markers: Counter,
    pub(crate) abort_markers: Counter,
    pub(crate) hanging_transactions_ended: Counter,
    pub(crate) oldest_open_transaction_seconds: Gauge,
    pub fenced: Gauge,
    pub(crate) metadata_lag_seconds: Gauge,
    pub(crate) resource_shortage: Gauge,
    pub(crate) broker_slow: Gauge,
}

/// The label for a request's API.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ApiLabel {
    api: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct QuotaLabel {
    quota: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct StatusLabel {
    status: u16,
}

/// A log directory.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct DirLabel {
    pub dir: String,
}

impl Metrics {
    pub fn new() -> Arc<Metrics> {
        let mut registry = Registry::with_prefix("thalweg");
        let r = &mut registry;
        let requests = Family::<ApiLabel, Counter>::default();
        r.register("requests", "requests by API", requests.clone());
        let metrics = Metrics {
            requests: by_code(&requests),
            request_bytes: counter(r, "request_bytes", "bytes of requests read"),
            response_bytes: counter(r, "response_bytes", "bytes of responses written, by any means"),
            sendfile_bytes: counter(
                r,
                "sendfile_bytes",
                "record bytes that went from page cache to socket by sendfile",
            ),
            copied_bytes: counter(r, "copied_bytes", "record bytes that were copied through the process to be sent"),
            produced_bytes: counter(r, "produced_bytes", "record bytes appended by producers"),
            produced_records: counter(r, "produced_records", "records appended by producers"),
            schema_refused_batches: counter(r, "schema_refused_batches", "batches that failed schema validation"),
            fetched_bytes: counter(r, "fetched_bytes", "record bytes answered to consumers"),
            replica_bytes_sent: counter(r, "replica_bytes_sent", "record bytes answered to followers"),
            replicated_bytes: counter(r, "replicated_bytes", "record bytes copied from leaders"),
            moved_bytes: counter(
                r,
                "moved_bytes",
                "record bytes copied for replicas on their way to this broker or between its disks",
            ),
            cleaner: cleaner::CleanerMetrics::new(r),
            shares: shares::ShareMetrics::new(r),
            scrubbed_bytes: counter(r, "scrubbed_bytes", "record bytes that the scrub has verified"),
            scrub_passes: counter(r, "scrub_passes", "completed passes of the scrub over all logs"),
            replicas_damaged: gauge(r, "replicas_damaged", "replicas here that are damaged or refuse to truncate"),
            replicas_repaired: counter(r, "replicas_repaired", "damaged replicas here that were replaced or salvaged"),
            partitions_moving: gauge(r, "partitions_moving", "partitions led here that are being moved"),
            isr_expands: counter(r, "isr_expands", "replicas that entered the in-sync replicas of partitions led here"),
            isr_shrinks: counter(r, "isr_shrinks", "replicas that left the in-sync replicas of partitions led here"),
            produce_seconds: histogram(r, "produce_seconds", "from a produce request's last byte to its answer"),
            fetch_seconds: histogram(
                r,
                "fetch_seconds",
                "from a fetch request's last byte to its answer, waiting included",
            ),
            flush_seconds: histogram(r, "flush_seconds", "one sync of a log or of a journal"),
            flushes: counter(r, "flushes", "syncs of logs and journals that made records durable"),
            journal_bytes: counter(r, "journal_bytes", "record bytes that were made durable through a journal"),
            write_batches: counter(r, "write_batches", "appends to a log after one drain of a worker's mailbox"),
            connections: gauge(r, "connections", "open client connections"),
            connections_accepted: counter(r, "connections_accepted", "client connections accepted"),
            connections_refused: counter(
                r,
                "connections_refused",
                "client connections closed at once because of a limit",
            ),
            connections_broken: counter(r, "connections_broken", "client connections closed because of what they sent"),
            logins: counter(r, "logins", "successful logins and re-authentications on secured listeners"),
            logins_failed: counter(r, "logins_failed", "failed TLS handshakes, logins and re-authentications"),
            jwks_failures: counter(r, "jwks_failures", "failed attempts to load the keys of an OAuth issuer"),
            throttled_requests: registered(r, "throttled_requests", "requests that exceeded a quota", by_quota()),
            throttled_seconds: registered(r, "throttled_seconds", "pauses that quotas imposed on clients", by_quota()),
            authorization_denials: counter(r, "authorization_denials", "operations denied by the authorizer"),
            ingest_responses: registered(r, "ingest_responses", "responses to records posted over HTTP", by_status()),
            fetch_sessions: gauge(r, "fetch_sessions", "open fetch sessions"),
            partitions: gauge(r, "partitions", "partitions with a replica here"),
            partitions_leading: gauge(r, "partitions_leading", "partitions led here"),
            partitions_offline: gauge(r, "partitions_offline", "partitions whose log failed"),
            partitions_under_replicated: gauge(
                r,
                "partitions_under_replicated",
                "partitions led here with fewer in-sync replicas than replicas",
            ),
            partitions_under_min_isr: gauge(
                r,
                "partitions_under_min_isr",
                "partitions led here that refuse acks=all for want of in-sync replicas",
            ),
            replica_lag_records: gauge(
                r,
                "replica_lag_records",
                "records that the replica lacks that lacks most, of all partitions led here",
            ),
            log_bytes: gauge(r, "log_bytes", "bytes of all logs"),
            high_watermark_lag_records: gauge(
                r,
                "high_watermark_lag_records",
                "records above the high watermark, of all partitions led here",
            ),
            oldest_unflushed_seconds: registered(
                r,
                "oldest_unflushed_seconds",
                "how long the oldest flush under way has been running",
                Gauge::default(),
            ),
            log_dir_free_bytes: registered(r, "log_dir_free_bytes", "free space of a log directory", Family::default()),
            log_dir_wait_seconds: registered(
                r,
                "log_dir_wait_seconds",
                "age of the oldest file operation under way in a log directory",
                Family::default(),
            ),
            log_dir_stored_bytes: registered(
                r,
                "log_dir_stored_bytes",
                "record bytes appended to the logs of a log directory",
                Family::default(),
            ),
            log_dir_written_bytes: registered(
                r,
                "log_dir_written_bytes",
                "bytes that syncs in a log directory brought to its disk, including the journal",
                Family::default(),
            ),
            log_dir_syncs: registered(r, "log_dir_syncs", "syncs of files in a log directory", Family::default()),
            log_dir_unsynced_bytes: registered(
                r,
                "log_dir_unsynced_bytes",
                "record bytes in a log directory that wait for a sync",
                Family::default(),
            ),
            metadata_index: registered(
                r,
                "metadata_index",
                "the coordinator's log index that this broker has brought about",
                Gauge::default(),
            ),
            commit_markers: counter(r, "commit_markers", "commit markers appended to partitions led here"),
            abort_markers: counter(r, "abort_markers", "abort markers appended to partitions led here"),
            hanging_transactions_ended: counter(
                r,
                "hanging_transactions_ended",
                "transactions ended because they were open in a log but unknown to the coordinators",
            ),
            oldest_open_transaction_seconds: gauge(
                r,
                "oldest_open_transaction_seconds",
                "age of the oldest open transaction in partitions led here",
            ),
            fenced: gauge(r, "fenced", "1 while this broker has no lease from the coordinators"),
            metadata_lag_seconds: gauge(
                r,
                "metadata_lag_seconds",
                "Age of the oldest metadata change that this broker lacks",
            ),
            broker_slow: gauge(r, "broker_slow", "1 while this broker is marked as much slower than its peers"),
            resource_shortage: gauge(
                r,
                "resource_shortage",
                "1 while this broker lacks disk space or file descriptors",
            ),
            registry: Registry::default(),
        };
        Arc::new(Metrics { registry, ..metrics })
    }

    /// The registry, for exporters.
    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    pub(crate) fn count_api(&self, api: Api) {
        let slot = usize::try_from(api.code()).ok().and_then(|code| self.requests.get(code));
        if let Some(Some(counter)) = slot {
            counter.inc();
        }
    }

    pub(crate) fn count_ingest_response(&self, status: u16) {
        self.ingest_responses.get_or_create(&StatusLabel { status }).inc();
    }

    pub(crate) fn count_throttle(&self, key: QuotaKey, pause: Duration) {
        let label = QuotaLabel { quota: key.name() };
        self.throttled_requests.get_or_create(&label).inc();
        self.throttled_seconds.get_or_create(&label).inc_by(pause.as_secs_f64());
    }
}

/// Observes a duration in seconds.
pub(crate) fn observe(histogram: &Histogram, duration: Duration) {
    histogram.observe(duration.as_secs_f64());
}

/// Every series exists from the start, so that its first increase shows in a rate.
fn by_quota<M: Default>() -> Family<QuotaLabel, M> {
    let family = Family::<QuotaLabel, M>::default();
    for key in QuotaKey::ALL {
        drop(family.get_or_create(&QuotaLabel { quota: key.name() }));
    }
    family
}

fn by_status() -> Family<StatusLabel, Counter> {
    let family = Family::<StatusLabel, Counter>::default();
    for status in [200, 400, 401, 403, 404, 408, 413, 415, 422, 429, 503] {
        drop(family.get_or_create(&StatusLabel { status }));
    }
    family
}

fn by_code(family: &Family<ApiLabel, Counter>) -> Vec<Option<Counter>> {
    let mut slots = Vec::new();
    for api in Api::ALL {
        let code = usize::try_from(api.code()).unwrap_or(0);
        if slots.len() <= code {
            slots.resize(code + 1, None);
        }
        slots[code] = Some(family.get_or_create(&ApiLabel { api: api.name() }).clone());
    }
    slots
}

fn registered<M>(registry: &mut Registry, name: &str, help: &str, metric: M) -> M
where
    M: prometheus_client::registry::Metric + Clone,
{
    registry.register(name, help, metric.clone());
    metric
}

fn counter(registry: &mut Registry, name: &str, help: &str) -> Counter {
    registered(registry, name, help, Counter::default())
}

fn gauge(registry: &mut Registry, name: &str, help: &str) -> Gauge {
    registered(registry, name, help, Gauge::default())
}

fn histogram(registry: &mut Registry, name: &str, help: &str) -> Histogram {
    // Buckets from 100 us to 26 s in factors of 4, and one for longer times.
    let buckets = (0..10).map(|power| 0.0001 * f64::from(4u32.pow(power)));
    registered(registry, name, help, Histogram::new(buckets))
}
