//! Produce requests, pipelined over one or several connections.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use thalweg_wire::Message;
use thalweg_wire::messages::produce::{PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData};

use super::connection::Frame;
use super::threads::run_each;
use super::{Batch, Connection, Limits, Topic};

/// One batch, sent again and again.
#[derive(Clone, Debug)]
pub(crate) struct ProduceLoad {
    pub batch: Batch,
    /// -1 for all, 1 for the leader alone.
    pub acks: i16,
    /// Requests of one connection that wait for their answer.
    pub in_flight: usize,
    /// From 0; each of them is written to.
    pub partition_count: i32,
    /// A request carries the batch for each of so many neighbours, which must have one leader; a connection has its own
    /// ones. Divides `partition_count`.
    pub partitions_per_request: i32,
    pub limits: Limits,
}

impl ProduceLoad {
    /// A single request to each of the partitions, over a connection each.
    pub(crate) fn one_request_each(batch: &Batch, partition_count: i32) -> ProduceLoad {
        ProduceLoad {
            batch: batch.clone(),
            acks: 1,
            in_flight: 1,
            partition_count,
            partitions_per_request: 1,
            limits: Limits { duration: Duration::ZERO, bytes: 0 },
        }
    }

    fn connection_count(&self) -> i32 {
        self.partition_count / self.partitions_per_request
    }

    fn batches_per_request(&self) -> u64 {
        u64::from(self.partitions_per_request.unsigned_abs())
    }
}

/// Runs the load; every request must be acknowledged at the next offset.
pub(crate) fn produce(topic: &Topic, load: &ProduceLoad) -> Result<()> {
    let connect = |connection| Producer::new(topic, connection * load.partitions_per_request, load);
    run_each(0..load.connection_count(), connect, |producer| producer.run(load))
}

struct Producer {
    connection: Connection,
    frame: Frame,
    sent: VecDeque<i32>,
    next_offset: Option<i64>,
}

impl Producer {
    fn new(topic: &Topic, first: i32, load: &ProduceLoad) -> Result<Producer> {
        let data = |index| PartitionProduceData { index, records: Some(load.batch.bytes.clone()) };
        let data = TopicProduceData {
            name: topic.name.as_str().into(),
            partition_data: (first..first + load.partitions_per_request).map(data).collect(),
            ..TopicProduceData::default()
        };
        let request =
            ProduceRequest { acks: load.acks, timeout_ms: 30_000, topic_data: vec![data], ..ProduceRequest::default() };
        let frame = Frame::encode(&request, VERSION)?;
        Ok(Producer { connection: topic.connect(first)?, frame, sent: VecDeque::new(), next_offset: None })
    }

    fn run(mut self, load: &ProduceLoad) -> Result<()> {
        let began = Instant::now();
        let share_of_bytes = load.limits.bytes / u64::from(load.connection_count().unsigned_abs());
        let request_count_max = (share_of_bytes / load.batch.value_bytes / load.batches_per_request()).max(1);
        let mut request_count = 0;
        loop {
            let over =
                request_count > 0 && (request_count >= request_count_max || began.elapsed() >= load.limits.duration);
            if !over && self.sent.len() < load.in_flight {
                let correlation_id = self.connection.send(&mut self.frame)?;
                self.sent.push_back(correlation_id);
                request_count += 1;
                continue;
            }
            let Some(correlation_id) = self.sent.pop_front() else { break };
            self.take_answer(correlation_id, load.batch.record_count)?;
        }
        Ok(())
    }

    fn take_answer(&mut self, correlation_id: i32, record_count: u64) -> Result<()> {
        let answer = self.connection.answer::<ProduceRequest>(correlation_id, VERSION)?;
        let answer = ProduceResponse::decode_body(&answer, VERSION)?;
        let partitions = &answer.responses.first().context("an empty answer to a Produce")?.partition_responses;
        for partition in partitions {
            ensure!(partition.error_code == 0, "Produce failed with error {}", partition.error_code);
        }
        // Of the first one alone: the others are written to in the same way.
        let base_offset = partitions.first().context("an empty answer to a Produce")?.base_offset;
        let expected = self.next_offset.unwrap_or(base_offset);
        ensure!(base_offset == expected, "appended at {base_offset}, not {expected}");
        self.next_offset = Some(expected + i64::try_from(record_count)?);
        Ok(())
    }
}

/// The first with compact lengths.
const VERSION: i16 = 9;
