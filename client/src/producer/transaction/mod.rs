//! The transactional producer (KIP-98, KIP-447, KIP-890).

mod error;
mod machine;
mod session;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{Offset, TopicPartition};

pub use error::TransactionError;
pub(super) use session::Session;

use super::{Delivery, Partitioner, Producer, ProducerConfig, ProducerRecord, ProducerStats, checked};
use crate::client::Client;
use crate::consumer::GroupMetadata;
use crate::error::{ClientError, Result};
use machine::{Decision, Step};

/// Writes records and consumer offsets atomically. Once any of them fails, the transaction can only abort.
///
/// ```no_run
/// # async fn example(client: thalweg_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// use thalweg_client::{ProducerConfig, ProducerRecord, TransactionConfig, TransactionalProducer};
///
/// let config = TransactionConfig::new("transfers-1");
/// let mut producer = TransactionalProducer::init(&client, config, ProducerConfig::default()).await?;
/// producer.begin()?;
/// producer.send(ProducerRecord::new("debits").key("a").value("10")).await?;
/// producer.send(ProducerRecord::new("credits").key("b").value("10")).await?;
/// producer.commit().await?;
/// # Ok(())
/// # }
/// ```
///
/// If the producer is dropped, its open transaction blocks `read_committed` consumers until it times out or the
/// transactional id is initialized again.
#[derive(Debug)]
pub struct TransactionalProducer {
    producer: Producer,
    session: Arc<Session>,
}

/// The settings that a transactional producer has in addition to [`ProducerConfig`].
#[derive(Clone, Debug)]
pub struct TransactionConfig {
    transactional_id: String,
    timeout: Duration,
    allows_v2: bool,
}

impl TransactionConfig {
    /// Use the same id after a restart, and another for each instance that runs at the same time.
    pub fn new(transactional_id: impl Into<String>) -> TransactionConfig {
        TransactionConfig {
            transactional_id: transactional_id.into(),
            timeout: Duration::from_secs(60),
            allows_v2: true,
        }
    }

    /// The coordinator aborts a transaction that is open for longer. The default is 60 s.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> TransactionConfig {
        self.timeout = timeout;
        self
    }

    /// Uses the protocol from before KIP-890 even if the cluster has `transaction.version` 2.
    #[must_use]
    pub fn protocol_v1(mut self) -> TransactionConfig {
        self.allows_v2 = false;
        self
    }
}

impl TransactionalProducer {
    /// Fences earlier producers with this transactional id and aborts their open transaction.
    ///
    /// # Cancel safety
    /// If the future is dropped, earlier producers may or may not be fenced. Call `init` again.
    ///
    /// # Errors
    /// A setting is invalid, the cluster has no transactions, or no coordinator responds within the request timeout.
    pub async fn init(
        client: &Client,
        transactions: TransactionConfig,
        config: ProducerConfig,
    ) -> Result<TransactionalProducer> {
        let invalid = |what: &str, remedy: &str| {
            Err(ClientError::InvalidUse { what: what.to_owned(), remedy: remedy.to_owned() })
        };
        if !config.idempotent || config.acks != super::Acks::All {
            return invalid("transactions need idempotence and acks=all", "leave both at their defaults");
        }
        if transactions.transactional_id.is_empty() {
            return invalid("the transactional id is empty", "name this instance of the application");
        }
        let config = checked(config)?;
        let session = Arc::new(Session::open(client, transactions).await?);
        let producer = Producer::start(client, config, Some(Arc::clone(&session)));
        let identity = session.machine().identity();
        producer.shared.state().accumulator.restart_transactional(identity);
        Ok(TransactionalProducer { producer, session })
    }

    /// As [`Producer::with_partitioner`].
    #[must_use]
    pub fn with_partitioner(self, partitioner: Partitioner) -> TransactionalProducer {
        TransactionalProducer { producer: self.producer.with_partitioner(partitioner), session: self.session }
    }

    /// As [`Producer::stats`]. Acknowledged records include those of aborted transactions.
    pub fn stats(&self) -> ProducerStats {
        self.producer.stats()
    }

    /// Whether every transaction gets its own epoch (KIP-890). Fixed at [`TransactionalProducer::init`].
    pub fn uses_protocol_v2(&self) -> bool {
        self.session.is_v2()
    }

    /// As [`Producer::look_up_topics`].
    pub async fn look_up_topics(&self, names: Vec<String>) {
        self.producer.look_up_topics(names).await;
    }

    /// Opens a transaction. Its timeout starts with its first record or offset.
    ///
    /// # Errors
    /// The previous transaction has not ended, or the producer cannot continue.
    pub fn begin(&mut self) -> Result<(), TransactionError> {
        self.session.machine().begin()
    }

    /// Adds a record. The [`Delivery`] need not be awaited: the commit fails if the record does.
    ///
    /// # Cancel safety
    /// If the future is dropped, the record has not been added.
    ///
    /// # Errors
    /// As [`Producer::send`], or an earlier record has failed.
    pub async fn send(&self, record: ProducerRecord) -> Result<Delivery, TransactionError> {
        self.check_open()?;
        self.producer.send(record).await.map_err(|error| self.session.machine().fail(error))
    }

    /// Adds a group's offsets: for each partition, the next record to read. Turn the consumer's auto-commit off.
    ///
    /// # Cancel safety
    /// If the future is dropped, the transaction can only abort, so its records are never committed without the offsets.
    ///
    /// # Errors
    /// [`TransactionError::Abortable`] if the group has rebalanced since `group` was taken.
    pub async fn send_offsets(
        &mut self,
        offsets: &BTreeMap<TopicPartition, Offset>,
        group: &GroupMetadata,
    ) -> Result<(), TransactionError> {
        self.check_open()?;
        if offsets.is_empty() {
            return Ok(());
        }
        self.session.machine().on_sending_offsets();
        let result = self.session.send_offsets(offsets, group).await;
        let mut machine = self.session.machine();
        machine.on_offsets_sent();
        result.map_err(|error| machine.fail(error))
    }

    /// Waits until all records so far are acknowledged. They stay invisible to `read_committed` consumers.
    ///
    /// # Cancel safety
    /// If the future is dropped, the records are still sent.
    ///
    /// # Errors
    /// A record has failed.
    pub async fn flush(&self) -> Result<(), TransactionError> {
        self.producer.flush().await;
        self.check_open()
    }

    /// Flushes and commits.
    ///
    /// # Cancel safety
    /// If the future is dropped, the outcome is unknown: call `commit` again.
    ///
    /// # Errors
    /// The variant of [`TransactionError`] names the next step.
    pub async fn commit(&mut self) -> Result<(), TransactionError> {
        self.end(Decision::Commit).await
    }

    /// Discards unsent records, waits for requests in flight and aborts.
    ///
    /// # Cancel safety
    /// If the future is dropped, call `abort` again.
    ///
    /// # Errors
    /// The variant of [`TransactionError`] names the next step.
    pub async fn abort(&mut self) -> Result<(), TransactionError> {
        {
            let accumulator = &mut self.producer.shared.state().accumulator;
            if !accumulator.flush().is_empty() {
                accumulator.fail_transaction(&ClientError::InvalidUse {
                    what: "abort has discarded the unsent records".to_owned(),
                    remedy: "send them in another transaction".to_owned(),
                });
            }
        }
        self.end(Decision::Abort).await
    }

    async fn end(&mut self, decision: Decision) -> Result<(), TransactionError> {
        self.producer.flush().await;
        self.note_failed_batch();
        let before = self.session.machine().identity();
        let mut step = self.session.machine().end(decision)?;
        loop {
            step = match step {
                Step::EndTxn => {
                    let result = self.session.end_txn(decision).await;
                    self.session.machine().on_ended(result)?
                }
                Step::RenewEpoch => {
                    let result = self.session.init_producer_id().await;
                    self.session.machine().on_renewed(result)?
                }
                Step::Done => break,
            };
        }
        let identity = self.session.machine().identity();
        if identity != before {
            self.producer.shared.state().accumulator.restart_transactional(identity);
        }
        Ok(())
    }

    fn check_open(&self) -> Result<(), TransactionError> {
        self.note_failed_batch();
        self.session.machine().check_open()
    }

    fn note_failed_batch(&self) {
        if let Some(error) = self.producer.shared.state().accumulator.failure() {
            self.session.machine().fail(error.clone());
        }
    }
}
