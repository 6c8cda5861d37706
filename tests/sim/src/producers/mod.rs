//! Idempotent and transactional producers on one partition whose replicas are restarted, copied, compacted and trimmed (invariants
//! 28 and 29).
//!
//! The logs are the production ones, with their producer state, snapshots and cleaner. Every batch reaches all replicas at once,
//! because [`crate::world`] covers replication. After each step every replica is asked what it would answer as the leader.

pub(crate) mod replica;

use anyhow::Result;
use thalweg_model::{LeaderEpoch, MonoTime, Offset, ProducerEpoch, ProducerId, Timestamp};
use thalweg_storage::{ProducedBatch, Verdict};
use thalweg_wire::compression::Compression;
use thalweg_wire::records::{ControlRecord, RecordBatchBuilder};

use self::replica::Replica;
use crate::checker::Violation;
use crate::rng::Rng;

struct Model<'a> {
    rng: Rng,
    now_ms: u64,
    replicas: Vec<Replica>,
    producers: Vec<Producer>,
    start: Offset,
    end: Offset,
    story: Option<&'a mut Vec<String>>,
}

struct Producer {
    id: ProducerId,
    epoch: ProducerEpoch,
    next_sequence: i32,
    is_transactional: bool,
    is_open: bool,
    transaction_number: i32,
    /// Its last batches of this epoch, with the time of each.
    sent: Vec<(ProducedBatch, u64)>,
}

/// Runs one seed, and adds its events to `story`.
///
/// # Errors
/// The first rule that broke.
pub fn run(seed: u64, story: Option<&mut Vec<String>>) -> Result<(), Violation> {
    let failed = |error: anyhow::Error| Violation { invariant: 0, message: format!("producers: {error:#}") };
    let replicas = (0..REPLICA_COUNT).map(|_| Replica::new()).collect::<Result<_>>().map_err(failed)?;
    let producer = |id| Producer {
        id: ProducerId(id),
        epoch: ProducerEpoch(0),
        next_sequence: 0,
        is_transactional: id % 2 == 1,
        is_open: false,
        transaction_number: 0,
        sent: Vec::new(),
    };
    let (producers, rng) = ((0..PRODUCER_COUNT).map(producer).collect(), Rng::new(seed ^ 0x9D0D));
    let mut model = Model { rng, now_ms: 0, replicas, producers, start: Offset::ZERO, end: Offset::ZERO, story };
    for _ in 0..STEP_COUNT {
        model.step().map_err(failed)?;
        model.check()?;
    }
    model.check_expiry()
}

impl Model<'_> {
    fn step(&mut self) -> Result<()> {
        let (producer, replica) = (self.rng.index(self.producers.len()), self.rng.index(REPLICA_COUNT));
        let now = self.wall();
        let event = match self.rng.below(100) {
            0..32 => self.write(producer)?,
            32..44 => self.end_transaction_or_epoch(producer)?,
            44..49 => {
                for _ in 0..self.rng.between(1, 2 * EXPIRATION_MS) {
                    self.append_record(RecordBatchBuilder::new(Compression::None))?;
                }
                "records without a producer are written".to_owned()
            }
            49..70 => {
                self.now_ms += *self.rng.pick(&[1, 5, EXPIRATION_MS, 100 * EXPIRATION_MS]).unwrap_or(&1);
                for replica in self.replicas.iter_mut().filter(|_| self.rng.chance(800)) {
                    replica.expire(MonoTime::ZERO.plus_ms(self.now_ms));
                }
                "time passes".to_owned()
            }
            70..81 => {
                self.replicas[replica].compact(now)?;
                format!("replica {replica} is compacted")
            }
            81..91 => {
                let source = self.rng.index(REPLICA_COUNT);
                self.replicas[replica] = self.replicas[source].copy(now)?;
                format!("replica {replica} is copied from {source}")
            }
            91..97 => {
                let is_clean = self.rng.chance(500);
                let restarted = self.replicas.remove(replica).restart(is_clean)?;
                self.replicas.insert(replica, restarted);
                format!("replica {replica} restarts, clean: {is_clean}")
            }
            _ => {
                self.start = self.start.max(self.end.plus(-(self.rng.below(8) as i64)));
                self.replicas.iter_mut().try_for_each(|replica| replica.trim(self.start))?;
                "the log is trimmed".to_owned()
            }
        };
        if let Some(story) = &mut self.story {
            story.push(format!("producers at {} ms, offsets {}..{}: {event}", self.now_ms, self.start, self.end));
        }
        Ok(())
    }

    fn write(&mut self, index: usize) -> Result<String> {
        let batch = self.producers[index].batch(0, self.end);
        let builder = RecordBatchBuilder::new(Compression::None).producer(
            batch.producer_id,
            batch.producer_epoch,
            batch.base_sequence,
        );
        self.append_record(if batch.transactional { builder.transactional() } else { builder })?;
        let producer = &mut self.producers[index];
        (producer.next_sequence, producer.is_open) = (producer.next_sequence + 1, producer.is_transactional);
        producer.sent.push((batch, self.now_ms));
        producer.sent.drain(..producer.sent.len().saturating_sub(IN_FLIGHT_MAX));
        Ok(format!("producer {index} writes sequence {} in epoch {}", batch.base_sequence, batch.producer_epoch))
    }

    /// A transaction may end without records here, and with a new epoch (KIP-890). An idempotent producer raises its own epoch.
    fn end_transaction_or_epoch(&mut self, index: usize) -> Result<String> {
        let (now, producer) = (self.wall(), &mut self.producers[index]);
        if self.rng.chance(300) {
            (producer.epoch, producer.next_sequence) = (ProducerEpoch(producer.epoch.0 + 1), 0);
            producer.sent.clear();
        }
        if !producer.is_transactional {
            return Ok(format!("producer {index} is in epoch {}", producer.epoch));
        }
        (producer.is_open, producer.transaction_number) = (false, producer.transaction_number + 1);
        let coordinator_epoch = producer.transaction_number;
        let record = match self.rng.chance(500) {
            true => ControlRecord::Commit { coordinator_epoch },
            false => ControlRecord::Abort { coordinator_epoch },
        };
        let event = format!("producer {index} gets {record:?} in epoch {}", producer.epoch);
        let marker = RecordBatchBuilder::marker(record, producer.id, producer.epoch, now)?;
        self.append(marker).map(|()| event)
    }

    /// Most keys repeat, and a few are written once, so that an old batch can outlive later ones.
    fn append_record(&mut self, mut builder: RecordBatchBuilder) -> Result<()> {
        let skew = *self.rng.pick(&[0, 0, 0, 0, -7, MONTH_MS, -MONTH_MS]).unwrap_or(&0);
        let key = if self.rng.chance(200) { self.end.0 } else { -1 };
        builder.append(Timestamp(self.wall().0 + skew), Some(&key.to_be_bytes()), Some(b"v"), &[]);
        self.append(builder)
    }

    fn append(&mut self, builder: RecordBatchBuilder) -> Result<()> {
        let (batch, now) = (builder.at(self.end, LeaderEpoch(0)).build()?, self.wall());
        self.end = self.end.plus(1);
        self.replicas.iter_mut().try_for_each(|replica| replica.append(&batch, now))
    }

    fn wall(&self) -> Timestamp {
        Timestamp(2 * MONTH_MS + self.now_ms as i64)
    }

    fn check(&self) -> Result<(), Violation> {
        for (index, replica) in self.replicas.iter().enumerate() {
            for producer in &self.producers {
                self.check_answers(replica, producer).map_err(|(invariant, what)| Violation {
                    invariant,
                    message: format!("replica {index}, producer {}: {what}", producer.id),
                })?;
            }
        }
        let states: Vec<_> = self
            .replicas
            .iter()
            .map(|replica| replica.log.producers().describe(ProducerId::NONE, usize::MAX))
            .collect();
        for (ours, theirs) in states.iter().flat_map(|ours| states.iter().map(move |theirs| (ours, theirs))) {
            if let Some(producer) = ours.contradicted_by(theirs, &(self.start.0..self.end.0)) {
                return Err(Violation { invariant: 29, message: format!("{producer:?} contradicts {theirs:?}") });
            }
        }
        Ok(())
    }

    fn check_answers(&self, replica: &Replica, producer: &Producer) -> Result<(), (u8, String)> {
        let state = replica.log.producers();
        let is_recent = |(batch, sent_ms): &&(ProducedBatch, u64)| {
            self.now_ms - sent_ms <= EXPIRATION_MS && (batch.base_offset >= self.start || replica.is_original)
        };
        for (batch, _) in producer.sent.iter().filter(is_recent) {
            match state.check(&ProducedBatch { base_offset: self.end, last_offset: self.end, ..*batch }) {
                Ok(Verdict::Duplicate(stored)) if stored.base_offset() == batch.base_offset => {}
                other => return Err((28, format!("a retry of offset {} gets {other:?}", batch.base_offset))),
            }
        }
        let answer = state.check(&producer.batch(0, self.end));
        if answer != Ok(Verdict::Append) {
            return Err((29, format!("its next batch gets {answer:?}")));
        }
        let has_recent = producer.sent.last().as_ref().is_some_and(is_recent);
        if has_recent && replica.is_original && state.check(&producer.batch(1, self.end)).is_ok() {
            return Err((29, "it may skip a sequence".to_owned()));
        }
        let is_open = state.transaction_state(producer.id).is_some_and(|found| found.is_open);
        let is_trimmed = producer.sent.last().is_some_and(|(batch, _)| batch.base_offset < self.start);
        if is_open != producer.is_open && (is_open || !is_trimmed) {
            return Err((29, format!("its transaction is open: {}, but the replica says {is_open}", producer.is_open)));
        }
        Ok(())
    }

    fn check_expiry(&mut self) -> Result<(), Violation> {
        for (index, replica) in self.replicas.iter_mut().enumerate() {
            for later_ms in [0, EXPIRATION_MS + 1] {
                replica.expire(MonoTime::ZERO.plus_ms(self.now_ms + later_ms));
            }
            let kept = replica.log.producer_state().into_iter().find(|found| found.open_txn_first_offset.is_none());
            if let Some(kept) = kept {
                return Err(Violation { invariant: 21, message: format!("replica {index} never forgets {kept:?}") });
            }
        }
        Ok(())
    }
}

impl Producer {
    /// Its next batch at `offset`, or the one after `skipped_count` others.
    fn batch(&self, skipped_count: i32, offset: Offset) -> ProducedBatch {
        ProducedBatch {
            producer_id: self.id,
            producer_epoch: self.epoch,
            base_sequence: self.next_sequence + skipped_count,
            base_offset: offset,
            last_offset: offset,
            max_timestamp: Timestamp::NONE,
            transactional: self.is_transactional,
            marker: None,
        }
    }
}

const REPLICA_COUNT: usize = 2;
const PRODUCER_COUNT: i64 = 4;
const STEP_COUNT: usize = 80;
const IN_FLIGHT_MAX: usize = 5;
const EXPIRATION_MS: u64 = 20;
const MONTH_MS: i64 = 30 * 24 * 3_600_000;
