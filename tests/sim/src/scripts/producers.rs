//! Scripts for a partition's producer state.

use thalweg_broker::machine::transactions::gate::{BatchVerdict, TxnGate};
use thalweg_model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};
use thalweg_wire::batch;
use thalweg_wire::compression::Compression;
use thalweg_wire::records::RecordBatchBuilder;

use crate::producers::replica::Replica;

/// The batch without records may stand for the producer's later batches, so its next sequence is unknown.
pub(crate) fn placeholder_makes_sequences_uncertain() {
    let (producer, epoch, now) = (ProducerId(7), LeaderEpoch(0), Timestamp(1));
    let mut builder = RecordBatchBuilder::new(Compression::None).producer(producer, ProducerEpoch(0), 0);
    builder.append(now, Some(b"k"), Some(b"v"), &[]);
    let first = builder.at(Offset::ZERO, epoch).build().expect("it has a record");
    let mut replica = Replica::new().expect("the disk has no faults");

    replica.append(&first, now).expect("the batch starts at the log's end");
    assert!(replica.log.producers().knows_sequence(producer));

    replica.append(&batch::without_records(Offset(1), 2, epoch, now), now).expect("the batch starts at the log's end");
    assert!(!replica.log.producers().knows_sequence(producer));
}

/// An open transaction needs no verification, so the coordinator would never see the old producer.
pub(crate) fn old_epoch_cannot_write_into_an_open_transaction() {
    let gate = TxnGate { epoch: ProducerEpoch(3), last_marker_number: 7, is_open: true, last_offset: Offset(20) };

    assert_eq!(gate.batch(ProducerEpoch(3), None), BatchVerdict::Append);
    assert_eq!(gate.batch(ProducerEpoch(2), None), BatchVerdict::Fenced);
}
