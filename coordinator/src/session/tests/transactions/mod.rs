//! Transactions, through the session and the registry together.

mod markers;
mod offsets;
mod producers;
mod undeletion;

use thalweg_model::NodeId;
use thalweg_proto::v1::transaction_command::Action;

use super::*;
use crate::registry::state::id_bytes;
use crate::registry::transactions::queries;

/// A producer id and epoch.
type Producer = (i64, i32);

/// Has topic `t` on broker 1, and transactional id `x` with [`FIRST`].
fn initialized() -> Leader {
    let mut leader = Leader::with(CoordinatorSettings {
        group_initial_rebalance_delay_ms: 0,
        broker_lease_ms: u32::MAX,
        ..CoordinatorSettings::default()
    });
    leader.with_topic();
    // Small ids keep the tests readable.
    leader.plant([record::Kind::ProducerIds(v1::ProducerIdsRecord { next_producer_id: 0 })]);
    assert_eq!(leader.producer(init(NEW)), Ok(FIRST));
    leader
}

/// [`FIRST`] has a transaction open on partitions 0 and 1.
fn opened() -> Leader {
    let mut leader = initialized();
    assert_eq!(leader.add(FIRST, &[0, 1]), Ok(1));
    leader
}

impl Leader {
    fn outcome(&mut self, ticket: Ticket) -> Result<Outcome, i32> {
        match self.reply(ticket) {
            Reply::Transaction(Outcome::Refused(refused)) => Err(refused.code),
            Reply::Transaction(outcome) => Ok(outcome),
            other => panic!("{other:?}"),
        }
    }

    fn transact(&mut self, action: Action) -> Result<Outcome, i32> {
        let ticket = self.call(Call::Transaction(action));
        self.outcome(ticket)
    }

    /// Writes the markers that the request waits for.
    fn producer(&mut self, action: Action) -> Result<Producer, i32> {
        let ticket = self.call(Call::Transaction(action));
        if self.is_waiting(ticket) {
            self.write_markers();
        }
        let Outcome::Producer(response) = self.outcome(ticket)? else { panic!() };
        Ok((response.producer_id, response.producer_epoch))
    }

    fn addresses(&self, indexes: &[i32]) -> Vec<TransactionPartition> {
        let topic = self.machine.state().topic("t").unwrap().id;
        indexes.iter().map(|index| TransactionPartition { topic_id: id_bytes(topic), partition: *index }).collect()
    }

    fn adding(&self, producer: Producer, indexes: &[i32]) -> AddToTransactionRequest {
        AddToTransactionRequest { producer: named(producer), partitions: self.addresses(indexes), ..Default::default() }
    }

    /// Returns the transaction number.
    fn add(&mut self, producer: Producer, indexes: &[i32]) -> Result<i32, i32> {
        let Outcome::AddedToTransaction(added) = self.transact(Action::Add(self.adding(producer, indexes)))? else {
            panic!()
        };
        assert_eq!(added.missing, []);
        Ok(added.transaction_number)
    }

    fn poll(&mut self, broker: i32, stream: Option<Ticket>) -> Ticket {
        self.call(Call::PollMarkers { broker: NodeId(broker), stream })
    }

    fn polled(&mut self, ticket: Ticket) -> Vec<TransactionMarker> {
        let Reply::PollMarkers(Some((_, batch))) = self.reply(ticket) else { panic!("the stream ended") };
        batch.markers
    }

    fn pending_markers(&mut self) -> Vec<TransactionMarker> {
        let ticket = self.poll(1, None);
        self.polled(ticket)
    }

    fn report_written(&mut self, written: Vec<TransactionMarker>) {
        self.call(Call::ReportMarkers(ReportMarkersRequest { written, failed: Vec::new() }));
    }

    /// Returns the producer and the decision of each marker.
    fn write_markers(&mut self) -> Vec<(Producer, bool)> {
        let markers = self.pending_markers();
        self.report_written(markers.clone());
        self.pass_ms(10);
        markers.iter().map(|marker| ((marker.producer_id, marker.producer_epoch), marker.commit)).collect()
    }

    fn phase(&self) -> String {
        queries::describe(self.machine.state(), "x").state
    }

    fn delete_topic(&mut self) {
        let topics = vec![TopicRef { name: "t".into(), ..TopicRef::default() }];
        self.apply(&command(command::Kind::DeleteTopics(DeleteTopics { topics, ..Default::default() })));
    }

    fn recreate_topic(&mut self, partitions: i32) {
        self.delete_topic();
        let topics = vec![NewTopic { name: "t".into(), partitions, replication_factor: 1, ..NewTopic::default() }];
        self.apply(&command(command::Kind::CreateTopics(CreateTopics { topics, partitions_max: partitions })));
    }
}

fn named((producer_id, producer_epoch): Producer) -> Option<TransactionalProducer> {
    Some(TransactionalProducer { transactional_id: "x".into(), producer_id, producer_epoch })
}

fn init(producer: Producer) -> Action {
    init_with(named(producer), 5_000)
}

fn init_with(producer: Option<TransactionalProducer>, timeout_ms: i32) -> Action {
    Action::Init(InitTransactionsRequest { producer, timeout_ms, timeout_ms_max: 900_000, expiration_ms: 100_000 })
}

fn renamed(id: &str, producer: Producer) -> Option<TransactionalProducer> {
    named(producer).map(|producer| TransactionalProducer { transactional_id: id.into(), ..producer })
}

fn end_v1(producer: Producer, commit: bool) -> Action {
    Action::End(EndTransactionRequest { producer: named(producer), commit, bumps_epoch: false })
}

fn end_v2(producer: Producer, commit: bool) -> Action {
    Action::End(EndTransactionRequest { producer: named(producer), commit, bumps_epoch: true })
}

const NEW: Producer = (-1, -1);
const FIRST: Producer = (0, 0);
const COMMIT: bool = true;
const ABORT: bool = false;
