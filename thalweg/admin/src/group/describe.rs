//! A group's members, offsets and lag.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use thalweg_client::admin::{
    Admin, GroupDescription, GroupDetails, GroupKind, GroupMember, MemberDetails, StreamsDetails, StreamsMember,
};
use thalweg_client::consumer::{CommittedOffset, topic_partition};
use thalweg_client::{Client, ClientError};
use thalweg_model::TopicPartition;

use super::lag::{self, Commits, Lag, Leaderless};
use super::progress::Progress;
use super::queues::{self, Queues};
use crate::failure::Failure;

pub struct GroupStatus {
    pub group: GroupDescription,
    pub kind: GroupKind,
    pub type_name: &'static str,
    pub streams: Option<StreamsDetails>,
    pub group_epoch: Option<i32>,
    pub details: BTreeMap<String, MemberDetails>,
    pub queues: Queues,
    pub committed: BTreeMap<TopicPartition, CommittedOffset>,
    /// Partitions with a stored offset or a reader.
    pub lags: BTreeMap<TopicPartition, Lag>,
    /// Index into the members.
    pub readers: BTreeMap<TopicPartition, usize>,
    /// `None` if the coordinator has seen too few lately.
    commits: Option<Commits>,
}

impl GroupStatus {
    pub async fn fetch(client: &Client, group_id: &str, leaderless: Leaderless<'_>) -> Result<GroupStatus, Failure> {
        let admin = client.admin();
        let described = admin.group_details(group_id).await?;
        let type_name = described.type_name();
        let GroupDetails { description: group, kind, group_epoch, members: details, streams, .. } = described;
        let mut readers = BTreeMap::new();
        for (i, member) in group.members.iter().enumerate().filter(|_| kind != GroupKind::Share) {
            for (topic, partitions) in member.assignment.iter().flatten() {
                for partition in partitions {
                    readers.insert(topic_partition(topic, *partition)?, i);
                }
            }
        }
        let Progress { committed, lags, queues } =
            Progress::measure(client, group_id, kind, readers.keys().cloned().collect(), leaderless).await?;
        let commits = if kind == GroupKind::Share { None } else { commits(&admin, group_id).await? };
        Ok(GroupStatus {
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
            commits,
        })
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
        is_running && lag::is_keeping_up(self.lags.values(), self.commits)
    }

    /// `None` if nobody reads, or not fast enough.
    pub fn drain_ms(&self) -> Option<i64> {
        lag::drain_ms(self.total_lag(), self.read_rate().unwrap_or(0.0), self.write_rate())
    }

    pub fn total_lag(&self) -> i64 {
        self.lags.values().filter_map(|lag| lag.records).sum()
    }

    /// Of the partition that is furthest behind.
    pub fn time_lag_ms(&self) -> Option<i64> {
        self.lags.values().filter_map(|lag| lag.ms).max()
    }

    pub fn protocol(&self, member: &GroupMember) -> &'static str {
        let is_classic = self.details.get(&member.member_id).is_some_and(|details| details.is_classic);
        if is_classic { GroupKind::Classic.name() } else { self.type_name }
    }

    /// `None` unless it is a streams group.
    pub fn stream_thread(&self, member: &GroupMember) -> Option<&StreamsMember> {
        self.streams.as_ref()?.members.get(&member.member_id)
    }

    pub fn to_json(&self) -> Value {
        let partition = |(tp, lag): (&TopicPartition, &Lag)| {
            let committed = self.committed.get(tp);
            let partition = json!({
                "topic": tp.topic.as_str(),
                "partition": tp.partition.0,
                "committed_offset": committed.map(|committed| committed.offset.0),
                "metadata": committed.map(|committed| committed.metadata.as_str()),
                "log_end_offset": lag.end.map(|end| end.0),
                "lag": lag.records,
                "time_lag_ms": lag.ms,
                "member": self.readers.get(tp).and_then(|i| self.group.members.get(*i)).map(|m| m.member_id.as_str()),
            });
            queues::with_counts(partition, self.queues.get(tp))
        };
        let member = |member: &GroupMember| {
            let details = self.details.get(&member.member_id);
            let mut value = json!({
                "member": member.member_id,
                "instance": member.group_instance_id,
                "client": member.client_id,
                "host": member.client_host,
                "subscription": member.subscription,
                "assignment": member.assignment,
                "protocol": self.protocol(member),
                "member_epoch": details.map(|details| details.member_epoch),
                "target_assignment": details.map(|details| &details.target_assignment),
                "pattern": details.map(|details| &details.pattern),
                "rack": details.map(|details| &details.rack),
            });
            if let Some(thread) = self.stream_thread(member) {
                value["process"] = json!(thread.process_id);
                value["endpoint"] = json!(thread.endpoint);
                value["active_tasks"] = json!(thread.active_tasks);
                value["standby_tasks"] = json!(thread.standby_tasks);
            }
            value
        };
        let mut group = json!({
            "group": self.group.group_id,
            "type": self.type_name,
            "group_epoch": self.group_epoch,
            "state": self.group.state,
            "protocol_type": self.group.protocol_type,
            "assignor": self.group.protocol,
            "coordinator": self.group.coordinator.0,
            "total_lag": self.total_lag(),
            "time_lag_ms": self.time_lag_ms(),
            "read_rate": self.read_rate(),
            "write_rate": self.write_rate(),
            "keeping_up": self.is_keeping_up(),
            "drained_in_ms": self.drain_ms(),
            "partitions": self.lags.iter().map(partition).collect::<Vec<_>>(),
            "members": self.group.members.iter().map(member).collect::<Vec<_>>(),
        });
        if let Some(streams) = &self.streams {
            group["problem"] = json!(streams.problem);
        }
        queues::with_totals(group, &self.queues)
    }
}

/// `None` if the group has not committed lately, or the cluster does not tell.
async fn commits(admin: &Admin, group_id: &str) -> Result<Option<Commits>, Failure> {
    let report = match admin.explain_group(group_id).await {
        Err(ClientError::UnsupportedApi { .. }) => return Ok(None),
        report => report?,
    };
    let seen = report.progress.iter().filter(|one| one.over_ms > 0 && one.age_ms <= lag::RATE_WINDOW_MS);
    let records_per_s = seen.clone().map(|one| one.records as f64 * 1_000.0 / one.over_ms as f64).sum();
    Ok(seen.map(|one| one.age_ms).min().map(|age_ms| Commits { records_per_s, age_ms }))
}
