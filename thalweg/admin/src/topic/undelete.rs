//! Restores a deleted topic, after a preview.

use std::collections::BTreeMap;

use serde::Serialize;
use thalweg_client::admin::Admin;
use thalweg_client::{Client, ClientError};
use thalweg_common::format::{bytes, grouped, list};
use thalweg_common::text::shell_word;
use thalweg_common::time;
use thalweg_inspect::undeletion::{UndeleteOrder, UndeletedPartition, Undeletion};
use thalweg_model::{ErrorCode, Timestamp, TopicName};

use super::deleted::{Deleted, DeletedTopicView, undelete_command, ways_back};
use super::losses::{self, some_of};
use crate::Notes;
use crate::failure::Failure;

/// What the user has asked for.
pub struct Wanted {
    pub topic: String,
    /// Chooses among the deleted topics of that name.
    pub id: Option<String>,
    pub new_name: Option<String>,
    pub replaces: bool,
    pub accepts_loss: bool,
}

pub struct Undelete {
    deleted: DeletedTopicView,
    order: UndeleteOrder,
    /// The preview, and after [`Undelete::apply`] the result.
    outcome: Undeletion,
    /// What goes with the replaced topic.
    replaced: Notes,
}

#[derive(Serialize)]
pub struct UndeletionView<'a> {
    pub topic: &'a str,
    pub id: &'a str,
    pub replaced_id: Option<&'a str>,
    #[serde(flatten)]
    pub outcome: &'a Undeletion,
}

impl Undelete {
    /// # Errors
    /// No such topic can be restored, several could be meant, or the cluster refuses it.
    pub async fn plan(client: &Client, wanted: Wanted) -> Result<Undelete, Failure> {
        let name = wanted.new_name.clone().unwrap_or_else(|| wanted.topic.clone());
        TopicName::check(&name).map_err(|error| Failure::usage(error.to_string()))?;
        let deleted = choose(Deleted::fetch(client, &mut Notes::new()).await?.views(), &wanted)?;

        let holder = match client.admin().topic(&name).await {
            Ok(topic) if wanted.replaces => Some(topic),
            Err(error) if wanted.replaces && !matches!(error, ClientError::UnknownTopic { .. }) => {
                return Err(error.into());
            }
            Ok(_) => {
                let message = format!(
                    "topic {name} exists; add --replace to delete that one in the same undoable way, or choose another \
                     name with --as NEW"
                );
                return Err(Failure::failed(message).with_error_code(ErrorCode::TopicAlreadyExists));
            }
            Err(_) => None,
        };
        let replaced_id = holder.as_ref().map(|topic| topic.id.to_string());
        let order = UndeleteOrder {
            topic_id: deleted.id.clone(),
            name,
            replaced_id,
            accepts_loss: wanted.accepts_loss,
            dry_run: true,
        };
        let outcome = thalweg_calls::undelete(&client.admin(), &order).await?;
        let replaced = match holder {
            Some(topic) => losses::descriptions(&losses::of_deletions(client, &[topic], &BTreeMap::new()).await?),
            None => Notes::new(),
        };
        Ok(Undelete { deleted, order, outcome, replaced })
    }

    pub fn view(&self) -> UndeletionView<'_> {
        let UndeleteOrder { name, topic_id, replaced_id, .. } = &self.order;
        UndeletionView { topic: name, id: topic_id, replaced_id: replaced_id.as_deref(), outcome: &self.outcome }
    }

    pub fn preview(&self) -> Notes {
        let (deleted, outcome) = (&self.deleted, &self.outcome);
        let renamed = if self.order.name == deleted.topic { String::new() } else { format!(" as {}", self.order.name) };
        let in_bucket = if deleted.bucket_bytes > 0 {
            format!(", {} in the bucket", bytes(deleted.bucket_bytes))
        } else {
            String::new()
        };
        let mut notes = self.replaced.clone();
        notes.push(format!(
            "This restores topic {}{renamed}, {}: {} ({} on disk{in_bucket}), and its settings.",
            deleted.topic,
            deletion(deleted),
            self.extent(),
            bytes(outcome.size_bytes),
        ));

        let named = |groups: &[String]| some_of(&Vec::from_iter(groups.iter().map(|group| shell_word(group))));
        if !outcome.groups.is_empty() {
            notes.push(format!("These groups get their positions back: {}.", named(&outcome.groups)));
        }
        if !outcome.moved_groups.is_empty() {
            let groups = named(&outcome.moved_groups);
            notes.push(format!(
                "These groups have moved since, and go back to their former positions or the first record: {groups}."
            ));
        }
        if outcome.hidden_group_count > 0 {
            notes.push(format!("It also affects {} group(s) that you may not describe.", outcome.hidden_group_count));
        }
        if self.order.accepts_loss {
            notes.extend(self.gaps());
        }
        notes
    }

    /// # Errors
    /// Records may be missing, and the user has not accepted that.
    pub fn check(&self) -> Result<(), Failure> {
        let gaps = self.gaps();
        if gaps.is_empty() || self.order.accepts_loss {
            return Ok(());
        }
        let message =
            format!("nothing was restored; to restore what is left, add --accept-data-loss\n{}", gaps.join("\n"));
        Err(Failure::failed(message).with_error_code(ErrorCode::PolicyViolation))
    }

    /// # Errors
    /// The cluster refuses it now, or does not say whether it has restored the topic.
    pub async fn apply(&mut self, admin: &Admin) -> Result<Notes, Failure> {
        match thalweg_calls::undelete(admin, &UndeleteOrder { dry_run: false, ..self.order.clone() }).await {
            Ok(outcome) => self.outcome = outcome,
            Err(error) if error.is_outcome_unknown() => {
                let name = &self.order.name;
                let doubt = format!(
                    "topic {name} may or may not have been restored; repeat the command if `thalweg topic list --deleted` \
                     still shows it"
                );
                return Err(Failure::from(error).at(&doubt));
            }
            Err(error) => return Err(error.into()),
        }
        let mut notes = vec![format!("restored topic {}: {}", self.order.name, self.extent())];
        notes.extend(self.gaps());
        if let Some(id) = &self.order.replaced_id {
            let is_kept = !ways_back(admin, &[id.clone()].into()).await.is_empty();
            let command = undelete_command(&self.order.name, Some(id));
            notes
                .extend(is_kept.then(|| format!("to restore the replaced topic beside it, add --as NEW to {command}")));
        }
        Ok(notes)
    }

    fn extent(&self) -> String {
        let partitions = &self.outcome.partitions;
        let counts =
            partitions.iter().map(|one| one.log_end_offset.saturating_sub(one.log_start_offset).max(0).unsigned_abs());
        format!("up to {} record(s) in {} partition(s)", grouped(counts.fold(0, u64::saturating_add)), partitions.len())
    }

    /// A sentence for each of the first partitions that may lack records.
    fn gaps(&self) -> Notes {
        let short = Vec::from_iter(self.outcome.partitions.iter().enumerate().filter(|(_, one)| !one.is_complete));
        let mut notes = Vec::from_iter(short.iter().take(GAPS_MAX).map(|(index, one)| gap(*index, one)));
        notes.extend(
            (short.len() > GAPS_MAX).then(|| format!("{} more partition(s) may lack records.", short.len() - GAPS_MAX)),
        );
        notes
    }
}

/// An empty topic is passed over: a producer or a consumer may have created it after the deletion.
fn choose(mut named: Vec<DeletedTopicView>, wanted: &Wanted) -> Result<DeletedTopicView, Failure> {
    let name = &wanted.topic;
    named.retain(|one| one.topic == *name && wanted.id.as_ref().is_none_or(|id| one.id == *id));
    if named.iter().any(|one| !one.is_empty) {
        named.retain(|one| !one.is_empty);
        if named.len() > 1 {
            let lines = named.iter().take(GAPS_MAX).map(|one| {
                format!("\n{}, {}: {}", deletion(one), bytes(one.size_bytes), undelete_command(name, Some(&one.id)))
            });
            let count = named.len();
            return Err(Failure::usage(format!(
                "{count} deleted topics are named {name}; choose one with --id:{}",
                String::from_iter(lines)
            )));
        }
    }
    named.into_iter().next().ok_or_else(|| {
        let id = wanted.id.as_deref().map(|id| format!(" with the id {}", shell_word(id))).unwrap_or_default();
        Failure::not_found(format!(
            "no deleted topic {}{id} can be restored; see `thalweg topic list --deleted`",
            shell_word(name)
        ))
    })
}

fn deletion(topic: &DeletedTopicView) -> String {
    let by = if topic.deleted_by.is_empty() { String::new() } else { format!(" by {}", shell_word(&topic.deleted_by)) };
    format!("deleted at {}{by}", time::format(Timestamp(topic.deleted_at_ms)))
}

fn gap(index: usize, partition: &UndeletedPartition) -> String {
    let UndeletedPartition { log_end_offset: end, known_end_offset: known, .. } = *partition;
    let loss = if known > end {
        format!("lacks the offsets {end} to {}, and perhaps later ones", known - 1)
    } else if partition.holders.is_empty() && partition.absent_brokers.is_empty() {
        format!("has no log left, as after a full or replaced disk, and lacks any offsets from {end} on")
    } else {
        format!("may lack the offsets from {end} on")
    };
    match partition.absent_brokers.as_slice() {
        [] => format!("Partition {index} {loss}."),
        ids => format!(
            "Partition {index} {loss}; broker {} may have them, and is down or busy. Start it, or try again.",
            list(ids)
        ),
    }
}

const GAPS_MAX: usize = 20;
