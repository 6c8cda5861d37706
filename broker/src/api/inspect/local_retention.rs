//! Why the segments of a tiered log are still on disk (REPLICATION S4).

use thalweg_inspect::report::SegmentReport;
use thalweg_model::topic_config::TierConfig;
use thalweg_model::{Offset, Timestamp};
use thalweg_storage::LogConfig;
use thalweg_storage::retention::{self, DeleteReason, SegmentAge, Verdict};

use super::segment_report;
use crate::partition::partitions::Partition;
use crate::partition::tier::state::Activity;

/// What decides whether a segment may leave the disk.
pub(super) struct LocalRetention {
    config: TierConfig,
    log_start_offset: Offset,
    uploaded_end_offset: Offset,
    high_watermark: Offset,
    /// The bucket refused the last check before an eviction, as it does for an archived object.
    is_eviction_refused: bool,
}

impl LocalRetention {
    /// `None` where plain retention applies: the log was never uploaded and will not be, or its objects are only a backup.
    pub(super) fn of(partition: &Partition) -> Option<LocalRetention> {
        let tier = partition.tier.load()?;
        let uploaded_end_offset = match &tier.head {
            Some(_) => Offset(tier.history()?.end_offset),
            None if tier.config.is_copy_disabled || partition.config().cleanup_policy.compact => return None,
            None => Offset(0),
        };
        let is_eviction_refused = tier.status().problems.contains_key(&Activity::Eviction);
        Some(LocalRetention {
            config: tier.config,
            log_start_offset: partition.log_start_offset(),
            uploaded_end_offset,
            high_watermark: partition.high_watermark(),
            is_eviction_refused,
        })
    }

    pub(super) fn explain(&self, ages: &[SegmentAge], now: Timestamp, total: &LogConfig) -> Vec<SegmentReport> {
        let (ms, bytes) = (self.config.local_retention_ms, self.config.local_retention_bytes);
        let limit = |local, inherited| match local {
            AS_TOTAL if total.delete => inherited,
            AS_TOTAL => -1,
            local => local,
        };
        let local = LogConfig {
            retention_ms: limit(ms, total.retention_ms),
            retention_bytes: limit(bytes, total.retention_bytes),
            delete: total.delete || ms >= 0 || bytes >= 0,
            ..total.clone()
        };
        let verdicts = retention::explain(ages, now, self.high_watermark, self.log_start_offset, &local);
        let reports = ages.iter().zip(verdicts).enumerate().map(|(i, (age, verdict))| {
            let mut report = segment_report(age, verdict, i + 1 == ages.len(), &local);
            for (key, _) in [("retention.ms", ms), ("retention.bytes", bytes)].iter().filter(|key| key.1 != AS_TOTAL) {
                let local_key = format!("local.{key}");
                (report.rule, report.why) = (report.rule.replace(key, &local_key), report.why.replace(key, &local_key));
            }
            self.add_upload(report, verdict)
        });
        reports.collect()
    }

    fn add_upload(&self, mut report: SegmentReport, verdict: Verdict) -> SegmentReport {
        let is_uploaded = report.size_bytes > 0 && report.next_offset <= self.uploaded_end_offset.0;
        match verdict {
            Verdict::Goes(DeleteReason::LogStart { .. }) => {}
            Verdict::Goes(_) if is_uploaded && self.is_eviction_refused => {
                report.why = "the bucket refuses a read of uploaded records; see `thalweg cluster health`".to_owned();
                (report.is_held, report.rule) = (true, "upload".to_owned());
            }
            _ if is_uploaded => report.why += "; the bucket has its records",
            Verdict::Goes(_) | Verdict::Behind(_) => {
                let from = self.uploaded_end_offset.0.max(report.base_offset);
                let is_paused = self.config.is_copy_disabled || !self.config.is_enabled;
                let paused = if is_paused { ", and the topic's uploads are paused" } else { "" };
                report.why = format!("its records from offset {from} are not in the bucket yet{paused}");
                (report.is_held, report.rule) = (true, "upload".to_owned());
            }
            Verdict::Held(_) => {}
        }
        report
    }
}

/// The value of a local limit that stands for the topic's total limit.
const AS_TOTAL: i64 = -2;

#[cfg(test)]
mod tests {
    use super::*;

    /// Four segments of ten records, written one second apart. The log start is 10 and the uploaded end is 25.
    fn explain(keys: &[(&str, &str)]) -> Vec<SegmentReport> {
        let keys = [("remote.storage.enable", "true")].iter().chain(keys);
        let keys = keys.map(|(key, value)| (key.to_string(), value.to_string())).collect();
        let retention = LocalRetention {
            config: TierConfig::from_overrides(&keys).unwrap(),
            log_start_offset: Offset(10),
            uploaded_end_offset: Offset(25),
            high_watermark: Offset(40),
            is_eviction_refused: false,
        };
        let age = |i: i64| SegmentAge {
            base_offset: Offset(10 * i),
            next_offset: Offset(10 * i + 10),
            size_bytes: 100,
            newest: Some(Timestamp(1_000 * i)),
        };
        let total = LogConfig { retention_ms: 60_000, ..LogConfig::default() };
        retention.explain(&[0, 1, 2, 3].map(age), Timestamp(3_000), &total)
    }

    #[test]
    fn a_segment_beyond_local_retention_stays_until_it_is_uploaded() {
        let reports = explain(&[("local.retention.ms", "500")]);
        assert_eq!(
            reports.iter().map(|report| (report.is_held, report.rule.as_str(), report.until_ms)).collect::<Vec<_>>(),
            [
                (false, "delete-records", None),
                (false, "local.retention.ms", None),
                (true, "upload", None),
                (true, "local.retention.ms", Some(3_500)),
            ]
        );
        assert!(reports[1].why.ends_with("local.retention.ms is 500; the bucket has its records"), "{reports:?}");
        assert_eq!(reports[2].why, "its records from offset 25 are not in the bucket yet");
    }

    #[test]
    fn without_a_local_limit_the_total_one_is_named() {
        let report = &explain(&[])[1];
        assert_eq!((report.is_held, report.rule.as_str(), report.until_ms), (true, "retention.ms", Some(61_000)));
    }
}
