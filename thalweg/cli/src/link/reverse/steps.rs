//! The steps of a failback: hold the topics, set records aside, and rewind or delete. Each may be repeated.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use serde::de::IgnoredAny;
use thalweg_admin::Notes;
use thalweg_admin::failure::Failure;
use thalweg_admin::link::order;
use thalweg_admin::link::status::LinkStatus;
use thalweg_inspect::link::{Held, HeldTopic, LinkOrder, PartitionRewind};
use thalweg_model::collect::CollectTree;
use thalweg_model::{ErrorCode, Offset};
use thalweg_wire::records::Record;

use super::files::{Folder, RecordFile};
use super::history::{Fork, Log, Verdict, set_aside_all};
use super::logs::Site;
use super::report::{GroupReport, PartitionReport, TopicReport};
use super::survey::{GroupOffsets, Subject, Survey, offsets};
use crate::shared::output::note;

pub(super) struct Failback {
    pub link: String,
    pub local: Site,
    pub source: Site,
}

impl Failback {
    /// After a crash, the applications' memberships and transactions first have to time out.
    pub(super) async fn hold(&self, survey: &Survey) -> Result<(), Failure> {
        let at_source = offsets(&self.source.client).await?;
        let names = survey.pending.iter().map(|subject| &subject.local.name).chain(&survey.source_only);
        let partitions = names.filter_map(|name| at_source.get(name)).flatten();
        let groups: BTreeSet<String> = partitions.flat_map(|(_, groups)| groups.keys().cloned()).collect_tree();
        let topics = survey.pending.iter().map(|subject| HeldTopic {
            name: subject.local.name.clone(),
            topic_id: subject.local.id.0,
            source_topic_id: subject.source.as_ref().map_or([0; 16], |topic| topic.id.0),
            reversal_count: subject.reversal_count,
            source_term: subject.promoted.as_ref().map(|topic| topic.term.clone()).unwrap_or_default(),
            kept_configs: subject.configs.kept.clone(),
        });
        let hold = LinkOrder::Hold {
            name: self.link.clone(),
            topics: topics.collect(),
            groups: Vec::from_iter(groups),
            source_link: survey.source_link.clone(),
        };
        let keeps_configs = survey.pending.iter().flat_map(|one| &one.configs.differences).any(|one| one.is_kept);
        self.order_hold(&hold, keeps_configs).await?;
        if survey.deleted_groups.is_empty() {
            return Ok(());
        }

        // The link deletes the offsets that it holds once the source confirms their absence. It takes over no rights with them.
        let (name, groups) = (self.link.clone(), survey.deleted_groups.clone());
        self.order_hold(&LinkOrder::Hold { name, topics: Vec::new(), groups, source_link: None }, false).await
    }

    async fn order_hold(&self, hold: &LinkOrder, keeps_configs: bool) -> Result<(), Failure> {
        let (deadline, mut noted) = (Instant::now() + PATIENCE, String::new());
        loop {
            let failure = match order::<Held>(&self.local.client, hold).await {
                Ok(held) if held.keeps_configs || !keeps_configs => return Ok(()),
                Ok(_) => return Err(Failure::failed("these brokers would replace local settings; upgrade them first")),
                Err(failure) => failure,
            };
            let is_in_use =
                matches!(failure.error_code(), Some(ErrorCode::NonEmptyGroup | ErrorCode::ConcurrentTransactions));
            if !is_in_use || Instant::now() > deadline {
                return Err(failure);
            }
            if noted != failure.message() {
                noted = failure.message().to_owned();
                note(&format!("waiting: {noted}"));
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Until its next round, the supervisor has not followed the source's ACLs, and may take the topics for conflicts.
    pub(super) async fn wait_for_supervisor(&self, survey: &Survey) {
        let held: BTreeSet<&str> = survey.pending.iter().map(|subject| subject.local.name.as_str()).collect_tree();
        let deadline = Instant::now() + SUPERVISOR_WAIT;
        while Instant::now() < deadline
            && let Ok(status) = LinkStatus::fetch(&self.local.client, &self.link, &mut Notes::new()).await
            && !status.link.is_paused
            && (status.supervisor.poll_age_ms.is_none()
                || status.missing(&|name| held.contains(name)).iter().any(|one| one.kind == "topic"))
        {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Writes the records that the source lacks, if there is a `folder`. A failure becomes the topic's refusal.
    pub(super) async fn compare(
        &mut self,
        subject: &Subject,
        groups: &GroupOffsets,
        folder: Option<&Folder>,
    ) -> TopicReport {
        let (name, settings) = (subject.local.name.clone(), subject.configs.differences.clone());
        let mut report = TopicReport { name, settings, is_deleted: subject.source.is_none(), ..TopicReport::default() };
        let compared = self.compare_partitions(subject, groups, folder, &mut report).await;
        let stored = compared.and_then(|()| folder.map_or(Ok(()), |folder| folder.store_report(&report)));
        report.refusal = stored.err().map(|failure| failure.message().to_owned());
        report
    }

    async fn compare_partitions(
        &mut self,
        subject: &Subject,
        groups: &GroupOffsets,
        folder: Option<&Folder>,
        report: &mut TopicReport,
    ) -> Result<(), Failure> {
        let mut ours = self.local.extent(&subject.local).await?;
        let mut theirs = match &subject.source {
            Some(topic) => Some(self.source.extent(topic).await?),
            None => None,
        };

        for partition in 0..ours.topic.partition_count() {
            let mut local = self.local.log(&mut ours, partition)?;
            let promoted_at =
                subject.promoted.as_ref().and_then(|topic| topic.cleared_ends.get(&partition)).copied().map(Offset);
            let [mut lost, mut unverified] = [(); 2].map(|()| RecordFile::new(folder, &subject.local.name, partition));
            let mut take = |verdict: Verdict, record: &Record| match verdict {
                Verdict::Lost => lost.push(record),
                Verdict::Unverified => unverified.push(record),
            };
            let (common_end, kept_end) = if let Some(theirs) = &mut theirs {
                let mut source = self.source.log(theirs, partition)?;
                let fork = Fork::find(&mut local, &mut source, subject.is_compacted, promoted_at).await?;
                fork.set_aside(&mut local, &mut source, &mut take).await?;
                (fork.common_end, fork.kept_end)
            } else {
                // A partition without an end was added here after the promotion, so none of its records was copied.
                let has_ends = subject.promoted.as_ref().is_some_and(|topic| !topic.cleared_ends.is_empty());
                let promoted_at = promoted_at.or(has_ends.then_some(Offset::ZERO));
                set_aside_all(&mut local, promoted_at, &mut take).await?;
                (promoted_at.unwrap_or(Offset::ZERO).min(local.offsets().end), Offset::ZERO)
            };

            let (set_aside_count, file) = lost.finish("lost")?;
            let (unverified_count, unverified_file) = unverified.finish("unverified")?;
            let groups = groups.get(&subject.local.name).and_then(|topic| topic.get(&partition)).into_iter().flatten();
            let groups =
                groups.filter_map(|(group, offset)| Some(GroupReport { group: group.clone(), offset: (*offset)? }));
            report.partitions.push(PartitionReport {
                partition,
                end_offset: local.offsets().end.0,
                common_end_offset: common_end.0,
                kept_end_offset: kept_end.0,
                set_aside_count,
                file,
                unverified_count,
                unverified_file,
                groups: groups.collect(),
            });
        }
        Ok(())
    }

    /// Truncates the topic, or deletes it if the source has.
    ///
    /// Removes no record that `report` has not covered: the ends are read again, in epochs that the coordinator checks.
    pub(super) async fn rewind(&self, subject: &Subject, report: &TopicReport) -> Result<(), Failure> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let now = self.local.extent(&subject.local).await?;
            if !now.offsets.iter().map(|offsets| offsets.end.0).eq(report.partitions.iter().map(|one| one.end_offset)) {
                return Err(Failure::failed("its log has changed since the comparison; run this command again"));
            }

            let partitions = now.topic.partitions.iter().zip(&report.partitions).map(|(led, one)| PartitionRewind {
                leader_epoch: led.leader_epoch.0,
                common_end_offset: one.common_end_offset,
                kept_end_offset: Some(one.kept_end_offset).filter(|kept| *kept < one.end_offset),
            });
            let (name, topic_id, partitions) = (self.link.clone(), now.topic.id.0, Vec::from_iter(partitions));
            let rewind = match report.is_deleted {
                true => LinkOrder::Discard { name, topic_id, partitions },
                false => LinkOrder::Rewind { name, topic_id, partitions },
            };
            let Err(failure) = order::<IgnoredAny>(&self.local.client, &rewind).await else { return Ok(()) };
            let remedy = match failure.error_code() {
                Some(ErrorCode::FencedLeaderEpoch) if Instant::now() < deadline => {
                    tokio::time::sleep(RETRY_PAUSE).await;
                    continue;
                }
                Some(ErrorCode::PolicyViolation) => TIERED_REMEDY,
                Some(ErrorCode::TopicAuthorizationFailed) => "run this command again as a user who may delete it",
                _ => "run this command again",
            };
            return Err(Failure::failed(format!("{}; {remedy}", failure.message())));
        }
    }
}

const TIERED_REMEDY: &str = "the bucket can be rewound once `thalweg cluster health` \
    shows that this cluster can write to it. Then run this command again";
const PATIENCE: Duration = Duration::from_secs(90);
const SUPERVISOR_WAIT: Duration = Duration::from_secs(15);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
