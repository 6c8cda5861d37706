//! Moves a group's committed offsets, also while it has members.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use thalweg_client::admin::{Admin, GroupDescription, GroupKind};
use thalweg_client::consumer::CommittedOffset;
use thalweg_client::{Client, ClientError, Isolation};
use thalweg_common::text::{last_argument, printable, shell_word};
use thalweg_common::time;
use thalweg_inspect::pause::{Holder, PauseStatus, Topics};
use thalweg_model::collect::CollectTree;
use thalweg_model::{ErrorCode, Offset, Timestamp, TopicPartition};

use super::history::GroupHistory;
use super::intent::Intent;
use super::partial_reset::{self, RefusedReset};
use super::pause;
use super::progress::Progress;
use super::undo::{self, Former};
use crate::Notes;
use crate::commands::Commands;
use crate::failure::Failure;
use crate::position::{LogOffsets, Position};
use crate::selection::{Selection, existing};

pub struct Seek {
    pub group: String,
    pub to: Position,
    /// Empty for every partition with a committed offset.
    pub topics: Vec<Selection>,
    pub dry_run: bool,
    /// A dry run refuses a group with members as the change would.
    pub is_strict: bool,
    /// Fences the members instead of refusing a group that has some. Paused partitions need neither.
    pub live: bool,
    /// A new group is a share group.
    pub share: bool,
}

pub type Moves = BTreeMap<TopicPartition, Move>;

/// One partition's move.
#[derive(Debug, PartialEq, Eq)]
pub struct Move {
    pub from: Option<Offset>,
    /// [`Offset::NONE`] if an undo leaves the partition without an offset.
    pub to: Offset,
}

impl Move {
    /// `None` unless the partition has an offset before and after.
    pub fn delta(&self) -> Option<i64> {
        self.from.filter(|_| self.to != Offset::NONE).map(|from| self.to.since(from))
    }
}

#[derive(Clone, Copy)]
enum Target<'a> {
    /// The position. A relative one counts from these offsets, or else from the group's own.
    Position(Option<&'a BTreeMap<TopicPartition, Offset>>),
    /// With the time of the reset.
    Former(&'a BTreeMap<TopicPartition, Former>, Timestamp),
}

impl Seek {
    pub async fn run(&self, client: &Client, commands: &Commands, notes: &mut Notes) -> Result<Moves, Failure> {
        self.run_from(None, client, commands, notes).await
    }

    /// As [`Seek::run`], but a relative position counts from `origins` instead of the group's own offsets.
    pub async fn run_from(
        &self,
        origins: Option<&BTreeMap<TopicPartition, Offset>>,
        client: &Client,
        commands: &Commands,
        notes: &mut Notes,
    ) -> Result<Moves, Failure> {
        self.move_to(Target::Position(origins), client, commands, notes).await
    }

    /// Restores the offsets from before the group's last reset. It ignores `to` and `topics`.
    pub async fn undo(&self, client: &Client, commands: &Commands, notes: &mut Notes) -> Result<Moves, Failure> {
        let (former, reset_at) = undo::former_offsets(&client.admin(), &self.group, notes).await?;
        self.move_to(Target::Former(&former, reset_at), client, commands, notes).await
    }

    async fn move_to(
        &self,
        target: Target<'_>,
        client: &Client,
        commands: &Commands,
        notes: &mut Notes,
    ) -> Result<Moves, Failure> {
        let admin = client.admin();
        let group = match admin.group_details(&self.group).await {
            Err(ClientError::Broker { code: ErrorCode::GroupIdNotFound, .. }) if !self.topics.is_empty() => None,
            result => Some(result?),
        };
        let kind = match &group {
            Some(group) => group.kind,
            None => self.kind_of_new_group(&admin, notes).await?,
        };
        let type_name = group.as_ref().map_or(kind.name(), |group| group.type_name());
        let can_fence = kind != GroupKind::Share && group.as_ref().is_none_or(|group| group.streams.is_none());
        if self.share && kind != GroupKind::Share {
            let delete = commands.line(&format!("group delete {}", last_argument(&self.group)));
            return Err(Failure::failed(format!(
                "group {} is a {} group; leave out --share, use another id, or remove it with {delete}",
                shell_word(&self.group),
                type_name
            )));
        }
        let group = group.map(|group| group.description);
        let member_count = group.as_ref().map_or(0, |group| group.members.len());
        // This comes before the offsets, so that those of released partitions are final.
        let is_guarded = member_count > 0 && (self.is_strict || !self.dry_run);
        let status = if is_guarded { pause::status(&admin, &self.group).await? } else { None };
        let status = status.filter(|status| status.pause.is_some());
        let refusal = group.as_ref().filter(|_| is_guarded && !(can_fence && self.live));
        let mut refusal = refusal.map(|group| refuse(group, type_name, can_fence));
        if let Some(refusal) = refusal.take_if(|_| status.is_none()) {
            return Err(refusal);
        }
        let committed = match group {
            Some(_) => Progress::stored(&admin, &self.group, kind).await?.committed,
            None => BTreeMap::new(),
        };
        let moves = match target {
            Target::Position(origins) => self.plan(client, &admin, &committed, origins, notes).await?,
            Target::Former(former, _) => plan_undo(client, &committed, former, notes).await?,
        };
        let (is_withheld, holders) = status.map_or((false, Vec::new()), |status| withheld(status, &moves));
        match refusal {
            Some(refusal) if !is_withheld => return Err(refusal),
            Some(_) if !holders.is_empty() => {
                return Err(Failure::failed(format!(
                    "{} may still be reading; wait until the pause has taken effect{}",
                    pause::holders_text(&holders),
                    if can_fence { ", or use --live" } else { "" }
                )));
            }
            Some(_) | None => {}
        }
        if self.dry_run {
            return Ok(moves);
        }

        let had_members = group.is_some_and(|group| !group.protocol_type.is_empty());
        let history = GroupHistory { had_members, offsets: &committed };
        let offsets = Vec::from_iter(moves.iter().map(|(tp, step)| {
            let former = match target {
                Target::Former(former, _) => former.get(tp).filter(|one| one.offset == Some(step.to)),
                Target::Position(_) => None,
            };
            (
                tp,
                step.to,
                former.and_then(|one| one.metadata.as_deref()).unwrap_or_else(|| history.metadata_after_seek(tp)),
            )
        }));
        let stored = if kind == GroupKind::Share {
            let offsets = moves.iter().map(|(tp, step)| (tp.clone(), step.to)).collect();
            match target {
                Target::Position(_) => admin.set_share_offsets(&self.group, &offsets).await,
                Target::Former(_, reset_at) => admin.restore_share_offsets(&self.group, &offsets, reset_at).await,
            }
        } else if member_count > 0 && !(is_withheld && holders.is_empty()) {
            let fenced = admin.seek_group_live(&self.group, &offsets).await;
            fenced.map(|count| {
                notes.push(format!("fenced {count} member(s); they rejoin and resume from the new offsets"))
            })
        } else {
            admin.seek_group(&self.group, &offsets).await
        };
        if let Err(error) = stored {
            let refused = RefusedReset { group: &self.group, kind, moves: &moves, error };
            return Err(partial_reset::failures(&admin, vec![refused], notes).await.remove(0));
        }
        if moves.values().any(|step| step.from != Some(step.to)) {
            notes.extend(undo::notes(&admin, std::slice::from_ref(&self.group)).await);
        }
        Ok(moves)
    }

    async fn kind_of_new_group(&self, admin: &Admin, notes: &mut Notes) -> Result<GroupKind, Failure> {
        let name = shell_word(&self.group);
        let intent = if self.share { Intent::default() } else { Intent::read(admin, &self.group).await? };
        if let Intent { share_key: Some(share), consumer_key: Some(consumer) } = &intent {
            return Err(Failure::failed(format!(
                "group {name} is new and has both {share} and {consumer}; add --share, or unset the share group keys"
            )));
        }
        if self.share || intent.share_key.is_some() {
            notes.push(format!("group {name} is new: a share group"));
            return Ok(GroupKind::Share);
        }
        notes.push(format!("group {name} is new: a group for consumers (a queue needs --share)"));
        Ok(GroupKind::Classic)
    }

    async fn plan(
        &self,
        client: &Client,
        admin: &Admin,
        committed: &BTreeMap<TopicPartition, CommittedOffset>,
        origins: Option<&BTreeMap<TopicPartition, Offset>>,
        notes: &mut Notes,
    ) -> Result<Moves, Failure> {
        let partitions: BTreeSet<TopicPartition> = match self.topics.as_slice() {
            [] => committed.keys().cloned().collect(),
            topics => existing(admin, topics).await?,
        };
        if partitions.is_empty() {
            return Err(without_offsets(&self.group));
        }
        let logs = LogOffsets::ask(client, &partitions, self.to, Isolation::ReadUncommitted).await?;
        let origin = |tp: &TopicPartition, from| origins.map_or(from, |origins| origins.get(tp).copied());
        plan_moves(&logs, &partitions, committed, origin, notes)
    }
}

pub(super) fn without_offsets(group: &str) -> Failure {
    Failure::not_found(format!("group {} has no stored offsets; select a topic with --topic", shell_word(group)))
}

/// `origin` takes a partition's stored offset, and gives the one that a relative position counts from.
pub(super) fn plan_moves(
    logs: &LogOffsets,
    partitions: &BTreeSet<TopicPartition>,
    committed: &BTreeMap<TopicPartition, CommittedOffset>,
    origin: impl Fn(&TopicPartition, Option<Offset>) -> Option<Offset>,
    notes: &mut Notes,
) -> Result<Moves, Failure> {
    let mut moves = BTreeMap::new();
    for tp in partitions {
        let from = committed.get(tp).map(|committed| committed.offset);
        let origin = origin(tp, from);
        match logs.beyond_end(tp, origin, time::now()) {
            Some(beyond) if beyond.time_meant.is_some() => return Err(beyond.refusal("--to")),
            Some(beyond) => notes.push(format!("warning: {}; using the end", beyond.problem)),
            None => {}
        }
        let to = logs
            .resolve(tp, origin)
            .ok_or_else(|| Failure::failed(format!("{tp} has no stored offset to count from; use --to OFFSET")))?;
        moves.insert(tp.clone(), Move { from, to });
    }
    Ok(moves)
}

/// Moves each partition to its former offset, as far as the records still exist.
async fn plan_undo(
    client: &Client,
    committed: &BTreeMap<TopicPartition, CommittedOffset>,
    former: &BTreeMap<TopicPartition, Former>,
    notes: &mut Notes,
) -> Result<Moves, Failure> {
    let partitions = former.iter().filter(|(_, one)| one.offset.is_some()).map(|(tp, _)| tp.clone()).collect_tree();
    let logs = LogOffsets::ask(client, &partitions, Position::By(0), Isolation::ReadUncommitted).await?;
    let mut moves = Moves::new();
    for (tp, Former { offset, .. }) in former {
        let to = match *offset {
            None => Offset::NONE,
            Some(offset) => {
                let unknown = || Failure::failed(format!("the offsets of {tp} are unknown; nothing was changed"));
                let to = logs.resolve(tp, Some(offset)).ok_or_else(unknown)?;
                if to != offset {
                    notes.push(format!("warning: {tp} no longer has its former offset {offset}; using {to}"));
                }
                to
            }
        };
        moves.insert(tp.clone(), Move { from: committed.get(tp).map(|committed| committed.offset), to });
    }
    Ok(moves)
}

/// Whether all partitions of `moves` are paused, and the members that have not released one.
fn withheld(mut status: PauseStatus, moves: &Moves) -> (bool, Vec<Holder>) {
    let mut topics = Topics::new();
    for tp in moves.keys() {
        topics.entry(tp.topic.to_string()).or_default().insert(tp.partition.0);
    }
    status.holders.retain(|holder| pause::may_hold(holder, &topics));
    let is_paused =
        |tp: &TopicPartition| status.pause.as_ref().is_some_and(|one| one.covers(tp.topic.as_str(), tp.partition.0));
    (moves.keys().all(is_paused), status.holders)
}

fn refuse(group: &GroupDescription, type_name: &str, can_fence: bool) -> Failure {
    if !can_fence {
        let pause = if type_name == GroupKind::Share.name() { ", or pause the partitions" } else { "" };
        return Failure::failed(format!(
            "{type_name} group {} has {} member(s); stop them first{pause} (--live does not apply to {type_name} groups)",
            shell_word(&group.group_id),
            group.members.len()
        ));
    }
    let clients: BTreeSet<&str> = group.members.iter().map(|member| member.client_id.as_str()).collect_tree();
    let more = (clients.len() > CLIENTS_SHOWN_MAX).then_some("and others");
    let clients: Vec<&str> = clients.into_iter().take(CLIENTS_SHOWN_MAX).chain(more).collect();
    Failure::failed(format!(
        "group {} has {} member(s) ({}) that would overwrite the new offsets; stop them, or use --live, or pause the partitions",
        shell_word(&group.group_id),
        group.members.len(),
        printable(&clients.join(", "))
    ))
}

pub fn views(moves: &Moves) -> impl Iterator<Item = MoveView<'_>> {
    moves.iter().map(|(tp, step)| MoveView {
        topic: tp.topic.as_str(),
        partition: tp.partition.0,
        from: step.from.map(|from| from.0),
        to: step.to.0,
        delta: step.delta(),
    })
}

#[derive(Serialize)]
pub struct MoveView<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub from: Option<i64>,
    pub to: i64,
    pub delta: Option<i64>,
}

pub const DRY_RUN_NOTE: &str = "nothing was changed: --dry-run";
const CLIENTS_SHOWN_MAX: usize = 5;
