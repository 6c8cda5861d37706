//! Simulates `retention.groups` on the production registry, hold and expiry rules (invariants 50 and 51).
//!
//! One partition lies on disk or partly in a bucket. Brokers hear late of elections and of the key, and their answers are delayed or
//! lost. Every record is old enough to expire, as after a jump of all clocks.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use thalweg_broker::machine::partition::hold::{ANSWER_AGE_MAX, Answer};
use thalweg_broker::machine::tier::upload::retention::Expiry;
use thalweg_coordinator::registry::context::{Context, Seed};
use thalweg_coordinator::registry::retention_groups::read_offsets;
use thalweg_coordinator::registry::state::State;
use thalweg_coordinator::registry::{Machine, features};
use thalweg_model::clock::TimeBounds;
use thalweg_model::topic_config::retention_groups::KEY;
use thalweg_model::{MonoTime, NodeId, Offset, PartitionIndex, Timestamp, TopicConfig, TopicId};
use thalweg_proto::v1;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{Record, record};
use thalweg_storage::LogConfig;
use thalweg_storage::retention::{SegmentAge, decide};

use crate::checker::Violation;
use crate::rng::Rng;

/// Runs one seed and appends its events to `trace`. Returns the number of checks that deleted records.
///
/// # Errors
/// The first invariant that was violated.
pub fn run(seed: u64, mut trace: Option<&mut Vec<String>>) -> Result<usize, Violation> {
    let mut scenario = Scenario::new(seed);
    for _ in 0..STEP_COUNT {
        let event = scenario.step();
        if let Some(trace) = &mut trace {
            trace.push(format!(
                "retention {} ms, log {}..{}: {event}",
                scenario.now.0 / 1_000_000,
                scenario.start,
                scenario.end
            ));
        }
        scenario.observe()?;
        (0..BROKER_COUNT).try_for_each(|broker| scenario.check_sometimes(broker))?;
    }
    scenario.heal()?;
    Ok(scenario.deletion_count)
}

struct Scenario {
    rng: Rng,
    now: MonoTime,
    registry: Machine,
    leader: usize,
    brokers: [Broker; BROKER_COUNT],
    is_tiered: bool,
    start: i64,
    end: i64,
    named: Vec<String>,
    /// Each group's last acknowledged commit.
    positions: BTreeMap<&'static str, i64>,
    /// How far all named groups had read, after each step.
    read_ends: Vec<(MonoTime, i64)>,
    deletion_count: usize,
}

/// Each acts as if it led.
#[derive(Default)]
struct Broker {
    named: Vec<String>,
    answer: Answer,
    delayed: Vec<Answer>,
}

impl Scenario {
    fn new(seed: u64) -> Scenario {
        let mut rng = Rng::new(seed).fork();
        let (now, registry, leader, brokers, start, end, named, positions, read_ends, deletion_count) =
            Default::default();
        let is_tiered = rng.chance(500);
        let mut scenario = Scenario {
            rng,
            now,
            registry,
            leader,
            brokers,
            is_tiered,
            start,
            end,
            named,
            positions,
            read_ends,
            deletion_count,
        };
        let level = v1::FeatureRecord { name: features::VERSION.to_owned(), level: features::LEVEL };
        scenario.store(record::Kind::Feature(level));
        let topic = v1::TopicRecord { name: TOPIC.to_owned(), topic_id: ID.0.to_vec().into(), ..Default::default() };
        scenario.store(record::Kind::Topic(topic));
        scenario.elect();
        scenario.name_groups();
        scenario.brokers.iter_mut().for_each(|broker| broker.named.clone_from(&scenario.named));
        scenario
    }

    fn step(&mut self) -> String {
        self.now = self.now.plus_ms(self.rng.below(2_000));
        self.end += self.rng.below(8) as i64;
        let (broker, group) = (self.rng.index(BROKER_COUNT), GROUPS[self.rng.index(GROUPS.len())]);
        match self.rng.below(30) {
            0 => self.elect(),
            1 => self.name_groups(),
            2 => self.expire_offsets(),
            3 => {
                self.apply(Kind::DeleteGroup(v1::DeleteGroup { group_id: group.to_owned() }));
                self.positions.remove(group);
                format!("{group} is deleted")
            }
            4 => self.commit(group, FAR_OFFSET),
            5..9 => {
                self.brokers[broker].named.clone_from(&self.named);
                format!("broker {broker} hears of the key")
            }
            9..18 => {
                let offset = self.rng.between(self.start.unsigned_abs(), self.end.unsigned_abs());
                self.commit(group, offset as i64)
            }
            _ => {
                let (answer, asker) = (self.answer(broker), &mut self.brokers[broker]);
                asker.delayed.push(answer);
                if self.rng.chance(800) {
                    let last = asker.delayed.len() - 1;
                    asker.answer = asker.delayed.remove(if self.rng.chance(800) { last } else { 0 });
                }
                format!("broker {broker} asks, and has {:?}", asker.answer)
            }
        }
    }

    fn elect(&mut self) -> String {
        self.leader = self.rng.index(BROKER_COUNT);
        let replicas = Vec::from_iter(0..BROKER_COUNT as i32);
        self.store(record::Kind::Partition(v1::PartitionRecord {
            topic_id: ID.0.to_vec().into(),
            leader: self.leader as i32,
            isr: replicas.clone(),
            replicas,
            ..Default::default()
        }));
        format!("broker {} leads", self.leader)
    }

    fn name_groups(&mut self) -> String {
        let bits = self.rng.between(1, 7);
        self.named = (0..GROUPS.len()).filter(|at| bits & (1 << at) != 0).map(|at| GROUPS[at].to_owned()).collect();
        self.store(record::Kind::Config(v1::ConfigRecord {
            resource: v1::config_record::Resource::Topic.into(),
            name: TOPIC.to_owned(),
            key: KEY.to_owned(),
            value: Some(self.named.join(",")),
        }));
        format!("the key names {:?}", self.named)
    }

    fn commit(&mut self, group: &'static str, offset: i64) -> String {
        let (group_id, topic) = (group.to_owned(), TOPIC.to_owned());
        self.apply(if group == SHARE_GROUP {
            let offsets = vec![v1::ShareOffset { topic, partition: 0, start_offset: offset }];
            let reset = v1::ShareReset { group_id, offsets, ..Default::default() };
            Kind::Share(v1::ShareCommand { action: Some(v1::share_command::Action::Reset(reset)) })
        } else {
            let offsets = vec![v1::CommitOffset { topic, offset, ..Default::default() }];
            Kind::CommitOffsets(v1::GroupCommit { group_id, generation_id: -1, offsets, ..Default::default() })
        });
        self.positions.insert(group, offset);
        format!("{group} commits {offset}")
    }

    fn expire_offsets(&mut self) -> String {
        let group_ids = GROUPS.map(str::to_owned).to_vec();
        self.apply(Kind::ExpireOffsets(v1::ExpireOffsets { group_ids: group_ids.clone(), retention_ms: 0 }));
        let expiry = Kind::ExpireShareGroups(v1::ShareExpiry { group_ids, retention_ms: 0 });
        self.apply(expiry.clone());
        let drained = self.registry.state().all_records().filter_map(|record| match record.kind {
            Some(record::Kind::SharePartition(one)) => Some(v1::SharePartitionRecord { is_drained: true, ..one }),
            _ => None,
        });
        let report = v1::DrainedReport { leader_id: self.leader as i32, partitions: drained.collect() };
        self.apply(Kind::ReportDrained(report));
        self.apply(expiry);
        self.positions.retain(|group, _| self.named.iter().any(|named| named == group));
        "offsets expire".to_owned()
    }

    fn answer(&self, broker: usize) -> Answer {
        Answer::new(self.now, read_offsets(self.registry.state(), NodeId(broker as i32)).collect())
    }

    fn observe(&mut self) -> Result<(), Violation> {
        let committed_offsets =
            Vec::from_iter(self.named.iter().map(|group| self.positions.get(group.as_str()).copied().unwrap_or(-1)));
        let stored =
            Vec::from_iter(read_offsets(self.registry.state(), NodeId(self.leader as i32)).flat_map(|row| row.offsets));
        if stored != committed_offsets {
            return Err(Violation {
                invariant: KEPT,
                message: format!("the offsets are {stored:?}, not {committed_offsets:?}"),
            });
        }
        let read = committed_offsets.into_iter().map(|offset| if offset == FAR_OFFSET { 0 } else { offset });
        self.read_ends.push((self.now, read.min().unwrap_or(0)));
        self.read_ends.retain(|(at, _)| self.now.since(*at) <= ANSWER_AGE_MAX);
        Ok(())
    }

    fn check_sometimes(&mut self, broker: usize) -> Result<(), Violation> {
        let start = if self.rng.chance(300) { self.start_after_check(broker) } else { self.start };
        if start > self.start {
            if self.read_ends.iter().all(|(_, read_end)| *read_end < start) {
                return Err(Violation {
                    invariant: KEPT,
                    message: format!("broker {broker} deletes unread records below {start}"),
                });
            }
            (self.start, self.deletion_count) = (start, self.deletion_count + 1);
        }
        Ok(())
    }

    /// Each broker has segments of its own size.
    fn start_after_check(&mut self, broker: usize) -> i64 {
        let (Broker { named, answer, .. }, end) = (&self.brokers[broker], Offset(self.end));
        let read_end = answer.hold((ID, PartitionIndex(0)), named, end, &|_| None, self.now).read_end();
        let segments = Vec::from_iter((self.start..self.end).step_by(broker + 5).map(|base| SegmentAge {
            base_offset: Offset(base),
            next_offset: Offset(base + broker as i64 + 5).min(end),
            size_bytes: 1,
            newest: Some(Timestamp(0)),
        }));
        if !self.is_tiered {
            let seen = Vec::from_iter(segments.iter().map(|segment| segment.if_read(read_end)));
            let (gone, _) = decide(&seen, TIME, end, Offset(self.start), &CONFIGS.1);
            return gone.last().map_or(self.start, |(segment, _)| segment.next_offset.0);
        }
        let uploaded = &segments[..self.rng.index(segments.len() + 1)];
        let end_offset = uploaded.last().map_or(self.start, |last| last.next_offset.0);
        let head = v1::BucketHead { log_start_offset: self.start, end_offset, ..Default::default() };
        let mut expiry = Expiry::new(&head, 0, &CONFIGS.0, TimeBounds::exact(TIME), read_end);
        let entry = |one: &SegmentAge| v1::ObjectEntry { end_offset: one.next_offset.0, ..Default::default() };
        if uploaded.iter().all(|one| expiry.object(&entry(one))) {
            expiry.segments(&segments, end);
        }
        expiry.log_start_offset().0
    }

    fn heal(&mut self) -> Result<(), Violation> {
        for group in GROUPS {
            self.commit(group, self.end);
        }
        self.brokers[self.leader] =
            Broker { named: self.named.clone(), answer: self.answer(self.leader), delayed: Vec::new() };
        if self.start_after_check(self.leader) < self.end {
            return Err(Violation {
                invariant: RELEASED,
                message: "records that all groups have read stay".to_owned(),
            });
        }
        Ok(())
    }

    /// Also rebuilds the registry from its records, as a coordinator does after a restart.
    fn store(&mut self, kind: record::Kind) {
        let mut state = State::default();
        for record in self.registry.state().all_records().chain([Record { kind: Some(kind) }]) {
            state.replay_record(&record).expect("a well-formed record");
        }
        self.registry = Machine::restored(state, self.registry.progress());
    }

    fn apply(&mut self, kind: Kind) {
        let context = Context { index: 0, time: TIME, seed: Seed::new(self.rng.next_u64(), 0), default_min_isr: 1 };
        self.registry.execute(&context, &features::command(kind)).expect("a command of this level");
    }
}

static CONFIGS: LazyLock<(TopicConfig, LogConfig)> = LazyLock::new(Default::default);

const KEPT: u8 = 50;
const RELEASED: u8 = 51;
const TOPIC: &str = "t";
const ID: TopicId = TopicId([1; 16]);
const SHARE_GROUP: &str = "workers";
const GROUPS: [&str; 3] = ["audit", "billing", SHARE_GROUP];
const FAR_OFFSET: i64 = 1 << 40;
const TIME: Timestamp = Timestamp(1_800_000_000_000);
const BROKER_COUNT: usize = 2;
const STEP_COUNT: usize = 200;
