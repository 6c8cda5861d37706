//! The steps of a failback: hold the topics, and after their comparison rewind or delete them. Each may be repeated.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use thalweg_admin::Notes;
use thalweg_admin::failure::Failure;
use thalweg_admin::link::status::LinkStatus;
use thalweg_admin::link::{order, order_each};
use thalweg_inspect::link::{Held, HeldTopic, LinkOrder, PartitionRewind};
use thalweg_model::ErrorCode;
use thalweg_model::collect::CollectTree;

use super::logs::{Extent, Site};
use super::report::TopicReport;
use super::survey::{Subject, Survey, offsets};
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

    /// Truncates each topic that has no refusal, or deletes it if the source has. A failure becomes the topic's refusal.
    ///
    /// Removes no record that its report has not covered: the ends are read again, in epochs that the coordinator checks.
    pub(super) async fn rewind(&self, subjects: &[Subject], reports: &mut [TopicReport]) {
        let mut left = Vec::from_iter(subjects.iter().zip(reports).filter(|(_, report)| report.refusal.is_none()));
        // A truncation restarts the link's supervisor, which then finds the groups that the deletions have left without offsets.
        left.sort_by_key(|(_, report)| !report.is_deleted);
        let mut deadline = None;
        while !left.is_empty() {
            let topics = Vec::from_iter(left.iter().map(|(subject, _)| &subject.local));
            let extents = self.local.extents(&topics).await;
            let (mut ordered, mut orders) = (Vec::new(), Vec::new());
            for ((subject, report), now) in std::mem::take(&mut left).into_iter().zip(extents) {
                match now.and_then(|now| self.rewind_order(&now, report)) {
                    Ok(order) => {
                        ordered.push((subject, report));
                        orders.push(order);
                    }
                    Err(failure) => report.refuse(&failure),
                }
            }

            let results = order_each(&self.local.client, &orders).await;
            let has_time = Instant::now() < *deadline.get_or_insert(Instant::now() + PATIENCE);
            for ((subject, report), result) in ordered.into_iter().zip(results) {
                let Err(failure) = result else { continue };
                let remedy = match failure.error_code() {
                    Some(ErrorCode::FencedLeaderEpoch | ErrorCode::NotController) if has_time => {
                        left.push((subject, report));
                        continue;
                    }
                    Some(ErrorCode::PolicyViolation) => TIERED_REMEDY,
                    Some(ErrorCode::TopicAuthorizationFailed) => "run this command again as a user who may delete it",
                    _ => "run this command again",
                };
                report.refusal = Some(format!("{}; {remedy}", failure.message()));
            }
            if !left.is_empty() {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }

    fn rewind_order(&self, now: &Extent, report: &TopicReport) -> Result<LinkOrder, Failure> {
        if !now.offsets.iter().map(|offsets| offsets.end.0).eq(report.partitions.iter().map(|one| one.end_offset)) {
            return Err(Failure::failed("its log has changed since the comparison; run this command again"));
        }
        let partitions = now.topic.partitions.iter().zip(&report.partitions).map(|(led, one)| PartitionRewind {
            leader_epoch: led.leader_epoch.0,
            common_end_offset: one.common_end_offset,
            kept_end_offset: Some(one.kept_end_offset).filter(|kept| *kept < one.end_offset),
        });
        let (name, topic_id, partitions) = (self.link.clone(), now.topic.id.0, Vec::from_iter(partitions));
        Ok(match report.is_deleted {
            true => LinkOrder::Discard { name, topic_id, partitions },
            false => LinkOrder::Rewind { name, topic_id, partitions },
        })
    }
}

const TIERED_REMEDY: &str = "the bucket can be rewound once `thalweg cluster health` \
    shows that this cluster can write to it. Then run this command again";
const PATIENCE: Duration = Duration::from_secs(90);
const SUPERVISOR_WAIT: Duration = Duration::from_secs(15);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
