//! Summarizes the state of tiered storage for Inspect and the metrics. It sends no request to the bucket.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_bucket::BucketError;
use thalweg_inspect::tiering::{BucketHealth, BucketProblem, PartitionTier, ProblemCause, UploadState};
use thalweg_model::topic_config::TierConfig;
use thalweg_model::{NodeId, Timestamp};

use super::state::{Activity, TierStatus};
use crate::cluster::tier::bucket::{BucketStatus, Duty};
use crate::machine::image::Image;
use crate::machine::tier::reach::Standing;
use crate::partition::manager::ReplicaManager;
use crate::partition::partitions::Partition;

/// All tiered replicas of one broker at one moment.
#[derive(Debug, Default)]
pub(crate) struct TierSurvey {
    pub led: Vec<(Arc<Partition>, PartitionTier)>,
    /// The largest among `led`.
    pub overdue_ms: i64,
    pub health: BucketHealth,
}

impl TierSurvey {
    /// Visits no partition in a cluster without a bucket.
    pub(crate) fn of(manager: &ReplicaManager) -> TierSurvey {
        let (image, now) = (Arc::clone(&manager.image()), manager.clock.wall());
        let (mut survey, mut problems) = (TierSurvey::default(), Problems::default());
        let health = &mut survey.health;
        health.is_configured = image.bucket_url().is_some();
        (health.is_read_only, health.owner) = (image.bucket.is_read_only, image.bucket.owner);
        for partition in if health.is_configured { manager.partitions.all() } else { Vec::new() } {
            let Some(replica) = Replica::of(&partition, &image, manager.node_id(), now) else { continue };
            problems.add_replica(&partition.tp(), &replica);
            if replica.leads {
                health.partition_count += 1;
                health.bucket_bytes += replica.report.bucket_bytes;
                health.pending_bytes += replica.report.pending_bytes;
                survey.overdue_ms = survey.overdue_ms.max(replica.overdue_ms);
                survey.led.push((partition, replica.report));
            }
        }
        let status = manager.bucket_status().clone();
        health.backup_age_ms = status.backed_up_at.map(|at| now.ms_since(at).max(0));
        health.is_excluded = manager.resources.reach().standing() == Standing::Excluded;
        // An owner object that is lost for all brokers is a problem of the upkeep, which has the remedy.
        let is_damage =
            |error: &BucketError| matches!(error, BucketError::Missing { .. } | BucketError::Corrupt { .. });
        let error = manager.resources.bucket_error().filter(|error| health.is_excluded || !is_damage(error));
        health.access_error = error.map(|error| error.to_string());
        problems.add_duties(&status);
        health.problems = problems.0.into_values().collect();
        survey
    }
}

/// The tiered partitions of `topic` that this broker leads, and those without a leader.
pub(crate) fn of_topic(manager: &ReplicaManager, topic: &str) -> Vec<PartitionTier> {
    let (image, now, local) = (manager.image(), manager.clock.wall(), manager.partitions.topic(topic));
    let partitions = local.iter().flat_map(|local| local.partitions());
    let replicas = partitions.filter_map(|partition| Replica::of(partition, &image, manager.node_id(), now));
    replicas.filter(|replica| replica.leads).map(|replica| replica.report).chain(leaderless(&image, topic)).collect()
}

/// What the bucket holds of each partition without a leader.
fn leaderless(image: &Image, name: &str) -> Vec<PartitionTier> {
    let Some(topic) = image.topic(name) else { return Vec::new() };
    let unled = topic.partitions.iter().filter(|(_, partition)| partition.leader.is_none());
    let reports = unled.filter_map(|(index, _)| {
        let is_tiered = |end, start| start < end || image.tier_config(name).is_enabled;
        let head = image.head(topic.id, *index).filter(|head| is_tiered(head.end_offset, head.log_start_offset))?;
        let mut report = PartitionTier::default();
        (report.partition, report.log_start_offset, report.is_backup) =
            (index.0, head.log_start_offset, head.is_backup);
        (report.local_start_offset, report.uploaded_end_offset) = (head.end_offset, Some(head.end_offset));
        report.bucket_bytes = head.uploaded_bytes.saturating_sub(head.trimmed_bytes);
        Some(report)
    });
    reports.collect()
}

#[derive(Default)]
struct Replica {
    /// By the image, because a leader that is opening has no epoch yet.
    leads: bool,
    report: PartitionTier,
    overdue_ms: i64,
    problems: BTreeMap<Activity, String>,
}

impl Replica {
    /// `None` if the partition is not tiered.
    fn of(partition: &Partition, image: &Image, node: NodeId, now: Timestamp) -> Option<Replica> {
        let tier = partition.tier.load()?;
        let head = tier.head.as_deref();
        let status = tier.status().clone();
        let has_records = head.is_some_and(|head| head.log_start_offset < head.end_offset);
        if !tier.config.is_enabled && !has_records && status.problems.is_empty() {
            return None;
        }
        let config = partition.config();
        let mut replica = Replica::judge(status, &tier.config, image.bucket.is_read_only, now);
        replica.leads =
            image.partition(partition.topic.as_str(), partition.index).is_some_and(|found| found.leader == Some(node));
        let report = &mut replica.report;
        report.partition = partition.index.0;
        report.log_start_offset = partition.log_start_offset().0;
        report.local_start_offset = partition.view().log_start_offset().0;
        report.local_bytes = partition.view().size_bytes();
        report.uploaded_end_offset = head.map(|head| head.end_offset);
        report.bucket_bytes = head.map_or(0, |head| head.uploaded_bytes.saturating_sub(head.trimmed_bytes));
        report.is_backup = head.map_or(config.cleanup_policy.compact, |head| head.is_backup);
        Some(replica)
    }

    /// Fills in the state and the backlog.
    fn judge(status: TierStatus, config: &TierConfig, is_read_only: bool, now: Timestamp) -> Replica {
        let uploads = config.is_enabled && !config.is_copy_disabled && !is_read_only;
        let pending_ms = status.pending_since.map(|since| now.ms_since(since).max(0));
        let overdue_ms = pending_ms.filter(|_| uploads).map_or(0, |waited| overdue_ms(waited, config));
        let mut report = PartitionTier::default();
        (report.pending_bytes, report.pending_ms) = (status.pending_bytes, pending_ms);
        report.state = if status.problems.contains_key(&Activity::Opening) {
            UploadState::Opening
        } else if is_read_only {
            UploadState::ReadOnly
        } else if status.problems.contains_key(&Activity::Upload) {
            UploadState::Failing
        } else if !uploads {
            UploadState::Paused
        } else if overdue_ms > 0 {
            UploadState::Behind
        } else {
            UploadState::Current
        };
        Replica { leads: false, report, overdue_ms, problems: status.problems }
    }
}

/// By how much a wait exceeds what the topic allows. 0 while the upload that was due may still be under way.
fn overdue_ms(waited_ms: i64, config: &TierConfig) -> i64 {
    let excess_ms = waited_ms.saturating_sub(config.upload_interval_ms);
    if excess_ms > config.upload_interval_ms.clamp(GRACE_MS_MIN, GRACE_MS_MAX) { excess_ms } else { 0 }
}

/// Its size does not depend on the number of partitions.
#[derive(Default)]
struct Problems(BTreeMap<ProblemCause, BucketProblem>);

impl Problems {
    fn add_replica(&mut self, name: &impl std::fmt::Display, replica: &Replica) {
        let mut add = |cause, detail: &dyn std::fmt::Display| {
            let problem = self.add(cause, || format!("{name}: {detail}"));
            problem.partition_count += 1;
            if matches!(cause, ProblemCause::Upload | ProblemCause::Behind) {
                problem.overdue_ms = problem.overdue_ms.max(replica.overdue_ms);
            }
        };
        for (activity, error) in &replica.problems {
            match activity {
                Activity::Read => match replica.problems.get(&Activity::Check) {
                    Some(loss) => add(ProblemCause::Read, &format_args!("{loss}; {error}")),
                    None => add(ProblemCause::Read, error),
                },
                Activity::Eviction => add(ProblemCause::Other, error),
                // Left from a time as the leader.
                _ if !replica.leads => {}
                Activity::Opening => add(ProblemCause::Opening, error),
                Activity::Upload => add(ProblemCause::Upload, error),
                Activity::Check if replica.problems.contains_key(&Activity::Read) => {}
                // No client reads a backup, and the next upload replaces it.
                Activity::Check if replica.report.is_backup => add(ProblemCause::Upload, error),
                Activity::Check => add(ProblemCause::Read, error),
                Activity::Deletion => add(ProblemCause::Deletion, error),
            }
        }
        if replica.leads && replica.report.state == UploadState::Behind {
            add(ProblemCause::Behind, &format_args!("{} bytes wait", replica.report.pending_bytes));
        }
    }

    fn add_duties(&mut self, status: &BucketStatus) {
        for (duty, error) in &status.problems {
            match error {
                // That duty concerns a bucket which the cluster does not have yet.
                BucketError::NotOwner(_) if *duty != Duty::Settings => {
                    self.add(ProblemCause::Fenced, || error.to_string())
                }
                _ => self.add(ProblemCause::Upkeep, || format!("{} fails: {error}", duty.describe())),
            };
        }
    }

    fn add(&mut self, cause: ProblemCause, example: impl FnOnce() -> String) -> &mut BucketProblem {
        // Each failed read may name another object, while an outage gives all partitions the same error.
        let examples_max = if matches!(cause, ProblemCause::Read | ProblemCause::Upkeep) { EXAMPLES_MAX } else { 1 };
        let problem = self.0.entry(cause).or_default();
        problem.cause = cause;
        if problem.examples.len() < examples_max {
            problem.examples.push(example());
        }
        problem
    }
}

const GRACE_MS_MIN: i64 = 10_000;
const GRACE_MS_MAX: i64 = 60_000;
const EXAMPLES_MAX: usize = 10;

#[cfg(test)]
mod tests {
    use super::*;

    fn config(keys: &[(&str, &str)]) -> TierConfig {
        let keys = [("remote.storage.enable", "true")].iter().chain(keys);
        TierConfig::from_overrides(&keys.map(|(key, value)| (key.to_string(), value.to_string())).collect()).unwrap()
    }

    fn leader(config: &TierConfig, waited_ms: i64, failing: &[Activity]) -> Replica {
        let mut status = TierStatus::default();
        (status.pending_bytes, status.pending_since) = (7, Some(Timestamp(0)));
        status.problems.extend(failing.iter().map(|activity| (*activity, "the error".to_owned())));
        Replica { leads: true, ..Replica::judge(status, config, false, Timestamp(waited_ms)) }
    }

    #[test]
    fn an_upload_is_overdue_after_its_interval_and_a_grace_period() {
        let (interval, lag) = (("remote.upload.interval.ms", "100"), ("remote.copy.lag.ms", "-1"));
        for (keys, waited_ms, expected) in [
            (vec![], 660_000, 0),
            (vec![], 660_001, 60_001),
            (vec![interval], 10_100, 0),
            (vec![interval], 10_101, 10_001),
            (vec![lag], 700_000, 100_000),
        ] {
            assert_eq!(overdue_ms(waited_ms, &config(&keys)), expected, "{keys:?} {waited_ms}");
        }
    }

    #[test]
    fn the_state_names_the_most_serious_condition() {
        let (on, paused) = (config(&[]), config(&[("remote.log.copy.disable", "true")]));
        for (replica, state, is_overdue) in [
            (leader(&on, 0, &[Activity::Read, Activity::Deletion]), UploadState::Current, false),
            (leader(&on, -DAY, &[]), UploadState::Current, false),
            (leader(&on, DAY, &[]), UploadState::Behind, true),
            (leader(&paused, DAY, &[]), UploadState::Paused, false),
            (leader(&on, DAY, &[Activity::Upload]), UploadState::Failing, true),
            (leader(&on, 0, &[Activity::Upload, Activity::Opening]), UploadState::Opening, false),
            (Replica::judge(TierStatus::default(), &on, true, Timestamp(0)), UploadState::ReadOnly, false),
        ] {
            assert_eq!((replica.report.state, replica.overdue_ms > 0), (state, is_overdue));
        }
    }

    #[test]
    fn problems_are_counted_by_cause_and_a_follower_reports_only_reads() {
        let (on, mut problems) = (config(&[]), Problems::default());
        for index in 0..100 {
            let replica = Replica { leads: index < 40, ..leader(&on, DAY, &[Activity::Upload, Activity::Read]) };
            problems.add_replica(&index, &replica);
        }
        problems.add_replica(&"late", &leader(&on, DAY, &[]));
        let summary = |one: &BucketProblem| (one.cause, one.partition_count, one.examples.len(), one.overdue_ms);
        let overdue_ms = DAY - on.upload_interval_ms;
        assert_eq!(
            problems.0.values().map(summary).collect::<Vec<_>>(),
            [
                (ProblemCause::Read, 100, EXAMPLES_MAX, 0),
                (ProblemCause::Upload, 40, 1, overdue_ms),
                (ProblemCause::Behind, 1, 1, overdue_ms),
            ]
        );
        assert_eq!(problems.0[&ProblemCause::Read].examples[1], "1: the error");
    }

    #[test]
    fn only_a_refused_claim_on_the_bucket_in_use_means_that_the_cluster_is_fenced() {
        let (taken, down) = (BucketError::NotOwner("taken".to_owned()), BucketError::Unavailable("503".to_owned()));
        for (duty, error, cause) in [
            (Duty::Ownership, &taken, ProblemCause::Fenced),
            (Duty::Backup, &taken, ProblemCause::Fenced),
            (Duty::Settings, &taken, ProblemCause::Upkeep),
            (Duty::Ownership, &down, ProblemCause::Upkeep),
        ] {
            let (mut status, mut problems) = (BucketStatus::default(), Problems::default());
            status.problems.insert(duty, error.clone());
            problems.add_duties(&status);
            assert_eq!(Vec::from_iter(problems.0.keys()), [&cause], "{duty:?} {error}");
            assert!(problems.0[&cause].examples[0].ends_with(&error.to_string()));
        }
    }

    const DAY: i64 = 86_400_000;
}
