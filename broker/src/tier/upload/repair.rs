//! Compares a leader's manifest with the bucket, and uploads from its disk what is missing (REPLICATION S14).

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use thalweg_bucket::copies;
use thalweg_bucket::survey::Survey;
use thalweg_inspect::Question;
use thalweg_model::Offset;
use tokio::time::timeout;

use super::term::{Failure, Term, registration};
use crate::machine::tier::upload::Repaired;
use crate::tier::secure::Securing;

/// Offsets that are in no object.
pub(super) struct Loss {
    /// For health.
    pub description: String,
    /// Of the first run. A log start there makes the description outdated.
    pub first_end: Offset,
}

pub(super) async fn run(term: Arc<Term>) -> Result<(Repaired, Option<Loss>), Failure> {
    let _slot = term.slots.repairs.acquire().await;
    term.own_bucket().await?;
    let head = term.head()?.ok_or(Failure::Interrupted)?;
    let offsets = Offset(head.log_start_offset)..Offset(head.end_offset);
    let survey = Securing::of(&term.manager, &term.partition, &head).repair(offsets.clone()).await;
    let survey = survey.map_err(|error| Failure::Other(error.to_string()))?;
    let start = term.head()?.map_or(offsets.start, |now| Offset(now.log_start_offset));
    let loss = describe(&term, &survey, start..offsets.end);
    if loss.is_some() && !head.is_backup {
        notify_followers(&term).await;
    }
    let needs_mending = survey.needs_mending() || (head.is_backup && loss.is_some());
    let object_count = survey.entries().len();
    Ok((Repaired { commit: head.commit, needs_mending, has_losses: loss.is_some(), object_count }, loss))
}

/// Their disks may reach further back.
async fn notify_followers(term: &Term) {
    let (manager, partition, node) = (&term.manager, &term.partition, term.manager.node_id());
    let mut followers =
        registration(&manager.image(), partition, node).map_or_else(Vec::new, |one| one.replicas.to_vec());
    followers.retain(|id| *id != node);
    let subject = serde_json::json!([partition.topic.as_str(), partition.index.0]).to_string();
    let request = Question::LostOffsets.about(subject);
    for follower in followers {
        // The next repair tells them again.
        let _ = timeout(NOTIFY_TIMEOUT, term.slots.peers.call(manager, follower, 0, &request)).await;
    }
}

fn describe(term: &Term, survey: &Survey, offsets: Range<Offset>) -> Option<Loss> {
    let holes = survey.holes(offsets.clone());
    let (first_end, last_end) = (holes.first()?.end, holes.last()?.end);
    let mut runs =
        Vec::from_iter(holes.iter().take(RUNS_MAX).map(|hole| format!("{} to {}", hole.start, hole.end.plus(-1))));
    if holes.len() > RUNS_MAX {
        runs.push(format!("and {} more runs up to {}", holes.len() - RUNS_MAX, last_end.plus(-1)));
    }
    let mut lost =
        survey.lost().into_iter().filter(|entry| entry.end_offset > offsets.start.0).filter_map(|entry| entry.id);
    let key = lost.find(|id| !copies::is_placeholder(*id)).map(|id| term.partition.bucket_folder().key(id));
    let example = key.map_or_else(String::new, |key| format!(", among them those of the object {key}"));
    Some(Loss { description: format!("offsets {} are missing in the bucket{example}", runs.join(", ")), first_end })
}

const NOTIFY_TIMEOUT: Duration = Duration::from_secs(1);
const RUNS_MAX: usize = 5;
