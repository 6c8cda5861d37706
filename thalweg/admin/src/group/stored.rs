//! What the coordinators know of the groups to describe.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use thalweg_client::ClientError;
use thalweg_client::admin::{Admin, GroupDetails, GroupKind};
use thalweg_client::consumer::topic_partition;
use thalweg_inspect::diagnosis::Diagnoses;
use thalweg_inspect::pause::PauseStatus;
use thalweg_inspect::report::GroupReport;
use thalweg_inspect::typed;
use thalweg_model::TopicPartition;

use super::lag::{Commits, RATE_WINDOW_MS};
use super::progress::Progress;
use super::{diagnosis, pause};
use crate::failure::Failure;

/// `GroupStatus` explains the fields.
pub(super) struct Stored {
    pub described: GroupDetails,
    pub pause_status: Option<PauseStatus>,
    pub readers: BTreeMap<TopicPartition, usize>,
    pub diagnoses: Option<Diagnoses>,
    pub progress: Progress,
    pub commits: Option<Commits>,
}

impl Stored {
    /// A result for each id, in their order. The groups share their requests.
    pub(super) async fn read_each(admin: &Admin, ids: &[String]) -> Vec<Result<Stored, Failure>> {
        let details = admin.details_of_groups(ids).await;
        let kinds = Vec::from_iter(ids.iter().filter_map(|id| Some((id.as_str(), details[id].as_ref().ok()?.kind))));
        let found = Vec::from_iter(kinds.iter().map(|(id, _)| (*id).to_owned()));
        let committing = kinds.iter().filter(|(_, kind)| *kind != GroupKind::Share);
        let committing = Vec::from_iter(committing.map(|(id, _)| (*id).to_owned()));

        let pauses = admin.inspect_groups::<typed::Pause>(&found, Duration::MAX).await;
        let diagnoses = diagnosis::fetch_each(admin, &found).await;
        let progress = Progress::stored_with_queues(admin, &kinds).await;
        let mut reports = admin.inspect_groups::<typed::Group>(&committing, Duration::MAX).await.into_iter();

        let mut parts = pauses.into_iter().zip(diagnoses).zip(progress);
        let stored = |id: &String| -> Result<Stored, Failure> {
            let described = details[id].clone()?;
            let ((pause_status, diagnoses), progress) = parts.next().expect("each group has its parts");
            let report = if described.kind == GroupKind::Share { None } else { reports.next() };
            Ok(Stored {
                pause_status: pause::status_of(pause_status)?,
                readers: readers(&described)?,
                diagnoses: diagnoses?,
                progress: progress?,
                commits: match report {
                    None | Some(Err(ClientError::UnsupportedApi { .. })) => None,
                    Some(report) => commits(&report?),
                },
                described,
            })
        };
        ids.iter().map(stored).collect()
    }

    /// Those that a member reads, and the others of the topics that the group subscribes to.
    pub(super) fn partitions(&self) -> Result<BTreeSet<TopicPartition>, ClientError> {
        let mut partitions = BTreeSet::from_iter(self.readers.keys().cloned());
        for (topic, count) in self.diagnoses.iter().flat_map(|found| &found.subscribed_topics) {
            for partition in 0..i32::try_from(*count).unwrap_or(0).min(PARTITIONS_MAX) {
                partitions.insert(topic_partition(topic, partition)?);
            }
        }
        Ok(partitions)
    }
}

fn readers(group: &GroupDetails) -> Result<BTreeMap<TopicPartition, usize>, ClientError> {
    let mut readers = BTreeMap::new();
    for (i, member) in group.description.members.iter().enumerate().filter(|_| group.kind != GroupKind::Share) {
        for (topic, partitions) in member.assignment.iter().flatten() {
            for partition in partitions {
                readers.insert(topic_partition(topic, *partition)?, i);
            }
        }
    }
    Ok(readers)
}

/// `None` if the group has not committed lately.
fn commits(report: &GroupReport) -> Option<Commits> {
    let seen = report.progress.iter().filter(|one| one.over_ms > 0 && one.age_ms <= RATE_WINDOW_MS);
    let records_per_s = seen.clone().map(|one| one.records as f64 * 1_000.0 / one.over_ms as f64).sum();
    seen.map(|one| one.age_ms).min().map(|age_ms| Commits { records_per_s, age_ms })
}

/// Of one topic. It bounds what a response can make this program allocate.
const PARTITIONS_MAX: i32 = 1_000_000;
