//! Classic, consumer, share and streams groups.

pub mod consumers;
pub mod describe;
pub mod diagnosis;
pub mod explain;
pub mod history;
pub mod intent;
pub mod lag;
mod partial_reset;
pub mod pause;
pub mod problems;
pub mod progress;
pub mod queues;
mod record_times;
pub mod removal;
pub mod retry;
pub mod seek;
pub mod seeks;
mod stored;
mod undo;

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use thalweg_client::admin::{Admin, GroupListing};
use thalweg_client::{ClientError, ErrorCode};
use thalweg_common::format;
use thalweg_common::text::{last_argument, shell_word};
use thalweg_model::group::Condition;

use self::diagnosis::DiagnosisView;
use crate::Notes;
use crate::commands::Commands;
use crate::failure::Failure;
use crate::gaps::Gaps;

#[derive(Serialize)]
pub struct ListingView<'a> {
    pub group: &'a str,
    pub state: &'a str,
    #[serde(rename = "type")]
    pub kind: &'a str,
    pub protocol_type: &'a str,
    pub coordinator: i32,
}

impl ListingView<'_> {
    pub fn of(group: &GroupListing) -> ListingView<'_> {
        ListingView {
            group: &group.group_id,
            state: &group.state,
            kind: &group.kind,
            protocol_type: &group.protocol_type,
            coordinator: group.coordinator.0,
        }
    }
}

/// A group of the list, with its diagnosis unless it is a share group that is neither paused nor dormant.
pub struct Listed {
    pub group: GroupListing,
    pub diagnosis: Option<DiagnosisView>,
}

#[derive(Serialize)]
pub struct ListedView<'a> {
    #[serde(flatten)]
    pub group: ListingView<'a>,
    pub lag: Option<i64>,
    pub diagnosis: Option<&'a DiagnosisView>,
}

impl Listed {
    pub fn view(&self) -> ListedView<'_> {
        ListedView { group: ListingView::of(&self.group), lag: self.lag(), diagnosis: self.diagnosis.as_ref() }
    }

    /// In records. It comes with the diagnosis, so the list needs no request for each group.
    pub fn lag(&self) -> Option<i64> {
        let found = self.diagnosis.as_ref()?;
        let condition = Condition::from_name(&found.condition);
        // A lag of 0 says nothing while the offsets lie outside the log.
        let is_outside = matches!(condition, Some(Condition::BeyondEnd | Condition::LostRecords));
        found.lag.filter(|lag| *lag > 0 || !is_outside)
    }
}

pub async fn list(
    admin: &Admin,
    commands: &Commands,
    gaps: &mut Gaps,
    notes: &mut Notes,
) -> Result<Vec<Listed>, Failure> {
    let groups = gaps.groups(admin).await?;
    let found = diagnosis::fetch(admin, None).await.unwrap_or_else(|failure| {
        notes.push(format!("the diagnoses are missing: {}", failure.message()));
        None
    });
    let found = BTreeMap::from_iter(found.iter().flat_map(|all| &all.groups).map(|one| (one.group.as_str(), one)));
    let listed = groups.into_iter().map(|group| Listed {
        diagnosis: found.get(group.group_id.as_str()).map(|one| DiagnosisView::of(one, commands)),
        group,
    });
    Ok(listed.collect())
}

/// The groups whose diagnosis is a problem.
#[derive(Serialize)]
pub struct ProblemsView {
    pub total: usize,
    /// The first of them, by falling lag.
    pub groups: Vec<ProblemView>,
}

#[derive(Serialize)]
pub struct ProblemView {
    pub group: String,
    pub diagnosis: DiagnosisView,
}

/// Has no groups if the cluster has no diagnoses.
pub async fn with_problems(admin: &Admin, commands: &Commands, count_max: usize) -> Result<ProblemsView, Failure> {
    let found = diagnosis::fetch(admin, None).await?;
    let mut problems = Vec::from_iter(found.iter().flat_map(|all| &all.groups).filter(|one| one.is_problem));
    problems.sort_by_key(|one| std::cmp::Reverse(one.lag));
    let first = problems.iter().take(count_max);
    let first = first.map(|one| ProblemView { group: one.group.clone(), diagnosis: DiagnosisView::of(one, commands) });
    Ok(ProblemsView { total: problems.len(), groups: first.collect() })
}

/// What [`delete`] loses, for each group that exists.
///
/// # Errors
/// A group has members.
pub async fn deletion_losses(admin: &Admin, ids: &[String], may_be_missing: bool) -> Result<Notes, Failure> {
    let (details, mut kinds) = (admin.details_of_groups(ids).await, Vec::new());
    for id in ids {
        match &details[id] {
            Ok(group) if !group.description.members.is_empty() => return Err(has_members(id)),
            Ok(group) => kinds.push((id.as_str(), group.kind)),
            Err(ClientError::Broker { code: ErrorCode::GroupIdNotFound, .. }) if may_be_missing => {}
            Err(error) => return Err(error.clone().into()),
        }
    }
    let stored = progress::Progress::stored_with_queues(admin, &kinds).await;
    let losses = kinds.iter().zip(stored).map(|((id, _), stored)| {
        // A group whose offsets cannot be read can still be deleted.
        let place = stored.map_or(", which cannot be read".to_owned(), |progress| {
            let topics = BTreeSet::from_iter(progress.committed.keys().map(|tp| tp.topic.as_str()));
            if topics.is_empty() { String::new() } else { format!(" in {}", format::list(topics)) }
        });
        format!("This deletes group {} and its offsets{place}. {PLACE_LOST}", shell_word(id))
    });
    Ok(losses.collect())
}

/// A note or a failure for each id, in their order. The groups share their requests.
pub async fn delete(admin: &Admin, ids: &[String], may_be_missing: bool) -> Vec<Result<String, Failure>> {
    let deleted = admin.delete_groups(ids).await;
    let outcome = |id: &String| {
        let name = shell_word(id);
        match deleted[id].clone() {
            Ok(()) => Ok(format!("deleted group {name}")),
            Err(ClientError::Broker { code: ErrorCode::GroupIdNotFound, .. }) if may_be_missing => {
                Ok(format!("group {name} does not exist"))
            }
            Err(ClientError::Broker { code: ErrorCode::NonEmptyGroup, .. }) => Err(has_members(id)),
            Err(error) => Err(error.into()),
        }
    };
    ids.iter().map(outcome).collect()
}

fn has_members(id: &str) -> Failure {
    let (name, last) = (shell_word(id), last_argument(id));
    Failure::failed(format!("group {name} has members; stop them first, `thalweg group describe {last}` shows them"))
}

pub const PLACE_LOST: &str = "Its consumers then skip or repeat records.";
