//! `thalweg topic compact`.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use futures_util::future::join_all;
use serde_json::json;
use thalweg_admin::failure::Failure;
use thalweg_admin::selection::{Selection, existing};
use thalweg_client::admin::Admin;
use thalweg_client::{ClientError, Isolation};
use thalweg_common::format::bytes;
use thalweg_model::{ErrorCode, NodeId, Offset, PartitionIndex, TopicPartition};
use thalweg_wire::compaction::ReplicaCompaction;

use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, print_value};
use crate::shared::suggest;

#[derive(Debug, Args)]
#[command(after_help = "Closes the active segment of every replica, compacts the log whatever its dirty ratio, and\n\
                        waits for the result. min.compaction.lag.ms and delete.retention.ms still apply. The brokers\n\
                        continue if this command is interrupted.")]
pub struct Compact {
    /// Topics, or topic:partition,partition
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<Selection>,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

/// One replica to compact.
struct Target {
    tp: TopicPartition,
    node: NodeId,
    /// The high watermark when the command began.
    end: Offset,
    bytes_before: Option<u64>,
    status: Result<ReplicaCompaction, String>,
}

impl Compact {
    pub async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let mut groups = plan(&admin, &self.topics).await?;
        let (admin, live) = (&admin, admin.cluster().await?.brokers);
        let runs = groups.iter_mut().filter(|((_, node), _)| live.contains_key(node));
        let runs = runs.map(|((topic, node), targets)| async move {
            if let Err(error) = compact(admin, *node, topic, targets).await {
                let reason = explain(error);
                targets.iter_mut().for_each(|target| target.status = Err(reason.clone()));
            }
        });
        join_all(runs).await;
        let mut targets: Vec<Target> = groups.into_values().flatten().collect();
        targets.sort_by_key(|target| (target.tp.clone(), target.node));
        if targets.iter().any(|target| target.status.is_ok()) {
            self.show(&targets)?;
        }
        let problems: Vec<&str> = targets.iter().filter_map(Target::problem).collect();
        let Some(first) = problems.first() else { return Ok(()) };
        Err(Failure::failed(format!(
            "{} of {} replicas are not fully compacted: {first}",
            problems.len(),
            targets.len()
        )))
    }

    fn show(&self, targets: &[Target]) -> Result<(), Failure> {
        let mut table = Table::new(&["TOPIC", "PARTITION", "BROKER", "COMPACTED-TO", "BEFORE", "AFTER", "RESULT"]);
        let mut entries = Vec::new();
        for target in targets {
            let status = target.status.as_ref().ok();
            let (cleaned_offset, bytes_after) = status.map(|status| (status.cleaned_offset, status.size_bytes)).unzip();
            let tombstones = status.and_then(|status| status.tombstones.as_deref());
            entries.push(json!({
                "topic": target.tp.topic.as_str(),
                "partition": target.tp.partition.0,
                "broker": target.node.0,
                "cleaned_offset": cleaned_offset,
                "bytes_before": target.bytes_before,
                "bytes_after": bytes_after,
                "problem": target.problem(),
                "tombstones": tombstones,
            }));
            let result: Vec<&str> = [target.problem().unwrap_or("ok")].into_iter().chain(tombstones).collect();
            table.row(vec![
                target.tp.topic.to_string(),
                target.tp.partition.to_string(),
                target.node.to_string(),
                cleaned_offset.map_or("-".to_owned(), |offset| offset.to_string()),
                target.bytes_before.map_or("-".to_owned(), bytes),
                bytes_after.map_or("-".to_owned(), bytes),
                suggest::complete(&result.join("; ")),
            ]);
        }
        if self.output.format.is_data() { print_value(self.output.format, &entries.into()) } else { table.print() }
    }
}

impl Target {
    fn problem(&self) -> Option<&str> {
        match &self.status {
            Err(reason) => Some(reason),
            Ok(status) if status.error.is_none() && status.cleaned_offset >= self.end.0 => None,
            Ok(status) if status.error.is_none() && status.dirty_bytes == 0 => Some("the replica is not in sync"),
            Ok(status) => Some(&status.why),
        }
    }
}

/// The selected replicas, by topic and broker.
async fn plan(admin: &Admin, topics: &[Selection]) -> Result<BTreeMap<(String, NodeId), Vec<Target>>, Failure> {
    let mut selected: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    for tp in existing(admin, topics).await? {
        selected.entry(tp.topic.to_string()).or_default().push(tp.partition.0);
    }
    let mut groups: BTreeMap<_, Vec<Target>> = BTreeMap::new();
    for (name, indexes) in selected {
        let mut topic = admin.topic(&name).await?;
        topic.partitions.retain(|partition| indexes.contains(&partition.index));
        for (tp, log) in admin.topic_ends(&topic, Isolation::ReadUncommitted).await? {
            let partition = topic.partitions.iter().find(|partition| partition.index == tp.partition.0);
            for &node in partition.into_iter().flat_map(|partition| &partition.replicas) {
                let status = Err(format!("broker {node} is down"));
                let target = Target { tp: tp.clone(), node, end: log.end, bytes_before: None, status };
                groups.entry((name.clone(), node)).or_default().push(target);
            }
        }
    }
    Ok(groups)
}

async fn compact(admin: &Admin, node: NodeId, topic: &str, targets: &mut [Target]) -> Result<(), ClientError> {
    let before = admin.compaction_status(node, topic).await?;
    let ends: Vec<(PartitionIndex, Offset)> = targets.iter().map(|target| (target.tp.partition, target.end)).collect();
    admin.start_compaction(node, topic, &ends).await?;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let after = admin.compaction_status(node, topic).await?;
        for target in &mut *targets {
            let index = target.tp.partition.0;
            let find = |all: &[ReplicaCompaction]| all.iter().find(|status| status.partition == index).cloned();
            target.bytes_before = find(&before).map(|status| status.size_bytes);
            target.status = find(&after)
                .ok_or_else(|| format!("the replica on broker {node} is not in service; see `thalweg cluster health`"));
        }
        if !targets.iter().any(|target| target.status.as_ref().is_ok_and(|status| status.is_requested)) {
            return Ok(());
        }
    }
}

fn explain(error: ClientError) -> String {
    if error.code() == Some(ErrorCode::InvalidRequest) {
        "the broker's release does not compact; upgrade every node, then run: thalweg cluster upgrade finalize"
            .to_owned()
    } else if error.code() == Some(ErrorCode::PolicyViolation) {
        Failure::from(error).message().to_owned()
    } else {
        error.to_string()
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(50);
