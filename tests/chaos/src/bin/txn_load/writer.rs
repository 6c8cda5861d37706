//! One transactional id, used by a series of producers that commit, abort, crash, stall and get fenced.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use rand::{random_bool, random_range};
use thalweg_client::{
    Client, Compression, Consumer, ConsumerConfig, Delivery, GroupMetadata, Offset, ProducerConfig, ProducerRecord,
    TransactionConfig, TransactionError, TransactionalProducer,
};

use crate::{Run, micros, retrying};

struct Writer {
    run: Arc<Run>,
    client: Client,
    /// Of the transactional id, the group and the history.
    name: String,
    is_v2: bool,
    history: BufWriter<File>,
    txn: i64,
    /// Of the current transaction, by index.
    deliveries: Vec<Delivery>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Plan {
    Commit,
    Abort,
    /// The producer is dropped with the transaction open.
    Crash,
    /// The producer is dropped without the response to its commit.
    CrashInCommit,
    /// The producer continues after another has taken its id.
    Zombie,
    /// The producer continues around the time of its transaction timeout.
    Stall,
}

pub(crate) async fn write(run: Arc<Run>, number: i64) -> Result<()> {
    let is_v2 = number % 2 == 0;
    let name = format!("{}-{number}-v{}", run.options.name, 1 + u8::from(is_v2));
    let (client, history) = (run.connect().await?, run.create_history(&name)?);
    let group = Consumer::new(&client, ConsumerConfig::group(&name))?;
    let mut writer =
        Writer { run, client, name, is_v2, history, txn: number * TXNS_PER_WRITER, deliveries: Vec::new() };
    let mut producer = writer.init(TIMEOUT).await?;
    while !writer.run.is_stopping() {
        let plan = Plan::random();
        if plan == Plan::Stall {
            producer = writer.init(SHORT_TIMEOUT).await?;
        }
        let is_usable = writer.transact(&mut producer, plan).await? && matches!(plan, Plan::Commit | Plan::Abort);
        if !is_usable {
            producer = writer.init(TIMEOUT).await?;
        }
        if !is_usable || random_bool(0.2) {
            writer.fetch_offsets(&group).await?;
        }
        writer.history.flush()?;
    }
    // Only its timeout can end the last transaction.
    producer = writer.init(SHORT_TIMEOUT).await?;
    writer.transact(&mut producer, Plan::Crash).await?;
    writer.fetch_offsets(&group).await?;
    Ok(writer.history.flush()?)
}

impl Plan {
    fn random() -> Plan {
        match random_range(0..1000) {
            0..2 => Plan::Stall,
            2..10 => Plan::Crash,
            10..20 => Plan::CrashInCommit,
            20..30 => Plan::Zombie,
            30..200 => Plan::Abort,
            _ => Plan::Commit,
        }
    }
}

impl Writer {
    async fn init(&self, timeout: Duration) -> Result<TransactionalProducer> {
        let transactions = TransactionConfig::new(&self.name).timeout(timeout);
        let transactions = if self.is_v2 { transactions } else { transactions.protocol_v1() };
        let config = ProducerConfig {
            linger: Duration::ZERO,
            delivery_timeout: TIMEOUT,
            create_topics: false,
            compression: if random_bool(0.1) { Compression::Snappy } else { Compression::None },
            ..ProducerConfig::default()
        };
        retrying(|| TransactionalProducer::init(&self.client, transactions.clone(), config.clone())).await
    }

    /// Runs one transaction. Returns whether the producer can begin another.
    async fn transact(&mut self, producer: &mut TransactionalProducer, plan: Plan) -> Result<bool> {
        self.txn += 1;
        self.deliveries.clear();
        let Err(error) = self.attempt(producer, plan).await else { return Ok(true) };
        let error: TransactionError = error.downcast()?;
        writeln!(std::io::stderr(), "{} {} {} {plan:?}: {error}", micros(), self.name, self.txn)?;
        match error {
            TransactionError::Abortable(_) => {
                writeln!(self.history, "aborted {}", self.txn)?;
                return Ok(producer.abort().await.is_ok());
            }
            TransactionError::Fatal { may_have_committed: false, .. } => {
                writeln!(self.history, "aborted {}", self.txn)?
            }
            TransactionError::Fatal { may_have_committed: true, .. } | TransactionError::OutcomeUnknown(_) => {}
            TransactionError::InvalidState(_) => bail!(error),
        }
        Ok(false)
    }

    async fn attempt(&mut self, producer: &mut TransactionalProducer, plan: Plan) -> Result<()> {
        producer.begin()?;
        self.send_records(producer).await?;
        if matches!(plan, Plan::Zombie | Plan::Stall) {
            if plan == Plan::Zombie {
                self.init(TIMEOUT).await?;
                writeln!(self.history, "fenced {}", self.txn)?;
            } else {
                tokio::time::sleep(SHORT_TIMEOUT.mul_f64(random_range(0.5..4.0))).await;
            }
            if random_bool(0.5) {
                self.send_records(producer).await?;
            }
        }
        if random_bool(0.4) {
            writeln!(self.history, "offsets {}", self.txn)?;
            let offsets = self.run.partitions[..GROUP_PARTITION_COUNT].iter().map(|tp| (tp.clone(), Offset(self.txn)));
            producer.send_offsets(&offsets.collect(), &GroupMetadata::without_member(&self.name)).await?;
        }
        let is_written = if plan == Plan::Abort && random_bool(0.2) {
            // Aborts with requests in flight.
            tokio::task::yield_now().await;
            false
        } else {
            self.flush(producer).await?
        };
        match plan {
            Plan::Crash => {}
            Plan::Commit | Plan::Zombie | Plan::Stall if is_written => self.commit(producer).await?,
            Plan::CrashInCommit if is_written => {
                let delay = Duration::from_millis(random_range(0..3));
                tokio::time::timeout(delay, self.commit(producer)).await.unwrap_or(Ok(()))?;
            }
            Plan::Abort | Plan::Commit | Plan::Zombie | Plan::Stall | Plan::CrashInCommit => {
                producer.abort().await?;
                writeln!(self.history, "aborted {}", self.txn)?;
            }
        }
        Ok(())
    }

    /// Two or three plain records, and one for the compacted topic.
    async fn send_records(&mut self, producer: &TransactionalProducer) -> Result<()> {
        let count = self.run.partitions.len() / 2;
        let first = random_range(0..count);
        for step in 0..random_range(2..=3) {
            self.send(producer, (first + step) % count, None).await?;
        }
        // The keys in use change over time, so that later writes do not hide a wrong value.
        let key = micros() / 100_000 % 1_000_000 + random_range(0..30);
        self.send(producer, count + random_range(0..count), Some(key)).await
    }

    async fn send(&mut self, producer: &TransactionalProducer, partition: usize, key: Option<u128>) -> Result<()> {
        let (id, tp) = (format!("{}.{}", self.txn, self.deliveries.len()), &self.run.partitions[partition]);
        let record = ProducerRecord::new(tp.topic.as_str()).partition(tp.partition.0).header("id", id.clone());
        let (record, change) = match key {
            None => (record.value("v"), String::new()),
            Some(key) if random_bool(0.3) => (record.key(key.to_string()), format!(" {key} delete")),
            Some(key) => (record.key(key.to_string()).value("v"), format!(" {key} set")),
        };
        writeln!(self.history, "write {id} {partition}{change}")?;
        self.deliveries.push(producer.send(record).await?);
        Ok(())
    }

    /// Returns whether the offsets of all records are known.
    async fn flush(&mut self, producer: &TransactionalProducer) -> Result<bool> {
        producer.flush().await?;
        for (index, delivery) in self.deliveries.iter().enumerate() {
            let offset = delivery.clone().wait().await?.offset;
            if offset == Offset::NONE {
                return Ok(false);
            }
            writeln!(self.history, "wrote {}.{index} {offset}", self.txn)?;
        }
        Ok(true)
    }

    async fn commit(&mut self, producer: &mut TransactionalProducer) -> Result<()> {
        writeln!(self.history, "commit {} {}", micros(), self.txn)?;
        let mut result = producer.commit().await;
        while matches!(result, Err(TransactionError::OutcomeUnknown(_))) && random_bool(0.7) {
            result = producer.commit().await;
        }
        result?;
        Ok(writeln!(self.history, "committed {}", self.txn)?)
    }

    async fn fetch_offsets(&mut self, group: &Consumer) -> Result<()> {
        let partitions = &self.run.partitions[..GROUP_PARTITION_COUNT];
        let found = retrying(|| group.committed(partitions)).await?;
        for tp in partitions {
            writeln!(self.history, "found {}", found.get(tp).map_or("-".to_owned(), |found| found.offset.to_string()))?;
        }
        Ok(())
    }
}

/// Shorter than the longer faults.
const TIMEOUT: Duration = Duration::from_secs(10);
const SHORT_TIMEOUT: Duration = Duration::from_millis(300);
const GROUP_PARTITION_COUNT: usize = 2;
/// The first range belongs to librdkafka's producer.
const TXNS_PER_WRITER: i64 = 1_000_000_000;
