//! Simulates an idempotent producer and the leader of a topic that validates schemas (invariant 53).
//!
//! The validation and the order of batches are the production machines. The registry is a list, of which the leader's copy has a
//! prefix. The log checks sequences as the storage does: a producer that it does not know may begin anywhere.

use std::collections::VecDeque;

use thalweg_broker::machine::api::schema_ids::{Freshness, Produced, SchemaId, Verdict};
use thalweg_broker::machine::partition::batch_order::{Attempt, BatchOrder, Gap};
use thalweg_model::topic_config::SchemaValidation;
use thalweg_model::{MonoTime, ProducerEpoch, ProducerId, Timestamp};
use thalweg_wire::compression::Compression;
use thalweg_wire::records::{RecordBatchBuilder, UnpackedBatch};

use crate::checker::Violation;
use crate::rng::Rng;

/// Runs one seed and appends its events to `trace`. Returns the number of appended batches.
///
/// # Errors
/// The first violation.
pub fn run(seed: u64, mut trace: Option<&mut Vec<String>>) -> Result<usize, Violation> {
    let (mut rng, mut scenario) = (Rng::new(seed).fork(), Scenario::default());
    for producer in 0..PRODUCER_COUNT {
        let batches = Vec::from_iter((0..BATCH_COUNT).map(|number| scenario.batch(&mut rng, producer, number)));
        // The producer has no acknowledgement from `first` on.
        let (mut first, mut in_flight) = (0, VecDeque::new());
        for step in 0.. {
            if in_flight.is_empty() {
                in_flight.extend(first..BATCH_COUNT);
            }
            let Some(number) = in_flight.pop_front() else { break };
            let is_healed = step >= FAULTY_STEP_COUNT;
            let batch = &batches[number];
            let mut verdict = scenario.decide(&mut rng, batch, is_healed);
            if verdict == Verdict::Accept && number != first && scenario.must_retry(batch, first > 0) {
                verdict = Verdict::Postpone;
            }

            if let Some(trace) = &mut trace {
                trace.push(format!("schemas: producer {producer}, batch {number}: {verdict:?}"));
            }
            match verdict {
                Verdict::Accept => {
                    ensure(batch.first_bad_index.is_none(), "a record without its schema is accepted")?;
                    ensure(number == first, "a batch overtakes a postponed one, or gets a sequence error")?;
                    first += 1;
                    scenario.appended_count += 1;
                }
                Verdict::Refuse { record_index, .. } => {
                    ensure(batch.first_bad_index == Some(record_index), "a registered schema is refused")?;
                    break;
                }
                Verdict::Postpone | Verdict::CatchUp => {
                    scenario.order.refused(batch.attempt);
                    ensure(step < FAULTY_STEP_COUNT + BATCH_COUNT, "a batch stays postponed")?;
                }
            }
        }
    }
    Ok(scenario.appended_count)
}

#[derive(Default)]
struct Scenario {
    now_ms: u64,
    /// By schema id.
    subjects: Vec<&'static str>,
    copied_count: usize,
    order: BatchOrder,
    appended_count: usize,
}

struct Batch {
    bytes: Vec<u8>,
    attempt: Attempt,
    first_bad_index: Option<i32>,
}

impl Scenario {
    /// Also registers schemas, as a serializer does just before it sends.
    fn batch(&mut self, rng: &mut Rng, producer: i64, number: usize) -> Batch {
        let (producer_id, epoch, sequence) = (ProducerId(producer), ProducerEpoch(0), number as i32 * RECORD_COUNT);
        let attempt = Attempt { producer_id, epoch, sequence, client_port: 0 };
        let mut builder = RecordBatchBuilder::new(Compression::None).producer(producer_id, epoch, sequence);
        let mut first_bad_index = None;
        for index in 0..RECORD_COUNT {
            if self.subjects.is_empty() || rng.chance(200) {
                self.subjects.push(if rng.chance(950) { SUBJECT } else { "other-value" });
            }
            let id = if rng.chance(500) { self.subjects.len() - 1 } else { rng.index(self.subjects.len()) };
            let prefix = [&[0][..], &(id as i32).to_be_bytes()].concat();
            let guid = [&[1][..], &(id as u128).to_be_bytes()].concat();
            let (text, is_registered) = (Some(&b"plain text"[..]), self.subjects[id] == SUBJECT);
            let (value, header, is_good) = match rng.below(60) {
                0 => (text, None, false),
                1 => (Some(&prefix[..]), text, false),
                2..8 => (None, None, true),
                8..16 => (text, Some(&prefix[..]), is_registered),
                16..24 => (text, Some(&guid[..]), is_registered),
                _ => (Some(&prefix[..]), None, is_registered),
            };
            builder.append(Timestamp(0), text, value, &[("__value_schema_id", header), ("trace", text)]);
            first_bad_index = first_bad_index.or((!is_good).then_some(index));
        }
        Batch { bytes: builder.build().expect("a small batch").to_vec(), attempt, first_bad_index }
    }

    /// As the broker's driver. Meanwhile the copy may advance, or start from nothing.
    fn decide(&mut self, rng: &mut Rng, batch: &Batch, is_healed: bool) -> Verdict {
        self.now_ms += rng.below(2_000);
        let advanced_count = (self.copied_count + rng.index(2)).min(self.subjects.len());
        self.copied_count = if rng.chance(50) { 0 } else { advanced_count };
        match self.ask(batch, Freshness::Unchecked) {
            Verdict::CatchUp if !is_healed && rng.chance(500) => self.ask(batch, Freshness::Unreachable),
            Verdict::CatchUp => {
                self.copied_count = self.subjects.len();
                self.ask(batch, Freshness::Current)
            }
            verdict => verdict,
        }
    }

    fn must_retry(&mut self, batch: &Batch, is_known: bool) -> bool {
        let now = MonoTime::ZERO.plus_ms(self.now_ms);
        let gap = if is_known { Gap::Rejected { has_written_to_leader: true } } else { Gap::Accepted };
        self.order.expire(now);
        self.order.must_retry(now, batch.attempt, gap)
    }

    fn ask(&self, batch: &Batch, freshness: Freshness) -> Verdict {
        let copy = &self.subjects[..self.copied_count];
        let lookup = |subject: &str, id| {
            let position = match id {
                SchemaId::Number(id) => id as usize,
                SchemaId::Guid(guid) => u128::from_be_bytes(guid) as usize,
            };
            copy.get(position).is_some_and(|known| *known == subject)
        };
        let produced = Produced {
            topic: "t",
            validation: SchemaValidation { keys: false, values: true },
            records: &UnpackedBatch::open(&batch.bytes).expect("a whole batch"),
        };
        produced.decide(freshness, &lookup)
    }
}

fn ensure(holds: bool, message: &str) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Violation { invariant: 53, message: message.to_owned() }) }
}

const SUBJECT: &str = "t-value";
const PRODUCER_COUNT: i64 = 20;
/// Of each producer, which has them all in flight.
const BATCH_COUNT: usize = 5;
const RECORD_COUNT: i32 = 3;
const FAULTY_STEP_COUNT: usize = 12;
