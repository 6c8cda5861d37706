//! A group's members, offsets and lag.

use std::collections::BTreeMap;

use serde::Serialize;
use thalweg_client::Client;
use thalweg_client::admin::{
    GroupDescription, GroupDetails, GroupKind, GroupMember, MemberDetails, StreamsDetails, StreamsMember,
};
use thalweg_client::consumer::CommittedOffset;
use thalweg_inspect::pause::{Holder, Pause, PauseStatus};
use thalweg_model::TopicPartition;
use thalweg_model::group::Condition;

use super::diagnosis::DiagnosisView;
use super::lag::{self, Commits, Lag};
use super::progress::Progress;
use super::queues::{CountsView, QueueView, Queues};
use super::stored::Stored;
use crate::commands::Commands;
use crate::failure::Failure;
use crate::gaps::Gaps;

pub struct GroupStatus {
    pub group: GroupDescription,
    pub kind: GroupKind,
    pub type_name: &'static str,
    pub streams: Option<StreamsDetails>,
    pub group_epoch: Option<i32>,
    pub details: BTreeMap<String, MemberDetails>,
    pub queues: Queues,
    pub committed: BTreeMap<TopicPartition, CommittedOffset>,
    /// Partitions with a position or a reader, and the others of the topics that the group subscribes to.
    pub lags: BTreeMap<TopicPartition, Lag>,
    /// Index into the members.
    pub readers: BTreeMap<TopicPartition, usize>,
    /// `None` for a share group that is neither paused nor dormant, and if the cluster has no diagnoses.
    pub diagnosis: Option<DiagnosisView>,
    /// `None` if the cluster has no pauses.
    pub pause_status: Option<PauseStatus>,
    /// Bytes per second, by member id. `None` if the cluster does not report them.
    loads: Option<BTreeMap<String, u64>>,
    /// `None` if the coordinator has seen too few lately.
    commits: Option<Commits>,
}

impl GroupStatus {
    pub async fn fetch(
        client: &Client,
        group_id: &str,
        commands: &Commands,
        gaps: &mut Gaps,
    ) -> Result<GroupStatus, Failure> {
        GroupStatus::fetch_each(client, &[group_id.to_owned()], commands, gaps).await?.remove(0)
    }

    /// A result for each id, in their order. The groups share their requests.
    pub async fn fetch_each(
        client: &Client,
        ids: &[String],
        commands: &Commands,
        gaps: &mut Gaps,
    ) -> Result<Vec<Result<GroupStatus, Failure>>, Failure> {
        let mut all = Stored::read_each(&client.admin(), ids).await;
        let mut logs = Vec::new();
        for stored in all.iter_mut().flatten() {
            let partitions = stored.partitions()?;
            logs.push((&mut stored.progress, partitions));
        }
        if !logs.is_empty() {
            Progress::read_logs(client, logs, gaps).await?;
        }
        Ok(all.into_iter().map(|stored| Ok(GroupStatus::of(stored?, commands))).collect())
    }

    fn of(stored: Stored, commands: &Commands) -> GroupStatus {
        let Stored { described, pause_status, readers, diagnoses: found, progress, commits } = stored;
        let type_name = described.type_name();
        let GroupDetails { description: mut group, kind, group_epoch, members: details, streams, .. } = described;
        if let Some(assignor) = pause_status.as_ref().and_then(|status| status.assignor.clone()) {
            group.protocol = assignor;
        }
        let diagnosis = found.iter().flat_map(|found| &found.groups).find(|one| one.group == group.group_id);
        let Progress { committed, mut lags, queues } = progress;
        // Without a position, only a member that will commit has something to catch up with.
        let never_commits = diagnosis.is_some_and(|one| one.condition == Condition::NeverCommits.name());
        for (tp, lag) in lags.iter_mut().filter(|_| kind != GroupKind::Share) {
            if !committed.contains_key(tp) && (never_commits || !readers.contains_key(tp)) {
                *lag = Lag { records: None, ms: None, is_from_log_start: false, ..*lag };
            }
        }
        let has_loads = kind != GroupKind::Share && diagnosis.is_some_and(|one| one.member_count.is_some());
        let diagnosis = diagnosis.map(|one| DiagnosisView::of(one, commands));
        let loads = found.map(|found| found.loads).filter(|_| has_loads);
        GroupStatus {
            group,
            kind,
            type_name,
            streams,
            group_epoch,
            details,
            queues,
            committed,
            lags,
            readers,
            diagnosis,
            pause_status,
            loads,
            commits,
        }
    }

    pub fn pause(&self) -> Option<&Pause> {
        self.pause_status.as_ref()?.pause.as_ref()
    }

    pub fn is_paused(&self, tp: &TopicPartition) -> bool {
        self.pause().is_some_and(|pause| pause.covers(tp.topic.as_str(), tp.partition.0))
    }

    /// Whether the next member continues at a stored offset, and not where its `auto.offset.reset` says.
    pub fn has_position(&self, tp: &TopicPartition) -> bool {
        self.committed.get(tp).is_some_and(|committed| committed.offset.0 >= 0)
    }

    /// `client` or `coordinator`, and for a classic group why.
    pub fn assigned_by(&self) -> (&'static str, Option<String>) {
        let Some(status) = self.pause_status.as_ref().filter(|status| status.is_classic) else {
            return (if self.kind == GroupKind::Classic { "client" } else { "coordinator" }, None);
        };
        let PauseStatus { is_assigned_by_coordinator, wants_coordinator, pause, obstacle, .. } = status;
        let reason = match (is_assigned_by_coordinator, wants_coordinator) {
            (false, _) if !obstacle.is_empty() => obstacle,
            (true, true) => "classic.assignment is coordinator",
            (true, false) if pause.is_some() => "the group is paused",
            (true, false) => "the change back to the client is under way",
            (false, false) if pause.is_none() => "classic.assignment is client",
            (false, _) => "the change to the coordinator is under way",
        };
        (if *is_assigned_by_coordinator { "coordinator" } else { "client" }, Some(reason.to_owned()))
    }

    /// Records per second that come in over all partitions, of the last minute.
    pub fn write_rate(&self) -> f64 {
        let count: i64 = self.lags.values().map(|lag| lag.recent_count).sum();
        count as f64 * 1_000.0 / lag::RATE_WINDOW_MS as f64
    }

    /// Records per second, as far as the coordinator has seen commits.
    pub fn read_rate(&self) -> Option<f64> {
        self.commits.map(|commits| commits.records_per_s)
    }

    pub fn is_keeping_up(&self) -> bool {
        let is_running = self.commits.is_some() || !self.group.members.is_empty();
        is_running
            && !self.is_incomplete()
            && self.diagnosis.as_ref().is_none_or(DiagnosisView::allows_keeping_up)
            && lag::is_keeping_up(self.lags.values(), self.commits)
    }

    /// `None` if the group is not reading or is too slow to catch up, or if the lag is incomplete.
    pub fn drain_ms(&self) -> Option<i64> {
        let read_rate = self.read_rate().filter(|_| !self.is_stalled());
        lag::drain_ms(self.total_lag(), read_rate.unwrap_or(0.0), self.write_rate()).filter(|_| !self.is_incomplete())
    }

    /// Whether the totals lack a partition for which no leader has answered.
    pub fn is_incomplete(&self) -> bool {
        self.lags.values().any(|lag| lag.is_unavailable)
    }

    /// Whether the diagnosis overrules the read rate, which also counts earlier commits and other partitions.
    pub fn is_stalled(&self) -> bool {
        self.diagnosis.as_ref().is_some_and(DiagnosisView::prevents_draining)
    }

    pub fn total_lag(&self) -> i64 {
        self.lags.values().filter_map(|lag| lag.records).sum()
    }

    /// Whether [`GroupStatus::total_lag`] counts some partitions from the log's start.
    pub fn lacks_offsets(&self) -> bool {
        self.lags.values().any(Lag::lacks_offset)
    }

    /// Records that were deleted unread. Only the coordinator knows those that the group has passed since.
    pub fn deleted_count(&self) -> i64 {
        let ahead: i64 = self.lags.values().map(|lag| lag.deleted_count).sum();
        self.diagnosis.as_ref().map_or(ahead, |diagnosis| diagnosis.deleted_unread.max(ahead))
    }

    /// Of the partition that is furthest behind.
    pub fn time_lag_ms(&self) -> Option<i64> {
        self.lags.values().filter_map(|lag| lag.ms).max()
    }

    pub fn protocol(&self, member: &GroupMember) -> &'static str {
        let is_classic = self.details.get(&member.member_id).is_some_and(|details| details.is_classic);
        if is_classic { GroupKind::Classic.name() } else { self.type_name }
    }

    /// The bytes per second that are written to the member's partitions. `None` in a share group.
    pub fn load(&self, member: &GroupMember) -> Option<u64> {
        Some(self.loads.as_ref()?.get(&member.member_id).copied().unwrap_or(0))
    }

    /// `None` unless it is a streams group.
    pub fn stream_thread(&self, member: &GroupMember) -> Option<&StreamsMember> {
        self.streams.as_ref()?.members.get(&member.member_id)
    }

    pub fn view(&self) -> GroupView<'_> {
        let (assigned_by, assigned_by_reason) = self.assigned_by();
        GroupView {
            assigned_by,
            assigned_by_reason,
            pause: self.pause(),
            unreleased: self.pause_status.as_ref().map_or(&[], |status| &status.holders),
            group: &self.group.group_id,
            kind: self.type_name,
            group_epoch: self.group_epoch,
            state: &self.group.state,
            protocol_type: &self.group.protocol_type,
            assignor: &self.group.protocol,
            coordinator: self.group.coordinator.0,
            diagnosis: self.diagnosis.as_ref(),
            total_lag: self.total_lag(),
            lag_incomplete: self.is_incomplete(),
            lag_from_log_start: self.lacks_offsets(),
            deleted_unread: self.deleted_count(),
            time_lag_ms: self.time_lag_ms(),
            read_rate: self.read_rate(),
            write_rate: self.write_rate(),
            keeping_up: self.is_keeping_up(),
            drained_in_ms: self.drain_ms(),
            partitions: self.lags.iter().map(|(tp, lag)| self.partition_view(tp, lag)).collect(),
            members: self.group.members.iter().map(|member| self.member_view(member)).collect(),
            problem: self.streams.as_ref().map(|streams| streams.problem.as_deref()),
            totals: (!self.queues.is_empty()).then(|| CountsView::total(&self.queues)),
        }
    }

    fn partition_view<'a>(&'a self, tp: &'a TopicPartition, lag: &Lag) -> PartitionView<'a> {
        let committed = self.committed.get(tp);
        PartitionView {
            topic: tp.topic.as_str(),
            partition: tp.partition.0,
            has_position: self.has_position(tp),
            committed_offset: committed.map(|committed| committed.offset.0),
            metadata: committed.map(|committed| committed.metadata.as_str()),
            log_end_offset: lag.end.map(|end| end.0),
            lag: lag.records,
            unavailable: lag.is_unavailable,
            lag_from_log_start: lag.lacks_offset(),
            deleted_unread: lag.deleted_count,
            time_lag_ms: lag.ms,
            member: self.readers.get(tp).and_then(|i| self.group.members.get(*i)).map(|m| m.member_id.as_str()),
            paused: self.is_paused(tp),
            queue: self.queues.get(tp).map(QueueView::of),
        }
    }

    fn member_view<'a>(&'a self, member: &'a GroupMember) -> MemberView<'a> {
        let details = self.details.get(&member.member_id);
        MemberView {
            member: &member.member_id,
            instance: member.group_instance_id.as_deref(),
            client: &member.client_id,
            host: &member.client_host,
            subscription: member.subscription.as_deref(),
            assignment: member.assignment.as_ref(),
            load_bytes_per_second: self.load(member),
            protocol: self.protocol(member),
            member_epoch: details.map(|details| details.member_epoch),
            target_assignment: details.map(|details| &details.target_assignment),
            pattern: details.and_then(|details| details.pattern.as_deref()),
            rack: details.and_then(|details| details.rack.as_deref()),
            thread: self.stream_thread(member).map(|thread| StreamThreadView {
                process: &thread.process_id,
                endpoint: thread.endpoint.as_deref(),
                active_tasks: &thread.active_tasks,
                standby_tasks: &thread.standby_tasks,
            }),
        }
    }
}

#[derive(Serialize)]
pub struct GroupView<'a> {
    pub group: &'a str,
    #[serde(rename = "type")]
    pub kind: &'static str,
    pub group_epoch: Option<i32>,
    pub state: &'a str,
    pub protocol_type: &'a str,
    pub assignor: &'a str,
    pub assigned_by: &'static str,
    pub assigned_by_reason: Option<String>,
    pub pause: Option<&'a Pause>,
    pub unreleased: &'a [Holder],
    pub coordinator: i32,
    pub diagnosis: Option<&'a DiagnosisView>,
    pub total_lag: i64,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lag_incomplete: bool,
    pub lag_from_log_start: bool,
    pub deleted_unread: i64,
    pub time_lag_ms: Option<i64>,
    pub read_rate: Option<f64>,
    pub write_rate: f64,
    pub keeping_up: bool,
    pub drained_in_ms: Option<i64>,
    pub partitions: Vec<PartitionView<'a>>,
    pub members: Vec<MemberView<'a>>,
    /// Only a streams group has this key; it is `null` while there is no problem.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<Option<&'a str>>,
    #[serde(flatten)]
    pub totals: Option<CountsView>,
}

#[derive(Serialize)]
pub struct PartitionView<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub has_position: bool,
    /// Before the first commit, the start.
    pub committed_offset: Option<i64>,
    pub metadata: Option<&'a str>,
    pub log_end_offset: Option<i64>,
    pub lag: Option<i64>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unavailable: bool,
    pub lag_from_log_start: bool,
    pub deleted_unread: i64,
    pub time_lag_ms: Option<i64>,
    pub member: Option<&'a str>,
    pub paused: bool,
    #[serde(flatten)]
    pub queue: Option<QueueView<'a>>,
}

#[derive(Serialize)]
pub struct MemberView<'a> {
    pub member: &'a str,
    pub instance: Option<&'a str>,
    pub client: &'a str,
    pub host: &'a str,
    pub subscription: Option<&'a [String]>,
    pub assignment: Option<&'a BTreeMap<String, Vec<i32>>>,
    pub load_bytes_per_second: Option<u64>,
    pub protocol: &'static str,
    pub member_epoch: Option<i32>,
    pub target_assignment: Option<&'a BTreeMap<String, Vec<i32>>>,
    pub pattern: Option<&'a str>,
    pub rack: Option<&'a str>,
    #[serde(flatten)]
    pub thread: Option<StreamThreadView<'a>>,
}

#[derive(Serialize)]
pub struct StreamThreadView<'a> {
    pub process: &'a str,
    pub endpoint: Option<&'a str>,
    pub active_tasks: &'a [String],
    pub standby_tasks: &'a [String],
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use thalweg_client::admin::QueueReport;
    use thalweg_client::consumer::topic_partition;
    use thalweg_model::NodeId;

    use super::*;

    #[test]
    fn the_keys_of_share_groups_are_absent_in_others_and_null_where_unknown() {
        let tp = topic_partition("t", 0).unwrap();
        let mut status = GroupStatus {
            group: GroupDescription {
                group_id: "g".into(),
                state: "Empty".into(),
                protocol_type: String::new(),
                protocol: String::new(),
                coordinator: NodeId(1),
                members: Vec::new(),
            },
            kind: GroupKind::Classic,
            type_name: "classic",
            streams: None,
            group_epoch: None,
            details: BTreeMap::new(),
            queues: Queues::new(),
            committed: BTreeMap::new(),
            lags: [(tp.clone(), Lag::default())].into(),
            readers: BTreeMap::new(),
            diagnosis: None,
            pause_status: None,
            loads: None,
            commits: None,
        };
        let plain = json!(status.view());
        status.queues.insert(tp, QueueReport::default());
        let extended = json!(status.view());
        for (key, expected) in
            [("/waiting", json!(0)), ("/partitions/0/waiting", Value::Null), ("/partitions/0/error", Value::Null)]
        {
            assert_eq!((plain.pointer(key), extended.pointer(key)), (None, Some(&expected)), "{key}");
        }
    }
}
