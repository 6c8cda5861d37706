//! `thalweg topic why-kept`.

use std::collections::BTreeSet;

use clap::Args;
use futures_util::future::join_all;
use serde_json::json;
use thalweg_client::admin::Admin;
use thalweg_client::admin::report::{PartitionReport, SegmentReport, TopicReport};
use thalweg_model::{ErrorCode, NodeId, Timestamp};
use thalweg_wire::compaction::ReplicaCompaction;

use crate::admin::commands;
use crate::admin::failure::Failure;
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::{Output, Table, note, print_line, print_value};
use crate::common::format::bytes;
use crate::common::time;

#[derive(Debug, Args)]
#[command(after_help = "Retention deletes whole segments, oldest first. For a compacted topic, this also shows the\n\
                        cleaner's state on each replica.")]
pub struct WhyKept {
    topic: String,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl WhyKept {
    pub async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let report = admin.explain_topic(&self.topic).await?;
        let replicas = compaction(&admin, &self.topic).await?;
        if self.output.format.is_data() {
            let entries = report.partitions.iter().map(|partition| {
                let mut entry = json!(partition);
                let own = replicas.iter().filter(|replica| replica.partition == partition.partition);
                entry["compaction"] = own.map(|replica| json!(replica)).collect();
                entry
            });
            print_value(self.output.format, &entries.collect())?;
        } else {
            print(&report, self.output.format.is_wide())?;
            print_compaction(&replicas)?;
        }
        if report.left_out_count > 0 {
            note(&format!("{} more segment(s) are not shown", report.left_out_count));
        }
        Ok(())
    }
}

/// The compacted replicas on the brokers that respond.
async fn compaction(admin: &Admin, topic: &str) -> Result<Vec<ReplicaCompaction>, Failure> {
    let (live, info) = (admin.cluster().await?.brokers, admin.topic(topic).await?);
    let nodes: BTreeSet<NodeId> = info.partitions.iter().flat_map(|partition| &partition.replicas).copied().collect();
    let calls = nodes.iter().filter(|node| live.contains_key(node)).map(|node| admin.compaction_status(*node, topic));
    let mut replicas = Vec::new();
    for response in join_all(calls).await {
        match response {
            Ok(found) => replicas.extend(found),
            // An earlier release, which has no cleaner.
            Err(error) if error.code() == Some(ErrorCode::InvalidRequest) => {}
            Err(error) => note(&format!("a broker's cleaner is not shown: {error}")),
        }
    }
    replicas.sort_by_key(|replica| (replica.partition, replica.broker));
    Ok(replicas)
}

fn print_compaction(replicas: &[ReplicaCompaction]) -> Result<(), Failure> {
    if replicas.is_empty() {
        return Ok(());
    }
    let mut table = Table::new(&["PARTITION", "BROKER", "COMPACTED-TO", "UNCOMPACTED", "CLEANER-WAITS-FOR", "WHY"]);
    for replica in replicas {
        let why: Vec<&str> = [replica.why.as_str()].into_iter().chain(replica.tombstones.as_deref()).collect();
        table.row(vec![
            replica.partition.to_string(),
            replica.broker.to_string(),
            replica.cleaned_offset.to_string(),
            bytes(replica.dirty_bytes),
            replica.waits_for.clone(),
            commands::complete(&why.join("; ")),
        ]);
    }
    print_line("")?;
    table.print()
}

fn print(report: &TopicReport, is_wide: bool) -> Result<(), Failure> {
    let mut headings = vec!["PARTITION", "SEGMENT", "TO", "SIZE", "NEWEST", "HELD-BY", "UNTIL", "WHY"];
    if is_wide {
        headings.extend(["LOG-START", "HIGH-WATERMARK", "LOG-END"]);
    }
    let mut table = Table::new(&headings);
    for partition in &report.partitions {
        for segment in &partition.segments {
            table.row(row(partition, segment, is_wide));
        }
    }
    table.print()
}

fn row(partition: &PartitionReport, segment: &SegmentReport, is_wide: bool) -> Vec<String> {
    let when = |ms: Option<i64>| ms.map_or("-".to_owned(), |ms| time::format(Timestamp(ms)));
    let held_by = if segment.is_held { segment.rule.clone() } else { "nothing".to_owned() };
    let why = if segment.is_active { format!("{} (being written)", segment.why) } else { segment.why.clone() };
    let mut row = vec![
        partition.partition.to_string(),
        segment.base_offset.to_string(),
        segment.next_offset.to_string(),
        bytes(segment.size_bytes),
        when(segment.newest_ms),
        held_by,
        when(segment.until_ms),
        commands::complete(&why),
    ];
    if is_wide {
        row.extend(
            [partition.log_start_offset, partition.high_watermark, partition.log_end_offset].map(|n| n.to_string()),
        );
    }
    row
}
