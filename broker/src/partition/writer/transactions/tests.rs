//! Races between verifications, batches and markers.

use std::sync::Arc;

use futures_util::FutureExt;
use thalweg_model::{MonoTime, NodeId, Offset, PartitionEpoch, ProducerEpoch, Timestamp};
use thalweg_storage::{LogConfig, LogDir, LogDirConfig};
use thalweg_wire::compression::Compression;
use thalweg_world::disk::SimDisk;

use super::*;
use crate::machine::image::PartitionImage;
use crate::machine::transactions::gate::MarkerStamp;
use crate::partition::ack::Acks;
use crate::partition::writer::{RequiredAcks, testing};
use crate::transport::request_budget::BudgetShare;

const NOW: Moment = Moment { mono: MonoTime(1), wall: Timestamp(1), may_lead: true };
const EPOCH: ProducerEpoch = ProducerEpoch(0);

fn leader(replicas: &[NodeId]) -> (LogDir, PartitionWriter) {
    let (dir, mut writer) = testing::writer();
    let registration = PartitionImage {
        replicas: replicas.to_vec(),
        isr: replicas.to_vec(),
        leader: Some(NodeId(2)),
        leader_epoch: LeaderEpoch(1),
        partition_epoch: PartitionEpoch(0),
        elr: vec![],
        lost: vec![],
        adding: vec![],
        removing: vec![],
        recovering: false,
        has_successor: false,
    };
    writer.registered(&registration, None);
    (dir, writer)
}

/// Enqueues a batch of producer 1 that the coordinator has verified for transaction `number`.
fn batch(writer: &mut PartitionWriter, base_sequence: i32, number: i32) -> Arc<Acks> {
    let verified = TxnBatch {
        transactional_id: "id".into(),
        producer_id: ProducerId(1),
        epoch: EPOCH,
        base_sequence,
        produce_version: 9,
        verified_number: Some(number),
    };
    writer.start_verification(&verified);
    let mut builder =
        RecordBatchBuilder::new(Compression::None).producer(ProducerId(1), EPOCH, base_sequence).transactional();
    builder.append(Timestamp(1), None, Some(b"v"), &[]);
    let (acks, mut one) = Acks::new(1);
    let mut ack = one.next().unwrap();
    ack.transactional = Some(Box::new(TxnWrite::Batch(verified)));
    let (partition, memory) = (Arc::clone(writer.partition()), Arc::new(BudgetShare::empty()));
    writer.enqueue(Append {
        partition,
        batch: builder.build().unwrap(),
        record_count: 1,
        required: RequiredAcks::All,
        ack,
        memory,
    });
    acks
}

fn marker(writer: &mut PartitionWriter, id: i64, number: i32) -> impl Future<Output = AppendOutcome> + use<> {
    let marker = TxnMarker {
        producer_id: ProducerId(id),
        stamp: MarkerStamp { epoch: EPOCH, number },
        commit: true,
        resolves: None,
    };
    let (append, outcome) = marker.append_to(Arc::clone(writer.partition()));
    writer.enqueue(append);
    outcome
}

fn code(acks: Arc<Acks>) -> ErrorCode {
    acks.take(ErrorCode::RequestTimedOut)[0].error
}

#[test]
fn appends_of_one_write_see_the_markers_before_them() {
    let (_dir, writer) = &mut leader(&[NodeId(2)]);
    let first = batch(writer, 0, 1);
    drop(marker(writer, 1, 1));
    let (late, next) = (batch(writer, 1, 1), batch(writer, 1, 2));
    let repeated = marker(writer, 1, 1);
    writer.write(NOW);
    assert_eq!([first, late, next].map(code), [ErrorCode::None, ErrorCode::InvalidTxnState, ErrorCode::None]);
    assert_eq!(repeated.now_or_never().unwrap().error, ErrorCode::None);
    let visible = writer.partition().visible();
    assert_eq!((visible.last_stable_offset, visible.high_watermark), (Offset(2), Offset(3)));
}

#[test]
fn a_repeated_marker_waits_for_the_followers_too() {
    let (_dir, writer) = &mut leader(&[NodeId(2), NodeId(3)]);
    let outcomes = [marker(writer, 1, 1), marker(writer, 1, 1)];
    writer.write(NOW);
    assert_eq!((outcomes.map(FutureExt::now_or_never), writer.log.log_end_offset()), ([None, None], Offset(1)));
}

#[test]
fn a_late_batch_is_refused_after_its_producer_was_evicted() {
    let (_dir, writer) = &mut leader(&[NodeId(2)]);
    writer.log.set_config(LogConfig { producer_count_max: 1, ..LogConfig::default() });
    drop([marker(writer, 1, 1), marker(writer, 2, 1)]);
    let late = batch(writer, 0, 1);
    writer.write(NOW);
    assert_eq!(
        (code(late), writer.log.producers().transaction_state(ProducerId(1))),
        (ErrorCode::InvalidTxnState, None)
    );
}

#[test]
fn a_small_batch_stays_behind_one_that_found_no_space_when_markers_split_the_write() {
    let disk = SimDisk::new();
    disk.set_free_bytes(LogDirConfig::default().reserve_bytes + 500_000);
    let (_dir, writer) = &mut testing::writer_on(disk);
    writer.registered(&testing::led_by_us(&[NodeId(2)]), None);

    let enqueue = |writer: &mut PartitionWriter, (sequence, bytes)| {
        let mut builder = RecordBatchBuilder::new(Compression::None).producer(ProducerId(2), EPOCH, sequence);
        builder.append(Timestamp(1), None, Some(&vec![0; bytes]), &[]);
        let batch = builder.build().unwrap();
        let (acks, mut one) = Acks::new(1);
        let mut ack = one.next().unwrap();
        ack.keep_in_order(writer.partition(), &batch, 1);

        let (partition, memory) = (Arc::clone(writer.partition()), Arc::new(BudgetShare::empty()));
        drop(marker(writer, 1, 1));
        writer.enqueue(Append { partition, batch, record_count: 1, required: RequiredAcks::All, ack, memory });
        acks
    };

    for _ in 0..5 {
        let outcomes = [(0, 600_000), (1, 1)].map(|batch| enqueue(writer, batch));
        writer.write(NOW);
        assert_eq!(outcomes.map(code), [ErrorCode::KafkaStorageError, ErrorCode::NotEnoughReplicas]);
    }
}
