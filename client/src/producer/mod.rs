//! Sending records.

mod accumulator;
mod batch;
mod delivery;
mod encode;
mod lane;
mod partitioner;
mod queue;
mod record;
mod sender;
mod stats;
mod topics;
mod transaction;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use thalweg_model::{NodeId, Timestamp, TopicName};
use tokio::sync::{Notify, Semaphore, SemaphorePermit};
use tokio::task::JoinHandle;

pub use delivery::{Delivered, Delivery};
pub use partitioner::{Partitioner, murmur2, partition_of_key};
pub use record::{Header, ProducerRecord};
pub use stats::ProducerStats;
pub use transaction::{TransactionConfig, TransactionError, TransactionalProducer};

use crate::client::{Client, MetadataWatch, OwnerId};
use crate::config::Compression;
use crate::error::{ClientError, Result};
use crate::metadata::Metadata;
use accumulator::{Accumulator, AccumulatorConfig};
use record::BatchRecord;
use sender::Sender;
use topics::{Lacking, Topics};
use transaction::Session;

/// What it takes for a record to count as written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// The record is written to a socket. The broker confirms nothing, so losses stay unknown.
    None,
    /// The leader has it.
    Leader,
    /// Every in-sync replica has it, as durably as the topic demands.
    All,
}

/// How a producer sends.
#[derive(Clone, Debug)]
pub struct ProducerConfig {
    pub acks: Acks,
    pub compression: Compression,
    /// Batches of a partition are closed at this size, uncompressed.
    pub batch_bytes: usize,
    /// How long a batch waits for more records. A full one does not wait.
    pub linger: Duration,
    /// The largest request, and so the largest record.
    pub request_bytes_max: usize,
    /// Records that are not acknowledged, in all. A full buffer makes [`Producer::send`] wait.
    pub buffer_bytes: usize,
    /// How long [`Producer::send`] waits for room or for the topic.
    pub block_timeout: Duration,
    /// From [`Producer::send`] to giving a record up.
    pub delivery_timeout: Duration,
    /// Retries neither double nor swap records (KIP-98). Needs [`Acks::All`]; without it one batch of a partition
    /// is under way at a time.
    pub idempotent: bool,
    /// Requests to one broker without an answer.
    pub in_flight_max: usize,
    /// Let the broker create topics that do not exist.
    pub create_topics: bool,
}

impl Default for ProducerConfig {
    fn default() -> ProducerConfig {
        ProducerConfig {
            acks: Acks::All,
            compression: Compression::None,
            batch_bytes: 128 << 10,
            linger: Duration::from_millis(5),
            request_bytes_max: 1 << 20,
            buffer_bytes: 32 << 20,
            block_timeout: Duration::from_secs(60),
            delivery_timeout: Duration::from_secs(120),
            idempotent: true,
            in_flight_max: 5,
            create_topics: true,
        }
    }
}

impl Acks {
    pub(crate) fn code(self) -> i16 {
        match self {
            Acks::None => 0,
            Acks::Leader => 1,
            Acks::All => -1,
        }
    }
}

/// Batches records and sends them in the background. Dropping it gives up what is not sent: [`Producer::close`] first.
#[derive(Debug)]
pub struct Producer {
    shared: Arc<Shared>,
    task: JoinHandle<()>,
}

/// What the producer's callers and its sender share.
#[derive(Debug)]
pub(crate) struct Shared {
    client: Client,
    owner: OwnerId,
    config: ProducerConfig,
    /// Present in a transactional producer. Its lock is taken after `state`.
    session: Option<Arc<Session>>,
    state: Mutex<State>,
    /// One permit per free byte of the buffer.
    room: Semaphore,
    /// Something new to plan.
    changed: Notify,
    sent_bytes: AtomicU64,
    /// Set if the producer's owner observes the pauses of quotas.
    on_pause: OnceLock<PauseObserver>,
}

struct PauseObserver(Box<dyn Fn(NodeId, Duration) + Send + Sync>);

impl std::fmt::Debug for PauseObserver {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("PauseObserver")
    }
}

#[derive(Debug)]
struct State {
    accumulator: Accumulator,
    topics: Topics,
    /// Holds the names of `topics`.
    watch: MetadataWatch,
}

impl Producer {
    /// # Errors
    /// The settings contradict each other.
    pub fn new(client: &Client, config: ProducerConfig) -> Result<Producer> {
        Ok(Producer::start(client, checked(config)?, None))
    }

    fn start(client: &Client, config: ProducerConfig, session: Option<Arc<Session>>) -> Producer {
        let accumulator = Accumulator::new(AccumulatorConfig {
            batch_bytes: config.batch_bytes,
            request_bytes_max: config.request_bytes_max,
            linger: config.linger,
            delivery_timeout: config.delivery_timeout,
            retry_backoff: client.config().backoff * 2,
            idempotent: config.idempotent,
        });
        let shared = Arc::new(Shared {
            client: client.clone(),
            owner: client.new_owner(),
            room: Semaphore::new(config.buffer_bytes),
            config,
            session,
            state: Mutex::new(State { accumulator, topics: Topics::default(), watch: client.watch_metadata() }),
            sent_bytes: AtomicU64::new(0),
            on_pause: OnceLock::new(),
            changed: Notify::new(),
        });
        let task = tokio::spawn(Sender::new(Arc::clone(&shared)).run());
        Producer { shared, task }
    }

    /// Replaces the default, [`Partitioner::Murmur2`].
    #[must_use]
    pub fn with_partitioner(self, partitioner: Partitioner) -> Producer {
        self.shared.state().topics.partitioner = partitioner;
        self
    }

    /// For a proxy that makes its own clients wait instead: reports each pause that a broker's quota imposes, and goes on over a
    /// new connection. Needs an `in_flight_max` of 1, or a request that is already written waits out the pause.
    #[must_use]
    pub fn with_delegated_pauses(self, on_pause: impl Fn(NodeId, Duration) + Send + Sync + 'static) -> Producer {
        self.shared.on_pause.get_or_init(|| PauseObserver(Box::new(on_pause)));
        self
    }

    /// Looks up these topics in one request. Otherwise the first record of each topic waits for a request of its own.
    ///
    /// It creates no topic. If a look-up fails, the topic's first [`Producer::send`] repeats it and reports the error.
    pub async fn look_up_topics(&self, mut names: Vec<String>) {
        names.retain(|name| !self.shared.state().topics.contains(name));
        let found = self.shared.client.fetch_topics(names, false).await.unwrap_or_default();
        let found = found.iter().filter(|(_, topic)| topic.is_ok());
        self.shared.add_topics(found.filter_map(|(name, _)| TopicName::new(name.as_str()).ok()));
    }

    /// Hands a record over and returns its fate. Waits for the topic's metadata and for room in the buffer.
    ///
    /// Records of one caller that go to the same partition keep their order.
    ///
    /// # Cancel safety
    /// If the future is dropped, the record is not sent.
    ///
    /// # Errors
    /// The record can never be sent as it is (too large, no such topic or partition), or there is no room in time.
    pub async fn send(&self, mut record: ProducerRecord) -> Result<Delivery> {
        // A loop of sends would otherwise keep the sender off its thread until the buffer is full.
        tokio::task::coop::consume_budget().await;
        let timestamp = record.timestamp.unwrap_or_else(|| self.shared.client.clock().wall());
        let bytes = self.check_size(&record)?;
        if let Ok(room) = self.shared.room.try_acquire_many(bytes)
            && let Ok(delivery) = self.append(&mut record, timestamp, room)
        {
            return Ok(delivery);
        }

        // Boxed, so that the future of the usual path stays small.
        let (waited, mut obstacle) = (self.shared.config.block_timeout, None);
        let waiting =
            Box::pin(tokio::time::timeout(waited, self.wait_and_append(&mut record, timestamp, bytes, &mut obstacle)));
        let result = waiting.await;
        let limit = self.shared.config.buffer_bytes;
        result
            .unwrap_or_else(|_| Err(obstacle.unwrap_or(ClientError::BufferFull { topic: record.topic, limit, waited })))
    }

    /// Sends all that was handed over so far, now, and waits until each has its fate: at most `delivery_timeout`.
    /// Failures are reported by each [`Delivery`] and counted in [`Producer::stats`].
    ///
    /// # Cancel safety
    /// If the future is dropped, the records are still sent.
    pub async fn flush(&self) {
        let outcomes = self.shared.state().accumulator.flush();
        self.shared.changed.notify_one();
        for outcome in outcomes {
            wait_for_all(&outcome).await;
        }
    }

    /// The last error and the age of the oldest batch that is being retried.
    pub fn retry_cause(&self) -> Option<(ClientError, Duration)> {
        self.shared.state().accumulator.retry_cause(self.shared.client.clock().mono())
    }

    /// The producer's counters at this moment.
    pub fn stats(&self) -> ProducerStats {
        let mut stats = self.shared.state().accumulator.stats().clone();
        stats.sent_bytes = self.shared.sent_bytes.load(Ordering::Relaxed);
        if self.shared.config.acks == Acks::None {
            stats.unacknowledged_count = std::mem::take(&mut stats.acknowledged_count);
        }
        stats
    }

    /// Flushes and ends.
    ///
    /// # Cancel safety
    /// Dropping the future drops the producer. Unsent records then fail with [`ClientError::Closed`], and those in
    /// flight with [`ClientError::UnknownOutcome`].
    pub async fn close(self) {
        self.flush().await;
    }

    /// Takes the record's contents and keeps `room`, unless it fails.
    fn append(
        &self,
        record: &mut ProducerRecord,
        timestamp: Timestamp,
        room: SemaphorePermit<'_>,
    ) -> Result<Delivery, Lacking> {
        let mut state = self.shared.state();
        let tp = state.topics.place(record, self.shared.config.batch_bytes, rand::random)?;
        if let Some(session) = &self.shared.session {
            session.machine().on_record(&tp);
        }
        let headers = std::mem::take(&mut record.headers);
        let contents = BatchRecord { timestamp, key: record.key.take(), value: record.value.take(), headers };
        let (delivery, wake) = state.accumulator.append(&tp, &contents, || self.shared.client.clock().mono());
        drop(state);

        room.forget();
        if wake {
            self.shared.changed.notify_one();
        }
        Ok(delivery)
    }

    /// The caller limits the time. `obstacle` has the error to report then, or `None` during a wait for room.
    async fn wait_and_append(
        &self,
        record: &mut ProducerRecord,
        timestamp: Timestamp,
        bytes: u32,
        obstacle: &mut Option<ClientError>,
    ) -> Result<Delivery> {
        let Shared { client, config, room, .. } = &*self.shared;
        let (mut backoff, mut last_error, mut has_asked) = (client.backoff(), None, false);
        loop {
            *obstacle = None;
            let appended = if let Ok(room) = room.try_acquire_many(bytes) {
                self.append(record, timestamp, room)
            } else {
                self.shared.end_linger();
                let room = room.acquire_many(bytes).await.map_err(|_| ClientError::Closed)?;
                // The next caller in line may need this record's room.
                self.append(record, timestamp, room).inspect(|_| self.shared.end_linger())
            };
            let lacking = match appended {
                Ok(delivery) => return Ok(delivery),
                Err(lacking) => lacking,
            };

            let (address, after) = (client.config().bootstrap.join(","), config.block_timeout);
            *obstacle =
                last_error.take().or(Some(ClientError::TimedOut { what: "metadata of the topic", address, after }));
            if std::mem::replace(&mut has_asked, true) {
                tokio::time::sleep(backoff.next(rand::random())).await;
            }
            let found = match lacking {
                Lacking::Topic => client.fetch_topic(&record.topic, config.create_topics).await,
                Lacking::Partition(partition) => client.topic_with_partition(&record.topic, partition).await,
            };
            let may_return = |error: &ClientError| matches!(error, ClientError::UnknownTopic { topic } if self.shared.state().topics.contains(topic));
            match found {
                Ok(_) => self.shared.add_topic(&record.topic)?,
                Err(error) if error.is_retriable() || may_return(&error) => last_error = Some(error),
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns the room that the record needs in the buffer, in bytes.
    fn check_size(&self, record: &ProducerRecord) -> Result<u32> {
        let bytes = record.bytes_max();
        let config = &self.shared.config;
        let over = |limit: usize, limit_name, remedy| ClientError::RecordTooLarge {
            topic: record.topic.clone(),
            size: bytes,
            limit,
            limit_name,
            remedy,
        };
        if bytes + record::BATCH_HEADER_BYTES > config.request_bytes_max {
            let remedy = "raise it, and max.message.bytes of the topic with it, or send the data in parts";
            return Err(over(config.request_bytes_max, "request_bytes_max", remedy));
        }
        if bytes > config.buffer_bytes {
            return Err(over(config.buffer_bytes, "buffer_bytes", "raise it"));
        }
        Ok(u32::try_from(bytes).expect("request_bytes_max fits a frame's length"))
    }
}

impl Drop for Producer {
    fn drop(&mut self) {
        self.task.abort();
        self.shared.state().accumulator.fail_all(&ClientError::Closed);
    }
}

impl Drop for Shared {
    /// The tasks have ended, so none can open another connection.
    fn drop(&mut self) {
        self.client.release(self.owner);
    }
}

impl Shared {
    /// Locks the state and brings it up to the latest snapshot.
    fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        if let Some(metadata) = state.watch.try_changed() {
            self.apply_snapshot(&mut state, metadata);
        }
        state
    }

    fn apply_snapshot(&self, state: &mut State, metadata: Arc<Metadata>) {
        for topic in
            state.topics.on_snapshot(metadata, self.client.clock().mono(), self.client.config().request_timeout)
        {
            state.accumulator.on_recreated(topic.as_str());
        }
    }

    fn add_topic(&self, name: &str) -> Result<()> {
        let name = TopicName::new(name).map_err(|error| ClientError::InvalidUse {
            what: format!("topic name \"{}\": {error}", name.escape_debug()),
            remedy: "choose another name".to_owned(),
        })?;
        self.add_topics([name]);
        Ok(())
    }

    fn add_topics(&self, names: impl IntoIterator<Item = TopicName>) {
        let state = &mut *self.state();
        names.into_iter().for_each(|name| state.topics.add(name));
        state.watch.set_topics(state.topics.names());
        self.apply_snapshot(state, self.client.metadata());
    }

    fn end_linger(&self) {
        self.state().accumulator.end_linger();
        self.changed.notify_one();
    }
}

/// Waits until a batch, and what it was split into, has its fate.
async fn wait_for_all(outcome: &Arc<delivery::Outcome>) {
    let mut left = vec![Arc::clone(outcome)];
    while let Some(outcome) = left.pop() {
        if let delivery::Fate::Split { first, second, .. } = outcome.wait().await {
            left.extend([first, second]);
        }
    }
}

fn checked(mut config: ProducerConfig) -> Result<ProducerConfig> {
    let invalid =
        |what: &str, remedy: &str| Err(ClientError::InvalidUse { what: what.to_owned(), remedy: remedy.to_owned() });
    if config.idempotent && config.acks != Acks::All {
        return invalid("an idempotent producer needs acks=all", "set idempotent to false, or acks to all");
    }
    if config.in_flight_max == 0 || config.batch_bytes == 0 {
        return invalid("in_flight_max and batch_bytes must not be 0", "leave them at their defaults");
    }
    config.request_bytes_max = config.request_bytes_max.min(i32::MAX as usize);
    config.batch_bytes = config.batch_bytes.min(config.request_bytes_max);
    config.buffer_bytes = config.buffer_bytes.min(Semaphore::MAX_PERMITS);
    Ok(config)
}
