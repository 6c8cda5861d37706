//! A source, local logs and a driver for [`LinkCopy`], with seeded delays and faults.

use std::collections::BTreeMap;

use bytes::Bytes;
use thalweg_broker::machine::link::copy::{
    Answer, Assignment, Effect, Event, Expired, LinkCopy, LocalError, Mode, News, Read, Report, Retention, SourceTopic,
    Tail, Ticket, batches,
};
use thalweg_inspect::link::LinkedPartitionStatus;
use thalweg_model::late::{self, LateRange};
use thalweg_model::{LeaderEpoch, MonoTime, NodeId, Offset, PartitionIndex, Timestamp, TopicId, TopicName};
use thalweg_wire::batch::{BatchHeader, Batches, verify_crc};
use thalweg_wire::compression::Compression;
use thalweg_wire::records::{RecordBatchBuilder, Records};

use crate::rng::Rng;

pub struct World {
    pub machine: LinkCopy,
    pub now_ms: u64,
    pub rng: Rng,
    pub sources: Vec<Source>,
    pub locals: Vec<Local>,
    pub source_id: TopicId,
    /// For all partitions.
    pub template: Assignment,
    pub response_bytes: usize,
    /// Of the effects, this many in a hundred fail.
    pub fault_percent: u32,
    /// This many responses are still to be damaged.
    pub damage_count: u32,
    /// Its fetches never end.
    pub frozen_broker: Option<NodeId>,
    /// The appends of these partitions never end.
    pub stuck: Vec<usize>,
    pub fetch_count: usize,
    pub delay_ms_max: u64,
    /// How far the leader's wall clock is ahead.
    pub clock_error_ms: i64,
    /// The records that every source names as late.
    pub late: Vec<LateRange>,
    /// With the time at which each ends.
    running: Vec<(u64, Running)>,
    batch_count: u64,
    /// A batch of the source, and the bytes that are sent in its place.
    replaced: Option<(Bytes, Bytes)>,
}

pub struct Source {
    pub batches: Vec<Bytes>,
    pub start: Offset,
    pub end: Offset,
    /// Below `end` while a new leader waits for its followers.
    pub high_watermark: Option<Offset>,
    /// Until then it sends no records and no error, as while it waits for a bucket.
    pub slow_until_ms: u64,
    pub leader: NodeId,
    pub epoch: LeaderEpoch,
}

#[derive(Default)]
pub struct Local {
    pub batches: Vec<Bytes>,
    pub start: Offset,
    pub committed: Offset,
    pub failure: Option<String>,
    pub complete_at_ms: Option<i64>,
    pub expired: Expired,
    /// The first offset of each append that was no backlog.
    pub live_offsets: Vec<i64>,
}

enum Running {
    Remote(Effect),
    /// With the partition and the end that it commits.
    Local(Event, usize, Offset),
}

impl Local {
    pub fn end(&self) -> Offset {
        self.batches.last().map_or(Offset::ZERO, |last| header(last).next_offset())
    }

    /// The batches with records that no trim has deleted.
    pub fn readable(&self) -> Vec<Bytes> {
        self.records().into_iter().filter(|batch| header(batch).next_offset() > self.start).collect()
    }

    pub fn records(&self) -> Vec<Bytes> {
        self.batches.iter().filter(|batch| header(batch).record_count > 0).cloned().collect()
    }
}

impl World {
    /// Two source brokers lead the partitions in turn.
    pub fn new(seed: u64, partition_count: i32) -> World {
        let source = |index: i32| Source {
            batches: Vec::new(),
            start: Offset::ZERO,
            end: Offset::ZERO,
            high_watermark: None,
            slow_until_ms: 0,
            leader: NodeId(index % 2),
            epoch: LeaderEpoch(40),
        };
        let source_id = TopicId([2; 16]);
        World {
            machine: LinkCopy::new(Rng::new(seed).fork().jitter()),
            now_ms: 0,
            rng: Rng::new(seed),
            sources: (0..partition_count).map(source).collect(),
            locals: (0..partition_count).map(|_| Local::default()).collect(),
            source_id,
            template: Assignment {
                key: (TopicId([1; 16]), PartitionIndex(0)),
                topic: TopicName::new("t").unwrap(),
                source_id,
                epoch: LeaderEpoch(0),
                mode: Mode::Copy,
                tombstone_ms: None,
                follows_trims: false,
                retention: Retention::default(),
                expired: Expired::default(),
                complete_ms_ago: 0,
                is_reported: false,
            },
            response_bytes: 400,
            fault_percent: 0,
            damage_count: 0,
            frozen_broker: None,
            stuck: Vec::new(),
            fetch_count: 0,
            delay_ms_max: 30,
            clock_error_ms: 0,
            late: Vec::new(),
            running: Vec::new(),
            batch_count: 0,
            replaced: None,
        }
    }

    /// Each record's key is the number of its batch, and its value begins with that of the batch before.
    pub fn write(&mut self, index: usize, record_count: i64, padding: usize) {
        let source = &mut self.sources[index];
        let mut value = source.batches.last().map_or(vec![0; 8], |last| chain(last).1);
        value.resize(8 + padding, 0);
        self.batch_count += 1;
        let mut builder = RecordBatchBuilder::new(Compression::None).at(source.end, source.epoch);
        (0..record_count)
            .for_each(|_| builder.append(Timestamp(5), Some(&self.batch_count.to_be_bytes()), Some(&value), &[]));
        source.batches.push(builder.build().unwrap());
        source.end = source.end.plus(record_count);
    }

    pub fn elect(&mut self, index: usize) {
        let source = &mut self.sources[index];
        (source.leader, source.epoch) = (NodeId(1 - source.leader.0), LeaderEpoch(source.epoch.0 + 1));
    }

    /// An election that loses the last batches.
    pub fn truncate(&mut self, index: usize, batch_count: usize) {
        self.elect(index);
        let source = &mut self.sources[index];
        source.batches.truncate(source.batches.len().saturating_sub(batch_count));
        source.end = source.batches.last().map_or(source.start, |last| header(last).next_offset());
    }

    /// Another broker leads here, with some of the uncommitted batches.
    pub fn fail_over(&mut self) {
        for local in &mut self.locals {
            while local.end() > local.committed && self.rng.chance(500) {
                local.batches.pop();
            }
        }
        (self.machine, self.running) = (LinkCopy::new(self.rng.clone().jitter()), Vec::new());
        self.template.epoch.0 += 1;
    }

    pub fn run(&mut self, ms: u64) {
        self.assign();
        for _ in 0..ms / STEP_MS {
            self.now_ms += STEP_MS;
            let due: Vec<_> = self.running.extract_if(.., |(at, _)| *at <= self.now_ms).collect();
            for (_, running) in due {
                let event = self.finish(running);
                self.machine.handle(self.now(), event);
            }
            if self.now_ms.is_multiple_of(100) {
                self.machine.tick(self.now());
            }
            for effect in self.machine.take_effects(self.now()) {
                self.start(effect);
            }
        }
    }

    pub fn pause(&mut self, ms: u64) {
        self.template.mode = Mode::Hold;
        self.run(ms);
        self.template.mode = Mode::Copy;
    }

    /// Runs while the source sends `bytes` for one of its batches.
    pub fn run_with_bytes(&mut self, index: usize, batch: usize, bytes: Bytes) {
        self.replaced = Some((self.sources[index].batches[batch].clone(), bytes));
        self.run(3000);
    }

    pub fn status(&self) -> Vec<LinkedPartitionStatus> {
        self.machine.status(self.now(), |(_, index)| {
            self.locals.get(index.0 as usize).map(|local| local.start..local.committed)
        })
    }

    pub fn now(&self) -> MonoTime {
        MonoTime::ZERO.plus_ms(self.now_ms)
    }

    #[track_caller]
    pub fn assert_copied(&self, index: usize) {
        let (source, local) = (&self.sources[index], &self.locals[index]);
        assert_eq!((&local.failure, local.committed), (&None, source.end), "partition {index}");
        assert!(local.records() == source.batches, "partition {index} has other batches");
    }

    #[track_caller]
    pub fn assert_failed(&self, index: usize, text: &str) {
        let failure = &self.locals[index].failure;
        assert!(failure.as_ref().is_some_and(|failure| failure.contains(text)), "{failure:?}");
    }

    fn assign(&mut self) {
        let assignment = |(local, index): (&Local, i32)| Assignment {
            key: (self.template.key.0, PartitionIndex(index)),
            mode: if local.failure.is_some() { Mode::Hold } else { self.template.mode },
            complete_ms_ago: self.now_ms.cast_signed() + self.clock_error_ms - local.complete_at_ms.unwrap_or(0),
            is_reported: local.complete_at_ms.is_some(),
            expired: local.expired,
            ..self.template.clone()
        };
        let assignments = self.locals.iter().zip(0..).map(assignment).collect();
        self.machine.assign(self.now(), assignments);
    }

    fn is_faulty(&mut self) -> bool {
        self.rng.chance(10 * self.fault_percent)
    }

    fn start(&mut self, effect: Effect) {
        let mut at = self.now_ms + self.rng.between(0, self.delay_ms_max);
        let running = match effect {
            Effect::Inspect(ticket)
            | Effect::Append { ticket, .. }
            | Effect::Compare { ticket, .. }
            | Effect::Trim(ticket, _)
            | Effect::Clear(ticket) => {
                let index = place(ticket);
                if matches!(effect, Effect::Append { .. }) && self.stuck.contains(&index) {
                    at = u64::MAX;
                }
                let event = self.on_log(index, effect);
                Running::Local(event, index, self.locals[index].end())
            }
            Effect::Fetch { broker, .. } => {
                self.fetch_count += 1;
                if self.frozen_broker == Some(broker) {
                    at = u64::MAX;
                }
                Running::Remote(effect)
            }
            Effect::LookUp(_) | Effect::Report(_) => Running::Remote(effect),
        };
        self.running.push((at, running));
    }

    fn on_log(&mut self, index: usize, effect: Effect) -> Event {
        let fault = if self.is_faulty() { Err(LocalError::Passing("disk".to_owned())) } else { Ok(()) };
        let local = &mut self.locals[index];
        let (start, end) = (local.start, local.end());
        match effect {
            Effect::Inspect(ticket) => {
                let last = local.batches.last().map(header).filter(|_| end > start);
                let last_arrival = late::last_arrival(&self.late, end.plus(-1)..end);
                let records_from = local.readable().first().map_or(end, |first| header(first).base_offset).max(start);
                Event::Inspected(
                    ticket,
                    fault.map(|()| Tail { start, records_from, end, last, last_arrival, open_transaction_count: 0 }),
                )
            }
            Effect::Append { ticket, response, write } if write.from == end && fault.is_ok() => {
                assert_eq!(write.late, self.late);
                local.live_offsets.extend(write.is_live.then_some(write.from.0));
                let fillers = batches::fillers(write.from..write.fill_to, Timestamp::NONE);
                let copied = Batches::new(&write.batches).map(|batch| write.batches.slice_ref(batch.unwrap().1));
                for batch in fillers.map(|filler| Bytes::copy_from_slice(&filler)).chain(copied) {
                    verify_crc(&batch).unwrap();
                    assert!(header(&batch).base_offset >= local.end());
                    assert!(header(&batch).last_offset().since(local.end()) <= i64::from(i32::MAX));
                    local.batches.push(batch);
                }
                Event::Appended { ticket, response, outcome: Ok(0) }
            }
            Effect::Append { ticket, response, .. } => {
                Event::Appended { ticket, response, outcome: Err(LocalError::Passing("refused".to_owned())) }
            }
            Effect::Compare { ticket, response, batch } => Event::Compared {
                ticket,
                response,
                agrees: fault.map(|()| batches::agree(local.batches.last().unwrap(), &batch)),
            },
            Effect::Trim(ticket, to) => {
                assert!(to <= local.committed);
                local.start = if fault.is_ok() { to.max(start) } else { start };
                Event::Trimmed(ticket, fault.ok().map(|()| local.start))
            }
            Effect::Clear(ticket) => Event::Cleared(ticket, fault.map(|()| end)),
            Effect::LookUp(_) | Effect::Fetch { .. } | Effect::Report(_) => unreachable!(),
        }
    }

    fn finish(&mut self, running: Running) -> Event {
        let is_faulty = self.is_faulty();
        match running {
            Running::Local(event, index, end) => {
                if matches!(event, Event::Appended { outcome: Ok(_), .. } | Event::Inspected(_, Ok(_))) {
                    self.locals[index].committed = self.locals[index].committed.max(end);
                }
                event
            }
            Running::Remote(Effect::LookUp(_)) if is_faulty => Event::LookedUp(Err("down".to_owned())),
            Running::Remote(Effect::LookUp(_)) => {
                let leaders = self.sources.iter().map(|source| Some((source.leader, source.epoch))).collect();
                let topic = SourceTopic::Found { id: self.source_id, leaders };
                Event::LookedUp(Ok(BTreeMap::from([("t".to_owned(), topic)])))
            }
            Running::Remote(Effect::Fetch { broker, .. }) if is_faulty => {
                Event::Fetched(broker, Err("down".to_owned()))
            }
            Running::Remote(Effect::Fetch { broker, reads, .. }) => {
                let mut sent = 0;
                Event::Fetched(
                    broker,
                    Ok(reads.iter().map(|read| Some(self.answer(broker, read, &mut sent))).collect()),
                )
            }
            Running::Remote(Effect::Report(_)) if is_faulty => Event::Reported(false),
            Running::Remote(Effect::Report(reports)) => {
                for Report { ticket, news } in reports {
                    let local = &mut self.locals[place(ticket)];
                    match news {
                        News::Failed(failure) => local.failure = Some(failure),
                        News::Complete(at_ms) => local.complete_at_ms = Some(at_ms),
                        News::Expired(expired) => local.expired = local.expired.max(expired),
                        News::Cleared(_) => self.template.mode = Mode::Hold,
                    }
                }
                self.assign();
                Event::Reported(true)
            }
            Running::Remote(_) => unreachable!(),
        }
    }

    /// As Kafka: the limit cuts a batch, unless that is the first of the response.
    fn answer(&mut self, broker: NodeId, read: &Read, sent: &mut usize) -> Answer {
        let source = &self.sources[place(read.ticket)];
        if (broker, read.source_epoch, read.source_id) != (source.leader, source.epoch, self.source_id) {
            return Answer::Error("fenced".to_owned());
        }
        let (start, end) = (source.start, source.high_watermark.unwrap_or(source.end));
        if read.offset < start || read.offset > source.end {
            return Answer::OutOfRange { start, end };
        }
        if self.now_ms < source.slow_until_ms {
            return Answer::Records { start, end, records: Bytes::new(), late: Vec::new() };
        }
        let (mut records, mut limit) = (Vec::new(), self.response_bytes.saturating_sub(*sent));
        for batch in source.batches.iter().filter(|batch| (read.offset..end).contains(&header(batch).last_offset())) {
            let batch =
                self.replaced.as_ref().filter(|(original, _)| original == batch).map_or(batch, |(_, bytes)| bytes);
            if *sent + records.len() == 0 {
                limit = limit.max(batch.len());
            }
            records.extend_from_slice(&batch[..batch.len().min(limit - records.len())]);
        }
        *sent += records.len();
        if self.damage_count > 0 && records.len() > 70 && self.rng.chance(100) {
            self.damage_count -= 1;
            records[70] ^= 1;
        }
        Answer::Records { start, end, records: records.into(), late: self.late.clone() }
    }
}

pub fn header(batch: &Bytes) -> BatchHeader {
    BatchHeader::read(batch).unwrap()
}

/// The numbers of the batch before this one at the source, and of this one.
pub fn chain(batch: &Bytes) -> (Vec<u8>, Vec<u8>) {
    let record = Records::open(batch, usize::MAX).unwrap().next().unwrap().unwrap();
    (record.value.unwrap()[..8].to_vec(), record.key.unwrap().to_vec())
}

fn place(ticket: Ticket) -> usize {
    ticket.key.1.0 as usize
}

const STEP_MS: u64 = 10;
