//! Scripts for commits through a log directory's journal, on a simulated disk that then loses power.

use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use thalweg_model::{LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp, TopicId, TopicName, TopicPartition};
use thalweg_storage::{AppendOrigin, DirIdentity, FlushTicket, LogConfig, LogDir, LogDirConfig, PartitionLog};
use thalweg_wire::compression::Compression;
use thalweg_wire::records::RecordBatchBuilder;
use thalweg_world::disk::{SimDisk, Survival};

pub(crate) fn flushed_record_survives_a_power_cut() {
    run(|log| {
        append(log, b"acknowledged")?;
        let ticket = journal_ticket(log);
        commit(log, ticket)
    });
}

/// The commit covers the truncated record, and not the one that has taken its offset.
pub(crate) fn commit_from_before_a_truncation_flushes_nothing() {
    run(|log| {
        let offset = log.log_end_offset();
        append(log, b"old")?;
        let ticket = journal_ticket(log);

        log.truncate_to(offset)?;
        append(log, b"new")?;
        commit(log, ticket)
    });
}

/// The journal still has an entry for the position of the truncated record.
pub(crate) fn replay_does_not_restore_a_truncated_record() {
    run(|log| {
        let offset = log.log_end_offset();
        append(log, b"old")?;
        let ticket = journal_ticket(log);
        commit(log, ticket)?;

        log.truncate_to(offset)?;
        append(log, b"new")?;
        Ok(log.sync().map(drop)?)
    });
}

/// Runs a history on a log that uses the journal. All that the log then reports as flushed must survive a power cut unchanged.
fn run(history: fn(&mut PartitionLog) -> Result<()>) {
    let flushed_and_recovered = || -> Result<_> {
        let disk = SimDisk::new();
        let tp = TopicPartition::new(TopicName::new("t")?, PartitionIndex(0));
        let dir = open(disk.clone())?;
        let mut log = dir.create_partition(&tp, TOPIC_ID, LogConfig::default())?;
        dir.start_journal(1, 1 << 20)?;
        // The first small flush creates the marker.
        append(&mut log, b"first")?;
        let ticket = log.flush_ticket().expect("a record is not flushed");
        commit(&mut log, ticket)?;

        history(&mut log)?;

        let restarted = open(disk.crash(&mut |_| Survival::Lost))?;
        let recovered = restarted.open_partition(&tp, TOPIC_ID, LogConfig::default())?;
        let read = |from: &PartitionLog| -> Result<_> {
            Ok(from.view().read(Offset::ZERO, log.flushed_offset(), 1 << 16, true)?.read()?)
        };
        Ok((read(&log)?, read(&recovered)?))
    };

    let (flushed, recovered) = flushed_and_recovered().expect("the disk has no other fault than the power cut");
    assert!(flushed == recovered, "a flushed record is lost or changed");
}

fn open(disk: SimDisk) -> Result<LogDir> {
    let identity = DirIdentity { cluster_id: "sim".into(), node_id: NodeId(1), new_directory_id: TopicId([1; 16]) };
    Ok(LogDir::open(Arc::new(disk), Path::new("/data"), &identity, LogDirConfig::default())?)
}

fn append(log: &mut PartitionLog, value: &[u8]) -> Result<()> {
    let mut builder = RecordBatchBuilder::new(Compression::None);
    builder.append(Timestamp(1), None, Some(value), &[]);
    let batch = builder.at(log.log_end_offset(), LeaderEpoch(0)).build().expect("it has a record");
    log.append(&batch, Timestamp(1), LeaderEpoch::NONE, AppendOrigin::Replica)?;
    Ok(())
}

fn journal_ticket(log: &mut PartitionLog) -> FlushTicket {
    log.flush_ticket().filter(|ticket| ticket.journal_bytes().is_some()).expect("a small flush uses the journal")
}

fn commit(log: &mut PartitionLog, mut ticket: FlushTicket) -> Result<()> {
    FlushTicket::write_to_journal([&mut ticket], false);
    log.flushed(ticket.sync())?;
    Ok(())
}

const TOPIC_ID: TopicId = TopicId([2; 16]);
