//! `thalweg group seek`: moves a group's stored offsets, also under living members.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use serde_json::json;
use thalweg_client::admin::{Admin, GroupDescription, GroupKind};
use thalweg_client::consumer::CommittedOffset;
use thalweg_client::{Client, ClientError, Isolation};
use thalweg_model::{ErrorCode, Offset, TopicPartition};

use crate::admin::failure::Failure;
use crate::admin::group::history::GroupHistory;
use crate::admin::group::intent::Intent;
use crate::admin::group::progress::Progress;
use crate::admin::position::{Logs, Place};
use crate::admin::selection::{Selection, existing};
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::{Output, Table, note, print_value};
use crate::common::text::{last_argument, printable, shell_word};
use crate::common::time;

#[derive(Debug, Args)]
#[command(after_help = "Without --topic, resets every partition with a committed offset. A position outside the log\n\
                        is clamped. An offset beyond the end that looks like a date or a Unix time is refused.")]
pub struct Seek {
    group: String,
    /// earliest, latest, an offset, +10 or -10 from the committed offset, a time (2026-01-31T12:00 in UTC, or
    /// @1767225600000) or an age (90s, 1h30m, 7d)
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true)]
    to: Place,
    /// A topic, or topic:partition,partition; may be repeated
    #[arg(long = "topic", short = 't', value_name = "TOPIC")]
    topics: Vec<Selection>,
    /// Show what would change, and change nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Reset a group that has members; they are fenced and rejoin at the new offsets
    #[arg(long)]
    live: bool,
    /// A new group is a share group [default: if only share group keys are configured for it]
    #[arg(long, conflicts_with = "live")]
    share: bool,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

/// One partition's move.
#[derive(Debug, PartialEq, Eq)]
struct Move {
    from: Option<Offset>,
    to: Offset,
}

impl Seek {
    pub async fn run(self) -> Result<(), Failure> {
        let client = self.connection.open().await?;
        let admin = client.admin();
        let group = match admin.group_details(&self.group).await {
            Err(ClientError::Broker { code: ErrorCode::GroupIdNotFound, .. }) if !self.topics.is_empty() => None,
            result => Some(result?),
        };
        let kind = match &group {
            Some(group) => group.kind,
            None => self.kind_of_new_group(&admin).await?,
        };
        if self.share && kind != GroupKind::Share {
            let delete = self.connection.commands().line(&format!("group delete {}", last_argument(&self.group)));
            return Err(Failure::failed(format!(
                "group {} is a {} group; leave out --share, use another id, or remove it with {delete}",
                shell_word(&self.group),
                kind.name()
            )));
        }
        let group = group.map(|group| group.description);
        let member_count = group.as_ref().map_or(0, |group| group.members.len());
        if kind == GroupKind::Share && member_count > 0 && !self.dry_run {
            return Err(Failure::failed(format!(
                "share group {} has {member_count} member(s); stop them first (--live does not apply to share groups)",
                shell_word(&self.group)
            )));
        }
        if let Some(group) = group.as_ref().filter(|_| member_count > 0 && !self.live && !self.dry_run) {
            return Err(refuse(group));
        }
        let committed = match group {
            Some(_) => Progress::stored(&admin, &self.group, kind).await?.committed,
            None => BTreeMap::new(),
        };
        let moves = self.plan(&client, &admin, &committed).await?;
        if !self.dry_run {
            let offsets = moves.iter().map(|(tp, step)| (tp.clone(), step.to)).collect();
            if kind == GroupKind::Share {
                admin.set_share_offsets(&self.group, &offsets).await?;
            } else if member_count > 0 {
                let fenced = admin.commit_group_offsets_live(&self.group, &offsets).await?;
                note(&format!("fenced {fenced} member(s); they rejoin and resume from the new offsets"));
            } else {
                let had_members = group.is_some_and(|group| !group.protocol_type.is_empty());
                let history = GroupHistory { had_members, offsets: &committed };
                let offsets = moves.iter().map(|(tp, step)| (tp, step.to, history.metadata_after_seek(tp)));
                admin.commit_group_offsets_with(&self.group, offsets).await?;
            }
        }
        self.show(&moves)?;
        if self.dry_run {
            note("nothing was changed: --dry-run");
        }
        Ok(())
    }

    async fn kind_of_new_group(&self, admin: &Admin) -> Result<GroupKind, Failure> {
        let name = shell_word(&self.group);
        let intent = if self.share { Intent::default() } else { Intent::read(admin, &self.group).await? };
        if let Intent { share_key: Some(share), consumer_key: Some(consumer) } = &intent {
            return Err(Failure::failed(format!(
                "group {name} is new and has both {share} and {consumer}; add --share, or unset the share group keys"
            )));
        }
        if self.share || intent.share_key.is_some() {
            note(&format!("group {name} is new: a share group"));
            return Ok(GroupKind::Share);
        }
        note(&format!("group {name} is new: a group for consumers (a queue needs --share)"));
        Ok(GroupKind::Classic)
    }

    async fn plan(
        &self,
        client: &Client,
        admin: &Admin,
        committed: &BTreeMap<TopicPartition, CommittedOffset>,
    ) -> Result<BTreeMap<TopicPartition, Move>, Failure> {
        let partitions: BTreeSet<TopicPartition> = match self.topics.as_slice() {
            [] => committed.keys().cloned().collect(),
            topics => existing(admin, topics).await?,
        };
        if partitions.is_empty() {
            let message =
                format!("group {} has no stored offsets; select a topic with --topic", shell_word(&self.group));
            return Err(Failure::not_found(message));
        }
        let logs = Logs::ask(client, &partitions, self.to, Isolation::ReadUncommitted).await?;
        let mut moves = BTreeMap::new();
        for tp in partitions {
            let from = committed.get(&tp).map(|committed| committed.offset);
            match logs.beyond_end(&tp, from, time::now()) {
                Some(beyond) if beyond.time_meant.is_some() => return Err(beyond.refusal("--to")),
                Some(beyond) => note(&format!("warning: {}; using the end", beyond.problem)),
                None => {}
            }
            let to = logs
                .resolve(&tp, from)
                .ok_or_else(|| Failure::failed(format!("{tp} has no stored offset to count from; use --to OFFSET")))?;
            moves.insert(tp, Move { from, to });
        }
        Ok(moves)
    }

    fn show(&self, moves: &BTreeMap<TopicPartition, Move>) -> Result<(), Failure> {
        if self.output.format.is_data() {
            let entry = |(tp, step): (&TopicPartition, &Move)| {
                json!({
                    "topic": tp.topic.as_str(),
                    "partition": tp.partition.0,
                    "from": step.from.map(|from| from.0),
                    "to": step.to.0,
                    "delta": step.from.map(|from| step.to.since(from)),
                })
            };
            return print_value(self.output.format, &moves.iter().map(entry).collect());
        }
        let mut table = Table::new(&["TOPIC", "PARTITION", "FROM", "TO", "DELTA"]);
        for (tp, step) in moves {
            table.row(vec![
                tp.topic.to_string(),
                tp.partition.to_string(),
                step.from.map_or("-".to_owned(), |from| from.to_string()),
                step.to.to_string(),
                step.from.map_or("-".to_owned(), |from| format!("{:+}", step.to.since(from))),
            ]);
        }
        table.print()
    }
}

fn refuse(group: &GroupDescription) -> Failure {
    let clients: BTreeSet<&str> = group.members.iter().map(|member| member.client_id.as_str()).collect();
    let clients: Vec<&str> = clients.into_iter().take(5).collect();
    Failure::failed(format!(
        "group {} has {} member(s) ({}) that would overwrite the new offsets; stop them, or use --live",
        shell_word(&group.group_id),
        group.members.len(),
        printable(&clients.join(", "))
    ))
}
