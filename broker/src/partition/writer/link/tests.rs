use std::sync::Arc;

use thalweg_model::{MonoTime, NodeId};
use thalweg_proto::v1::LinkedTopicRecord;
use thalweg_storage::LogDir;
use thalweg_wire::compression::Compression;

use super::*;
use crate::machine::image::{Image, PartitionImage};
use crate::machine::transactions::gate::MarkerStamp;
use crate::partition::ack::Acks;
use crate::partition::txn_write::TxnMarker;
use crate::partition::writer::testing::{enqueue_one, led_by_us, writer};
use crate::partition::writer::{Moment, RequiredAcks};

const EPOCH: LeaderEpoch = LeaderEpoch(1);
const MOMENT: Moment = Moment { mono: MonoTime(1), wall: Timestamp(1), may_lead: true };

fn linked() -> (LogDir, PartitionWriter) {
    let (dir, mut writer) = writer();
    writer.set_linked(true);
    writer.registered(&led_by_us(&[NodeId(2)]), None);
    writer.env.lease.set(MonoTime(u64::MAX));
    (dir, writer)
}

fn work<T>(
    writer: &mut PartitionWriter,
    epoch: LeaderEpoch,
    work: impl FnOnce(&mut PartitionWriter) -> Result<T, LocalError>,
) -> Result<T, LocalError> {
    writer.work_for_link(epoch, Acks::new(1).1.next().unwrap(), work)
}

fn copy(writer: &mut PartitionWriter, write: &Write) -> Result<u64, LocalError> {
    work(writer, EPOCH, |writer| writer.append_linked(EPOCH, write))
}

/// One record for each producer, in an open transaction.
fn transactions(from: i64, ids: &[i64]) -> Write {
    let batch = |(id, offset): (&i64, i64)| {
        let mut builder = RecordBatchBuilder::new(Compression::None).transactional();
        builder.append(Timestamp(1), None, Some(b"v"), &[]);
        builder.producer(ProducerId(*id), ProducerEpoch(3), 0).at(Offset(offset), LeaderEpoch(70)).build().unwrap()
    };
    let batches = ids.iter().zip(from..).flat_map(batch).collect();
    Write { from: Offset(from), fill_to: Offset(from), is_skip: false, batches, late: Vec::new(), is_live: false }
}

#[tokio::test]
async fn local_writes_are_refused_until_the_image_has_the_topic_without_a_link() {
    let (_dir, mut writer) = linked();
    assert_eq!(copy(&mut writer, &transactions(0, &[1])), Ok(1));
    assert!(writer.open_transactions().is_empty());
    let stamp = MarkerStamp { epoch: ProducerEpoch(3), number: 9 };
    let marker = TxnMarker { producer_id: ProducerId(1), stamp, commit: true, resolves: None };
    let (append, outcome) = marker.append_to(Arc::clone(writer.partition()));
    writer.enqueue(append);
    let acks = enqueue_one(&mut writer, RequiredAcks::Leader).await;
    writer.write(MOMENT);
    assert_eq!((acks.take(ErrorCode::None).remove(0), outcome.await.error), (linked_refusal(), ErrorCode::None));
    assert_eq!(writer.log.log_end_offset(), Offset(1));

    let mut image = Image::default();
    Arc::make_mut(&mut image.names).insert_mut(writer.partition.topic_id, writer.partition.topic.clone());
    writer.env.image.store(Arc::new(image));
    let acks = enqueue_one(&mut writer, RequiredAcks::Leader).await;
    writer.write(MOMENT);
    assert_eq!(acks.take(ErrorCode::RequestTimedOut)[0].base_offset, Offset(1));
    assert!(copy(&mut writer, &transactions(2, &[2])).is_err());
}

#[test]
fn a_copy_needs_its_epoch_and_the_end_that_it_was_fetched_for() {
    let (_dir, mut writer) = linked();
    assert!(copy(&mut writer, &transactions(1, &[1])).is_err());
    writer.registered(&next_epoch(), None);
    assert!(copy(&mut writer, &transactions(0, &[1])).is_err());
    assert_eq!(writer.log.log_end_offset(), Offset::ZERO);
}

#[test]
fn the_clearing_aborts_and_forgets_once_and_names_the_same_end_each_time() {
    let (_dir, mut writer) = linked();
    let clear = |writer: &mut PartitionWriter| work(writer, EPOCH, |writer| writer.clear_for_promotion(EPOCH));
    assert_eq!((clear(&mut writer), writer.log.log_end_offset()), (Ok(Offset::ZERO), Offset::ZERO));
    // The source was promoted from a link of its own.
    let earlier = writer.abort_marker(Offset(2), CLEARING_PRODUCER_ID, ProducerEpoch(0), 1 << 30);
    copy(&mut writer, &transactions(0, &[1, 2])).unwrap();
    copy(&mut writer, &Write { batches: earlier, ..transactions(2, &[]) }).unwrap();
    // An earlier leader got as far as one marker.
    let marker = writer.aborts(Some(writer.clearing_tag())).remove(0);
    writer.write_linked(EPOCH, &[&marker], BatchArrivals::default()).unwrap();
    for _ in 0..2 {
        assert_eq!(clear(&mut writer), Ok(Offset(3)));
        assert_eq!(writer.partition.visible().last_stable_offset, Offset(6));
        assert!(writer.log.producers().is_empty());
    }
    assert_eq!(writer.partition.view().aborted_transactions(Offset::ZERO, Offset(2)).unwrap().len(), 2);
}

#[test]
fn the_clearing_tag_depends_on_the_link() {
    let (_dir, writer) = linked();
    let of_topic_alone = writer.clearing_tag();
    let mut image = Image::default();
    let (link_id, topic_id) = (vec![7; 16].into(), writer.partition.topic_id.0.to_vec().into());
    image.link_table.apply_topic(LinkedTopicRecord { link_id, topic_id, ..LinkedTopicRecord::default() });
    writer.env.image.store(Arc::new(image));
    assert_ne!(writer.clearing_tag(), of_topic_alone);
}

#[test]
fn skipped_offsets_end_the_open_transactions() {
    let (_dir, mut writer) = linked();
    copy(&mut writer, &transactions(0, &[1, 2])).unwrap();
    let skip = |to| Write { from: Offset(2), is_skip: true, ..transactions(to, &[3]) };
    assert!(matches!(copy(&mut writer, &skip(3)), Err(LocalError::Final(_))));
    assert_eq!(copy(&mut writer, &skip(1 << 33)), Ok(1));
    assert_eq!(writer.partition.visible().last_stable_offset, Offset(1 << 33));
    assert!(!writer.partition.view().has_gaps());
}

fn next_epoch() -> PartitionImage {
    let before = led_by_us(&[NodeId(2)]);
    let partition_epoch = thalweg_model::PartitionEpoch(before.partition_epoch.0 + 1);
    PartitionImage { leader_epoch: LeaderEpoch(2), partition_epoch, ..before }
}
