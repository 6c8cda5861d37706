//! `thalweg group describe`.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use serde_json::{Value, json};
use thalweg_client::admin::{Admin, GroupDescription, GroupDetails, GroupKind, GroupMember, MemberDetails};
use thalweg_client::consumer::{CommittedOffset, topic_partition};
use thalweg_client::{Client, ClientError};
use thalweg_model::TopicPartition;

use crate::admin::failure::Failure;
use crate::admin::group::lag::{self, Lag};
use crate::admin::group::progress::Progress;
use crate::admin::group::queues::{self, Queues};
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::{Output, Table, print_line, print_value};
use crate::common::format::{grouped, list};
use crate::common::time;

#[derive(Debug, Args)]
#[command(after_help = "LAG counts unread records. TIME-LAG is the age of the first unread record.")]
pub struct Describe {
    #[arg(required = true, value_name = "GROUP")]
    groups: Vec<String>,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

/// Everything that is shown of a group.
struct Described {
    group: GroupDescription,
    kind: GroupKind,
    group_epoch: Option<i32>,
    details: BTreeMap<String, MemberDetails>,
    queues: Queues,
    committed: BTreeMap<TopicPartition, CommittedOffset>,
    /// Partitions with a stored offset or a reader.
    lags: BTreeMap<TopicPartition, Lag>,
    /// Index into the members.
    readers: BTreeMap<TopicPartition, usize>,
    /// Records per second, as far as the coordinator has seen commits.
    read_rate: Option<f64>,
}

impl Describe {
    pub async fn run(self) -> Result<(), Failure> {
        let client = self.connection.open().await?;
        let mut values = Vec::new();
        for (i, group_id) in self.groups.iter().enumerate() {
            let described = Described::ask(&client, group_id).await?;
            if self.output.format.is_data() {
                values.push(described.json());
                continue;
            }
            if i > 0 {
                print_line("")?;
            }
            described.print(self.output.format.is_wide())?;
        }
        if self.output.format.is_data() { print_value(self.output.format, &values.into()) } else { Ok(()) }
    }
}

impl Described {
    async fn ask(client: &Client, group_id: &str) -> Result<Described, Failure> {
        let admin = client.admin();
        let GroupDetails { description: group, kind, group_epoch, members: details, .. } =
            admin.group_details(group_id).await?;
        let mut readers = BTreeMap::new();
        for (i, member) in group.members.iter().enumerate().filter(|_| kind != GroupKind::Share) {
            for (topic, partitions) in member.assignment.iter().flatten() {
                for partition in partitions {
                    readers.insert(topic_partition(topic, *partition)?, i);
                }
            }
        }
        let Progress { committed, lags, queues } =
            Progress::measure(client, group_id, kind, readers.keys().cloned().collect()).await?;
        let read_rate = if kind == GroupKind::Share { None } else { read_rate(&admin, group_id).await? };
        Ok(Described { group, kind, group_epoch, details, queues, committed, lags, readers, read_rate })
    }

    /// Records per second that come in over all partitions, of the last minute.
    fn write_rate(&self) -> f64 {
        let count: i64 = self.lags.values().map(|lag| lag.recent_count).sum();
        count as f64 * 1_000.0 / lag::RATE_WINDOW_MS as f64
    }

    /// `None` if nobody reads, or not fast enough.
    fn drain_ms(&self) -> Option<i64> {
        lag::drain_ms(self.total_lag(), self.read_rate.unwrap_or(0.0), self.write_rate())
    }

    fn drain_text(&self) -> String {
        match (self.drain_ms(), self.read_rate) {
            (Some(0), _) => "now".to_owned(),
            (Some(ms), Some(rate)) => {
                format!("in about {}, consuming {rate:.0}/s, producing {:.0}/s", time::span(ms), self.write_rate())
            }
            (_, Some(rate)) => format!("never, consuming {rate:.0}/s, producing {:.0}/s", self.write_rate()),
            (_, None) => "- (no recent commits)".to_owned(),
        }
    }

    fn total_lag(&self) -> i64 {
        self.lags.values().filter_map(|lag| lag.records).sum()
    }

    /// Of the partition that is furthest behind.
    fn time_lag_ms(&self) -> Option<i64> {
        self.lags.values().filter_map(|lag| lag.ms).max()
    }

    fn print(&self, is_wide: bool) -> Result<(), Failure> {
        let group = &self.group;
        let mut summary = Table::new(&["GROUP", &group.group_id]);
        summary.row(vec!["type".into(), self.kind.name().into()]);
        summary.row(vec!["state".into(), group.state.clone()]);
        summary.row(vec!["assignor".into(), list(Some(&group.protocol).filter(|name| !name.is_empty()))]);
        summary.row(vec!["coordinator".into(), format!("broker {}", group.coordinator)]);
        summary.row(vec!["members".into(), group.members.len().to_string()]);
        summary.row(vec!["total lag".into(), format!("{} record(s)", grouped(self.total_lag().unsigned_abs()))]);
        summary.row(vec!["time lag".into(), self.time_lag_ms().map_or("-".to_owned(), time::span)]);
        if self.kind != GroupKind::Share {
            summary.row(vec!["drained".into(), self.drain_text()]);
        } else if !self.queues.is_empty() {
            queues::add_totals(&mut summary, &self.queues);
        }
        summary.print()?;
        if !self.queues.is_empty() {
            print_line("")?;
            queues::print(&self.queues, &self.lags)?;
        } else if !self.lags.is_empty() {
            print_line("")?;
            self.print_partitions(is_wide)?;
        }
        if !group.members.is_empty() {
            print_line("")?;
            self.print_members(is_wide)?;
        }
        Ok(())
    }

    fn print_partitions(&self, is_wide: bool) -> Result<(), Failure> {
        let mut headings = vec!["TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "TIME-LAG", "CLIENT", "HOST"];
        let clients: BTreeSet<_> = self.group.members.iter().map(|one| (&one.client_id, &one.client_host)).collect();
        let shows_member = is_wide || clients.len() < self.group.members.len();
        headings.extend(shows_member.then_some("MEMBER"));
        headings.extend(is_wide.then_some("METADATA"));
        let mut table = Table::new(&headings);
        for (tp, lag) in &self.lags {
            let text = |value: Option<String>| value.unwrap_or_else(|| "-".to_owned());
            let reader = self.readers.get(tp).and_then(|i| self.group.members.get(*i));
            let committed = self.committed.get(tp);
            let mut row = vec![
                tp.topic.to_string(),
                tp.partition.to_string(),
                text(committed.map(|committed| committed.offset.to_string())),
                text(lag.end.map(|end| end.to_string())),
                text(lag.records.map(|records| records.to_string())),
                text(lag.ms.map(time::span)),
                text(reader.map(|member| member.client_id.clone())),
                text(reader.map(|member| member.client_host.clone())),
            ];
            if shows_member {
                row.push(text(reader.map(|member| member.member_id.clone())));
            }
            if is_wide {
                row.push(text(committed.map(|c| c.metadata.clone()).filter(|metadata| !metadata.is_empty())));
            }
            table.row(row);
        }
        table.print()
    }

    fn print_members(&self, is_wide: bool) -> Result<(), Failure> {
        let mut headings = vec!["MEMBER", "CLIENT", "HOST", "PARTITIONS"];
        if self.kind == GroupKind::Consumer {
            headings.extend(["TARGET", "EPOCH", "PROTOCOL"]);
        }
        if is_wide {
            headings.extend(["INSTANCE", "ASSIGNMENT", "SUBSCRIPTION"]);
        }
        let mut table = Table::new(&headings);
        for member in &self.group.members {
            let count: usize = member.assignment.iter().flatten().map(|(_, partitions)| partitions.len()).sum();
            let mut row =
                vec![member.member_id.clone(), member.client_id.clone(), member.client_host.clone(), count.to_string()];
            let details = self.details.get(&member.member_id);
            if let Some(details) = details {
                let target_count: usize = details.target_assignment.values().map(Vec::len).sum();
                row.extend([
                    target_count.to_string(),
                    details.member_epoch.to_string(),
                    self.protocol(member).to_owned(),
                ]);
            }
            if is_wide {
                let assigned = member.assignment.iter().flatten();
                let assigned = assigned.map(|(topic, partitions)| format!("{topic}:{}", list(partitions)));
                row.push(list(&member.group_instance_id));
                row.push(assigned.collect::<Vec<_>>().join(" "));
                let pattern = details.and_then(|details| details.pattern.as_ref());
                row.push(list(member.subscription.iter().flatten().chain(pattern)));
            }
            table.row(row);
        }
        table.print()
    }

    fn protocol(&self, member: &GroupMember) -> &'static str {
        let is_classic = self.details.get(&member.member_id).is_some_and(|details| details.is_classic);
        if is_classic { GroupKind::Classic } else { self.kind }.name()
    }

    fn json(&self) -> Value {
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
            json!({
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
            })
        };
        let group = json!({
            "group": self.group.group_id,
            "type": self.kind.name(),
            "group_epoch": self.group_epoch,
            "state": self.group.state,
            "protocol_type": self.group.protocol_type,
            "assignor": self.group.protocol,
            "coordinator": self.group.coordinator.0,
            "total_lag": self.total_lag(),
            "time_lag_ms": self.time_lag_ms(),
            "read_rate": self.read_rate,
            "write_rate": self.write_rate(),
            "drained_in_ms": self.drain_ms(),
            "partitions": self.lags.iter().map(partition).collect::<Vec<_>>(),
            "members": self.group.members.iter().map(member).collect::<Vec<_>>(),
        });
        queues::with_totals(group, &self.queues)
    }
}

/// Records per second that the group commits; `None` if it has not lately, or the cluster does not tell.
async fn read_rate(admin: &Admin, group_id: &str) -> Result<Option<f64>, Failure> {
    let report = match admin.explain_group(group_id).await {
        Err(ClientError::UnsupportedApi { .. }) => return Ok(None),
        report => report?,
    };
    let seen = report.progress.iter().filter(|one| one.over_ms > 0 && one.age_ms <= lag::RATE_WINDOW_MS);
    let rates: Vec<f64> = seen.map(|one| one.records as f64 * 1_000.0 / one.over_ms as f64).collect();
    Ok((!rates.is_empty()).then(|| rates.iter().sum()))
}
