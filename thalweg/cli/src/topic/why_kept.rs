//! `thalweg topic why-kept`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::topic::retention::Retention;
use thalweg_client::admin::report::{PartitionReport, SegmentReport, TopicReport};
use thalweg_common::format::bytes;
use thalweg_common::time;
use thalweg_inspect::compaction::ReplicaCompaction;
use thalweg_inspect::holds::GroupHold;
use thalweg_model::Timestamp;

use super::tiers::print_tiers;
use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, note, print_line, print_reports, with_notes};
use crate::shared::suggest;

#[derive(Debug, Args)]
#[command(after_help = "Retention deletes whole segments, oldest first. For a compacted topic, this also shows the\n\
                        cleaner's state on each replica. For a tiered topic, it shows the segments on the leaders' disks and\n\
                        what the bucket holds.")]
pub(crate) struct WhyKept {
    topic: String,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl WhyKept {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let retention = with_notes(async |notes| Retention::fetch(&admin, &self.topic, notes).await).await?;
        if self.output.format.is_data() {
            print_reports(self.output.format, retention.views())?;
        } else {
            print(&retention.report, self.output.format.is_wide())?;
            print_holds(&retention.holds)?;
            print_compaction(&retention.replicas)?;
            print_tiers(&retention.tiers)?;
        }
        retention.left_out().iter().for_each(|line| note(line));
        Ok(())
    }
}

fn print_holds(holds: &[GroupHold]) -> Result<(), Failure> {
    if holds.is_empty() {
        return Ok(());
    }
    let mut table = Table::new(&["GROUP", "PARTITION", "OFFSET", "UNREAD", "SIZE", "HOLDS-SINCE", "LOST"]);
    for hold in holds {
        let missing = if hold.is_known { "none" } else { "unknown" };
        let cause = hold.lost_to.as_ref().map(|cause| format!(" to {cause}")).unwrap_or_default();
        table.row(vec![
            hold.group.clone(),
            hold.partition.to_string(),
            hold.offset.map_or(missing.to_owned(), |offset| offset.to_string()),
            hold.unread_count.to_string(),
            bytes(hold.unread_bytes),
            hold.held_since_ms.map_or("-".to_owned(), |ms| time::format(Timestamp(ms))),
            format!("{}{cause}", hold.lost_count),
        ]);
    }
    print_line("")?;
    table.print()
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
            suggest::complete(&why.join("; ")),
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
        suggest::complete(&why),
    ];
    if is_wide {
        row.extend(
            [partition.log_start_offset, partition.high_watermark, partition.log_end_offset].map(|n| n.to_string()),
        );
    }
    row
}
