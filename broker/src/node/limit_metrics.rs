//! The metrics of limits, which are equal on all brokers, and of the users that this broker throttles.

use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use thalweg_inspect::limit::{LimitReport, LimitUsage};

type Labels = Vec<(&'static str, String)>;

pub(super) fn register(registry: &mut Registry, report: &LimitReport) {
    let mut add = |name: &str, help: &str, value: fn(&LimitUsage) -> Option<u64>| {
        let family = Family::<Labels, Gauge>::default();
        for (usage, value) in report.limits.iter().filter_map(|usage| Some((usage, value(usage)?))) {
            let labels = vec![("limit", usage.limit.name.clone())];
            family.get_or_create(&labels).set(i64::try_from(value).unwrap_or(i64::MAX));
        }
        registry.register(name, help, family);
    };
    add("limit_partitions", "partitions of the topics that a limit covers", |one| Some(one.used_partitions));
    add("limit_partitions_max", "the partitions that it allows", |one| one.limit.partitions.map(u64::from));
    add("limit_bytes", "bytes of a limit's topics on their leaders' disks", |one| one.used_bytes);
    add("limit_bytes_max", "the bytes that it allows", |one| one.limit.bytes);
    add("limit_full", "1 while a limit refuses produced records", |one| Some(u64::from(one.is_full)));

    let pauses = Family::<Labels, Counter<f64, AtomicU64>>::default();
    for one in &report.throttled {
        let labels = vec![("user", one.user.clone()), ("quota", one.quota.clone())];
        pauses.get_or_create(&labels).inc_by(one.paused_ms as f64 / 1e3);
    }
    registry.register("user_throttled_seconds", "pauses of the users that quotas have throttled lately", pauses);
}
