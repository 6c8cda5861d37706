//! Pauses and resumes a group's partitions while its members stay.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;
use std::time::Duration;

use serde::Serialize;
use thalweg_client::admin::{Admin, GroupKind};
use thalweg_client::consumer::topic_partition;
use thalweg_client::{Client, ClientError, ErrorCode, Isolation, OffsetSpec};
use thalweg_common::format::list;
use thalweg_common::text::{last_argument, printable, shell_word};
use thalweg_common::time;
use thalweg_inspect::pause::{Holder, Pause, PauseOrder, PauseStatus, Topics, includes};
use thalweg_inspect::typed;
use thalweg_model::{Offset, Timestamp, TopicPartition};
use tokio::time::{Instant, sleep};

use super::diagnosis::named;
use super::seek::DRY_RUN_NOTE;
use crate::Notes;
use crate::commands::Commands;
use crate::failure::Failure;
use crate::gaps::Gaps;
use crate::selection::{Selection, existing};

pub struct PauseChange {
    pub group: String,
    /// Empty for the whole group.
    pub topics: Vec<Selection>,
    pub unread_from: Option<UnreadFrom>,
    /// The first offsets of a preview. The records that were written after it are not skipped.
    pub shown: BTreeMap<TopicPartition, Offset>,
    pub dry_run: bool,
}

/// Where a partition without an offset starts.
#[derive(Clone, Copy, Debug)]
pub enum UnreadFrom {
    Earliest,
    Latest,
}

#[derive(Serialize)]
pub struct PauseChangeView {
    pub group: String,
    /// After the change, which a dry run does not make.
    pub pause: Option<Pause>,
    pub stored_offsets: Vec<StoredOffsetView>,
    /// The members that had not released their paused partitions when the wait ended.
    pub unreleased: Vec<Holder>,
}

#[derive(Serialize)]
pub struct StoredOffsetView {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
}

impl PauseChange {
    /// Waits at most `wait` for the members to release the partitions.
    ///
    /// # Errors
    /// Nothing is paused if a partition has no offset and `unread_from` is `None`, or if the coordinator refuses.
    pub async fn pause(&self, client: &Client, wait: Duration, notes: &mut Notes) -> Result<PauseChangeView, Failure> {
        let (admin, (mut order, _)) = (client.admin(), self.order(client).await?);
        // Each further round is for partitions that were added, or subscribed to, since the one before.
        for round in 1.. {
            let without_offset = thalweg_calls::change_group_pause(&admin, &order).await?.without_offset;
            if without_offset.is_empty() {
                break;
            } else if round == ROUNDS_MAX {
                return Err(Failure::failed("the group's partitions keep changing; nothing was paused, so try again"));
            }
            order.first_offsets.extend(self.first_offsets(client, &without_offset).await?);
        }

        let deadline = Instant::now() + if self.dry_run { Duration::ZERO } else { wait };
        let status = loop {
            let mut status = status(&admin, &self.group).await?.unwrap_or_default();
            status.holders.retain(|holder| order.topics.is_empty() || may_hold(holder, &order.topics));
            if status.holders.is_empty() || Instant::now() >= deadline {
                break status;
            }
            sleep(POLL_INTERVAL).await;
        };
        if status.pause.is_none() && !self.dry_run {
            return Err(Failure::failed(format!("group {} was resumed meanwhile", shell_word(&self.group))));
        }
        if admin.describe_group(&self.group).await.is_ok_and(|group| group.protocol_type.is_empty()) {
            notes.push("warning: the group has never had members; consumers that use assign() keep reading".to_owned());
        }
        Ok(self.finish("paused", order, status, notes))
    }

    /// # Errors
    /// Nothing is resumed if a partition has no offset and `unread_from` is `None`, as after a change of the subscription.
    pub async fn resume(&self, client: &Client, notes: &mut Notes) -> Result<PauseChangeView, Failure> {
        let (admin, (mut order, before)) = (client.admin(), self.order(client).await?);
        let mut unread = before.without_offset.clone();
        unread.retain(|topic, partitions| {
            partitions.retain(|index| order.topics.is_empty() || includes(&order.topics, topic, *index));
            !partitions.is_empty()
        });
        let resume = PauseOrder { is_resume: true, ..order.clone() };
        if unread.is_empty() {
            unread = thalweg_calls::change_group_pause(&admin, &PauseOrder { dry_run: true, ..resume.clone() })
                .await?
                .without_offset;
        }
        if !unread.is_empty() {
            order.first_offsets = self.first_offsets(client, &unread).await?;
            thalweg_calls::change_group_pause(&admin, &PauseOrder { topics: unread, ..order.clone() }).await?;
        }
        self.pass_deleted_records(client, &before, &order.topics, notes).await?;
        if !self.dry_run && !thalweg_calls::change_group_pause(&admin, &resume).await?.without_offset.is_empty() {
            return Err(Failure::failed("the group's partitions have changed; nothing was resumed, so try again"));
        }

        let after = PauseStatus { holders: Vec::new(), ..status(&admin, &self.group).await?.unwrap_or_default() };
        if self.dry_run || after.pause != before.pause {
            return Ok(self.finish("resumed", order, after, notes));
        }
        notes.push(match &after.pause {
            Some(pause) if pause.is_whole_group => {
                format!("nothing was changed: the group does not read {}", selection_text(&order.topics))
            }
            Some(_) | None => format!("nothing was changed: {} is not paused", self.subject(&order.topics)),
        });
        Ok(view(order, after))
    }

    /// Moves offsets that retention has overtaken to the log's start. A member with `auto.offset.reset=latest` would
    /// otherwise also skip the records that are left. A queue continues there by itself.
    async fn pass_deleted_records(
        &self,
        client: &Client,
        status: &PauseStatus,
        topics: &Topics,
        notes: &mut Notes,
    ) -> Result<(), Failure> {
        let (admin, Some(pause)) = (client.admin(), &status.pause) else { return Ok(()) };
        let mut committed = match admin.group_details(&self.group).await {
            Err(error) if error.code() == Some(ErrorCode::GroupAuthorizationFailed) => {
                notes.push(
                    "warning: without Describe on the group, its offsets are not checked against retention".into(),
                );
                return Ok(());
            }
            details if details.as_ref().is_ok_and(|details| details.kind == GroupKind::Share) => return Ok(()),
            _ => admin.group_offsets(&self.group).await?,
        };
        committed.retain(|tp, _| {
            let (topic, index) = (tp.topic.as_str(), tp.partition.0);
            let is_held = status.holders.iter().any(|one| one.topics.is_empty() || includes(&one.topics, topic, index));
            pause.covers(topic, index) && (topics.is_empty() || includes(topics, topic, index)) && !is_held
        });
        let (partitions, mut gaps) = (committed.keys().cloned().collect(), Gaps::default());
        let mut starts = gaps.offsets(client, &partitions, OffsetSpec::Earliest, Isolation::ReadUncommitted).await?;
        notes.extend(gaps.notes("are not checked against retention"));
        starts.retain(|tp, start| committed.get(tp).is_some_and(|one| one.offset < *start));
        if starts.is_empty() {
            return Ok(());
        }

        let lost_count: i64 = starts.iter().map(|(tp, start)| start.since(committed[tp].offset)).sum();
        let loss = format!("{lost_count} unread record(s) in {} partition(s) have been deleted", starts.len());
        if !self.dry_run {
            let offsets = starts.iter().map(|(tp, start)| (tp, *start, committed[tp].metadata.as_str()));
            let place = format!("nothing was resumed, because {loss} and the offsets cannot be moved past them");
            admin
                .commit_group_offsets_with(&self.group, offsets)
                .await
                .map_err(|error| Failure::from(error).at(&place))?;
        }
        notes.push(format!("warning: {loss}; the group continues at the first record that is left"));
        Ok(())
    }

    /// With the group's present status.
    async fn order(&self, client: &Client) -> Result<(PauseOrder, PauseStatus), Failure> {
        let mut topics = Topics::new();
        for Selection { topic, partitions } in &self.topics {
            topics.entry(topic.clone()).or_default().extend(partitions);
        }
        let whole = self.topics.iter().filter(|one| one.partitions.is_empty());
        topics.extend(whole.map(|one| (one.topic.clone(), BTreeSet::new())));
        let status = status(&client.admin(), &self.group).await?.ok_or_else(|| {
            Failure::failed(
                "pauses need Thalweg 0.7 or newer on all nodes, and then `thalweg cluster upgrade finalize`",
            )
        })?;

        // A paused topic may have been deleted since.
        let mut others = self.topics.clone();
        others.retain(|one| !status.pause.as_ref().is_some_and(|pause| pause.topics.contains_key(&one.topic)));
        existing(&client.admin(), &others).await?;
        Ok((PauseOrder { group: self.group.clone(), topics, dry_run: self.dry_run, ..PauseOrder::default() }, status))
    }

    async fn first_offsets(&self, client: &Client, topics: &Topics) -> Result<Vec<(String, i32, i64)>, Failure> {
        let spec = match self.unread_from {
            Some(UnreadFrom::Earliest) => OffsetSpec::Earliest,
            Some(UnreadFrom::Latest) => OffsetSpec::Latest,
            None => {
                return Err(Failure::failed(format!(
                    "group {} has no offset in {}, so its members could skip the records of the pause; nothing was changed: \
                     add --unread-from earliest to read them from the start, or latest to read what is written from now on",
                    shell_word(&self.group),
                    selection_text(topics)
                )));
            }
        };
        let partitions = topics.iter().flat_map(|(topic, indexes)| indexes.iter().map(move |index| (topic, *index)));
        let specs = partitions.map(|(topic, index)| Ok((topic_partition(topic, index)?, spec)));
        // The end for `read_committed` skips no record of an open transaction.
        let listed = client.list_offsets(&specs.collect::<Result<_, ClientError>>()?, Isolation::ReadCommitted).await?;
        let offsets = listed.into_iter().map(|(tp, one)| {
            let shown = self.shown.get(&tp).filter(|_| matches!(spec, OffsetSpec::Latest));
            (tp.topic.to_string(), tp.partition.0, shown.map_or(one.offset, |shown| one.offset.min(*shown)).0)
        });
        Ok(offsets.collect())
    }

    fn finish(&self, verb: &str, order: PauseOrder, status: PauseStatus, notes: &mut Notes) -> PauseChangeView {
        if self.dry_run {
            notes.push(DRY_RUN_NOTE.to_owned());
            return view(order, PauseStatus { holders: Vec::new(), ..status });
        }
        notes.push(format!("{verb} {}", self.subject(&order.topics)));
        let other = status.pause.as_ref().filter(|one| !order.topics.is_empty() && one.topics != order.topics);
        notes.extend(other.map(|pause| format!("now paused: {}", scope(pause))));
        view(order, status)
    }

    fn subject(&self, topics: &Topics) -> String {
        let part = if topics.is_empty() { String::new() } else { format!("{} of ", selection_text(topics)) };
        format!("{part}group {}", shell_word(&self.group))
    }
}

fn view(order: PauseOrder, status: PauseStatus) -> PauseChangeView {
    let stored = |(topic, partition, offset)| StoredOffsetView { topic, partition, offset };
    let stored_offsets = order.first_offsets.into_iter().map(stored).collect();
    PauseChangeView { group: order.group, pause: status.pause, stored_offsets, unreleased: status.holders }
}

impl PauseChangeView {
    /// `None` if all members have released their partitions.
    pub fn unreleased_text(&self, commands: &Commands) -> Option<String> {
        let describe = commands.line(&format!("group describe {}", last_argument(&self.group)));
        (!self.unreleased.is_empty()).then(|| {
            format!(
                "the pause is stored, but {} may still be reading; a member releases partitions when it polls, or is \
                 removed at its timeout; see {describe}",
                holders_text(&self.unreleased)
            )
        })
    }
}

impl FromStr for UnreadFrom {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<UnreadFrom, &'static str> {
        match text {
            "earliest" => Ok(UnreadFrom::Earliest),
            "latest" => Ok(UnreadFrom::Latest),
            _ => Err("expected earliest or latest"),
        }
    }
}

/// `None` if the cluster has no pauses.
pub async fn status(admin: &Admin, group: &str) -> Result<Option<PauseStatus>, Failure> {
    status_of(thalweg_calls::group_pause(admin, group).await)
}

/// By id, those of the groups that are known to be paused. The groups share their requests.
pub async fn paused_among(admin: &Admin, ids: &[String]) -> BTreeMap<String, PauseStatus> {
    let found = admin.inspect_groups::<typed::Pause>(ids, STATUS_TIMEOUT).await;
    let found = ids.iter().zip(found).filter_map(|(id, status)| Some((id.clone(), status.ok()??)));
    found.filter(|(_, status)| status.pause.is_some()).collect()
}

/// Whether a listing shows the type `consumer` for a classic group only because of its pause.
pub fn hides_classic_type(status: &PauseStatus) -> bool {
    status.pause.is_some() && status.is_classic && !status.wants_coordinator
}

pub(super) fn status_of(result: Result<Option<PauseStatus>, ClientError>) -> Result<Option<PauseStatus>, Failure> {
    match result {
        Err(ClientError::UnsupportedApi { .. } | ClientError::Broker { code: ErrorCode::InvalidRequest, .. }) => {
            Ok(None)
        }
        result => Ok(result?),
    }
}

/// Whether the member may still read one of these partitions.
pub(super) fn may_hold(holder: &Holder, topics: &Topics) -> bool {
    holder.topics.is_empty() || meet(&holder.topics, topics)
}

fn meet(a: &Topics, b: &Topics) -> bool {
    let mut both = a.iter().filter_map(|(topic, first)| Some((first, b.get(topic)?)));
    both.any(|(first, second)| first.is_empty() || second.is_empty() || !first.is_disjoint(second))
}

/// `paused by User:alice since 2026-01-31T12:00:00Z: orders:0`.
pub fn pause_text(pause: &Pause) -> String {
    let user = printable(&pause.user.replace('`', "'"));
    format!("paused by {user} since {}: {}", time::format(Timestamp(pause.paused_at_ms)), scope(pause))
}

fn scope(pause: &Pause) -> String {
    match pause.topics.is_empty() {
        true if pause.is_whole_group => "all partitions".to_owned(),
        true => "topics that you may not describe".to_owned(),
        false => selection_text(&pause.topics),
    }
}

pub fn holders_text(holders: &[Holder]) -> String {
    let one = |Holder { member, topics }: &Holder| {
        let held = if topics.is_empty() { String::new() } else { format!(" ({})", selection_text(topics)) };
        format!("{}{held}", named(member))
    };
    first_few(holders.iter().map(one), ", ", "member")
}

/// As the values of `--topic`: `orders:0,3 payments`.
pub fn selection_text(topics: &Topics) -> String {
    let one = |(topic, partitions): (&String, &BTreeSet<i32>)| match partitions.len() {
        0 => printable(topic),
        1..=PARTITIONS_SHOWN_MAX => format!("{}:{}", printable(topic), list(partitions)),
        count => format!("{count} partitions of {}", printable(topic)),
    };
    first_few(topics.iter().map(one), " ", "topic")
}

fn first_few(items: impl ExactSizeIterator<Item = String>, separator: &str, noun: &str) -> String {
    let more = (items.len() > SHOWN_MAX).then(|| format!("and {} more {noun}(s)", items.len() - SHOWN_MAX));
    Vec::from_iter(items.take(SHOWN_MAX).chain(more)).join(separator)
}

const ROUNDS_MAX: u32 = 5;
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const SHOWN_MAX: usize = 10;
const PARTITIONS_SHOWN_MAX: usize = 32;
