//! Simulates that an undeletion loses no committed record without saying so, and that a running group skips none (invariants 61
//! and 62), on the production registry.
//!
//! The logs, their replication and the group's member are modelled. Each topic has one partition on three brokers.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_coordinator::registry::election::Partition;
use thalweg_coordinator::registry::outcome::Outcome;
use thalweg_coordinator::registry::state::id_bytes;
use thalweg_model::{NodeId, TopicId};
use thalweg_proto::v1;
use thalweg_proto::v1::command::Kind;

use crate::checker::Violation;
use crate::rng::Rng;
use crate::starts::registry::Registry;

/// Runs one seed and appends its events to `trace`. Returns how often a topic with committed records was restored whole.
///
/// # Errors
/// A replica that may be elected lacks a committed record, or the group's offset has passed a record that it has not read.
pub fn run(seed: u64, mut trace: Option<&mut Vec<String>>) -> Result<usize, Violation> {
    let (topics, member, read, next_value, restored_count) = Default::default();
    let (rng, registry) = (Rng::new(seed).fork(), Registry::new());
    let mut scenario = Scenario { rng, registry, topics, member, read, next_value, restored_count };
    BROKERS.into_iter().for_each(|broker| scenario.start(broker, broker.0 > 1));
    scenario.join();
    for _ in 0..STEP_COUNT {
        let event = scenario.step();
        if let Some(trace) = &mut trace {
            trace.push(format!("undeletion: {event}"));
        }
        scenario.check()?;
    }
    Ok(scenario.restored_count)
}

struct Scenario {
    rng: Rng,
    registry: Registry,
    /// The live one and the deleted ones.
    topics: BTreeMap<TopicId, Topic>,
    member: Member,
    /// The values that the group has read.
    read: BTreeSet<u64>,
    next_value: u64,
    restored_count: usize,
}

#[derive(Default)]
struct Topic {
    logs: BTreeMap<NodeId, Log>,
    committed: Log,
    /// The partition's leader would lower the group's offset, which is not modelled.
    has_lost: bool,
}

/// Each record's leader epoch and value.
type Log = Vec<(i32, u64)>;

/// It knows its partition by name, as classic consumers do.
#[derive(Default)]
struct Member {
    generation_id: i32,
    position: Option<usize>,
}

impl Scenario {
    fn step(&mut self) -> String {
        let broker = BROKERS[self.rng.index(BROKERS.len())];
        let is_up = self.registry.state().is_eligible(broker);
        match (self.rng.below(40), self.live()) {
            (0..4, _) if is_up => {
                let broker_epoch = self.broker(broker).epoch;
                self.registry.apply(Kind::FenceBroker(v1::FenceBroker { broker_id: broker.0, broker_epoch }));
                format!("broker {broker} fails")
            }
            (0..8, _) if !is_up => {
                let is_wiped = self.rng.chance(100);
                self.start(broker, is_wiped);
                format!("broker {broker} returns; with a new disk: {is_wiped}")
            }
            (8, _) => {
                self.registry.restart();
                "the coordinator restarts".to_owned()
            }
            (9..11, Some(_)) => {
                let topics = vec![v1::TopicRef { name: NAME.to_owned(), ..Default::default() }];
                self.registry.apply(Kind::DeleteTopics(v1::DeleteTopics { topics, ..Default::default() }));
                "the topic is deleted".to_owned()
            }
            (9..12, None) if is_up => self.create(),
            (12, _) | (13..18, None) => self.undelete(),
            (13..19, Some(live)) => self.append(live),
            (19..32, Some(live)) if is_up => self.fetch(live, broker),
            (32..37, Some((id, _))) => self.read(id),
            (37.., _) => self.commit(),
            _ => "nothing happens".to_owned(),
        }
    }

    fn start(&mut self, broker: NodeId, is_wiped: bool) {
        let stored = self.broker(broker);
        let mut dir_id = stored.log_dir_ids.first().cloned().unwrap_or_default();
        if is_wiped {
            self.next_value += 1;
            dir_id = u128::from(self.next_value).to_be_bytes().to_vec().into();
            self.topics.values_mut().for_each(|topic| drop(topic.logs.remove(&broker)));
        }
        let request = Some(v1::RegisterBrokerRequest {
            broker_id: broker.0,
            incarnation: stored.incarnation + 1,
            boot_id: "b".to_owned(),
            log_dirs: vec![v1::LogDir { dir_id, ..Default::default() }],
            endpoints: vec![v1::Endpoint { host: "h".into(), port: 1, ..Default::default() }],
            metadata_index: stored.epoch.unsigned_abs(),
            levels: Some(v1::Levels::ours()),
            ..Default::default()
        });
        self.registry.apply(Kind::RegisterBroker(v1::RegisterBroker { request }));
        let broker_epoch = self.broker(broker).epoch;
        self.registry.apply(Kind::UnfenceBroker(v1::UnfenceBroker { broker_id: broker.0, broker_epoch }));
    }

    /// The member notices a new topic, and asks for its position there.
    fn create(&mut self) -> String {
        let topic = v1::NewTopic { name: NAME.to_owned(), partitions: 1, replication_factor: 3, ..Default::default() };
        self.registry.apply(Kind::CreateTopics(v1::CreateTopics { topics: vec![topic], partitions_max: 1 }));
        let (id, _) = self.live().expect("a broker is alive");
        self.topics.insert(id, Topic { logs: BROKERS.map(|broker| (broker, Log::new())).into(), ..Topic::default() });
        self.member.position = None;
        format!("topic {id} is created")
    }

    fn append(&mut self, (id, partition): (TopicId, Partition)) -> String {
        let Some(leader) = partition.leader else { return "no leader takes a record".to_owned() };
        self.next_value += 1;
        let record = (partition.leader_epoch.0, self.next_value);
        self.topics.entry(id).or_default().logs.entry(leader).or_default().push(record);
        format!("broker {leader} appends {record:?}")
    }

    /// A follower truncates, copies some records and joins the ISR if it has all. Then the high watermark moves.
    fn fetch(&mut self, (id, partition): (TopicId, Partition), follower: NodeId) -> String {
        let Some(leader) = partition.leader else { return "no leader serves a fetch".to_owned() };
        let logs = &mut self.topics.entry(id).or_default().logs;
        let source = logs.entry(leader).or_default().clone();
        let log = logs.entry(follower).or_default();
        let end = (common(log, &source) + 1 + self.rng.index(3)).min(source.len());
        if follower != leader {
            *log = source[..end].to_vec();
        }
        if *log == source && !partition.isr.contains(&follower) {
            let member = |id: &NodeId| v1::IsrMember { broker_id: id.0, broker_epoch: self.broker(*id).epoch };
            let partitions = vec![v1::PartitionIsr {
                topic_id: id_bytes(id),
                leader_epoch: partition.leader_epoch.0,
                partition_epoch: partition.partition_epoch.0,
                isr: partition.isr.iter().chain([&follower]).map(member).collect(),
                ..Default::default()
            }];
            let broker_epoch = self.broker(leader).epoch;
            self.registry.apply(Kind::AlterIsr(v1::AlterIsrRequest { broker_id: leader.0, broker_epoch, partitions }));
        }

        let isr = self.live().map(|(_, partition)| partition.isr).unwrap_or_default();
        let Topic { logs, committed, .. } = self.topics.entry(id).or_default();
        let copied = isr.iter().map(|id| logs.get(id).map_or(0, |log| common(log, &source))).min().unwrap_or(0);
        if isr.len() >= 2 && copied > committed.len() {
            *committed = source[..copied].to_vec();
        }
        format!("broker {follower} fetches; the ISR is {isr:?}, and {} records are committed", committed.len())
    }

    /// A broker may have given its log up for space, and a live one may not answer.
    fn undelete(&mut self) -> String {
        let restorable = self.registry.state().all_records().filter_map(|record| match record.kind? {
            v1::record::Kind::Restorable(v1::RestorableRecord {
                topic_id,
                part: Some(v1::restorable_record::Part::Topic(topic)),
                ..
            }) => Some((TopicId(topic_id[..].try_into().ok()?), topic.index)),
            _ => None,
        });
        let Some((id, index)) = self.rng.pick(&Vec::from_iter(restorable)).copied() else {
            return "no topic can be restored".to_owned();
        };
        let mut brokers = Vec::new();
        for broker in BROKERS {
            let (stored, logs) = (self.broker(broker), &mut self.topics.entry(id).or_default().logs);
            if self.rng.chance(50) {
                logs.remove(&broker);
            }
            if !stored.fenced && self.rng.chance(900) {
                let logs = Vec::from_iter(logs.get(&broker).map(|log| v1::HeldLog {
                    leader_epoch: log.last().map_or(-1, |(epoch, _)| *epoch),
                    log_end_offset: log.len() as i64,
                    is_whole: true,
                    ..Default::default()
                }));
                brokers.push(v1::HeldLogs { broker_id: broker.0, broker_epoch: stored.epoch, logs });
            }
        }

        let event = format!("{id} is undeleted from {brokers:?}");
        let command = v1::UndeleteTopic {
            topic_id: id_bytes(id),
            index,
            name: NAME.to_owned(),
            replaced_id: self.live().map(|(id, _)| id_bytes(id)).unwrap_or_default(),
            accepts_loss: self.rng.chance(200),
            brokers,
            deleter: None,
        };
        let kind = Some(v1::restorable_change::Kind::Undelete(Box::new(command)));
        let Outcome::Undeleted { response, .. } =
            self.registry.attempt(Kind::ChangeRestorable(v1::RestorableChange { kind }))
        else {
            return format!("refused: {event}");
        };
        let topic = self.topics.entry(id).or_default();
        if response.partitions[0].is_complete {
            self.restored_count += usize::from(!topic.committed.is_empty());
        } else {
            (topic.has_lost, topic.committed) = (true, Log::new());
        }
        event
    }

    /// Beyond the log's end the member resets to that end.
    fn read(&mut self, id: TopicId) -> String {
        let (stored, committed) = (self.stored_offset(), &self.topics[&id].committed);
        let position = self.member.position.or(stored).unwrap_or(usize::MAX).min(committed.len());
        let record = committed.get(position);
        self.read.extend(record.map(|(_, value)| *value));
        self.member.position = Some(position + usize::from(record.is_some()));
        format!("the member reads {record:?} at {position}")
    }

    fn commit(&mut self) -> String {
        let Some(position) = self.member.position else { return "the member has no position".to_owned() };
        let outcome = self.registry.apply(Kind::CommitOffsets(v1::GroupCommit {
            group_id: GROUP.to_owned(),
            generation_id: self.member.generation_id,
            member_id: MEMBER.to_owned(),
            offsets: vec![v1::CommitOffset { topic: NAME.to_owned(), offset: position as i64, ..Default::default() }],
            ..Default::default()
        }));
        let is_fenced = matches!(outcome, Outcome::Committed(result) if result.errors[0].code == UNKNOWN_MEMBER_ID);
        if is_fenced {
            self.join();
        }
        format!("the member commits {position}; it has to join again: {is_fenced}")
    }

    fn join(&mut self) {
        let generation_id = self.registry.state().group(GROUP).map_or(0, |group| group.generation_id) + 1;
        // A `ConsumerProtocolSubscription` of version 0.
        let metadata = [&[0, 0, 0, 0, 0, 1, 0, NAME.len() as u8], NAME.as_bytes(), &[0xff; 4]].concat().into();
        let protocols = vec![v1::GroupProtocol { name: "range".to_owned(), metadata }];
        let group = Some(v1::GroupRecord {
            group_id: GROUP.to_owned(),
            protocol_type: "consumer".to_owned(),
            generation_id,
            members: vec![v1::GroupMember { member_id: MEMBER.to_owned(), protocols, ..Default::default() }],
            ..Default::default()
        });
        self.registry.apply(Kind::SaveGeneration(v1::SaveGeneration { group }));
        self.member = Member { generation_id, position: None };
    }

    fn check(&self) -> Result<(), Violation> {
        let Some((id, partition)) = self.live() else { return Ok(()) };
        let Topic { logs, committed, has_lost } = &self.topics[&id];
        let lacks = |broker: &&NodeId| logs.get(*broker).map_or(0, |log| common(log, committed)) < committed.len();
        if let Some(broker) = partition.isr.iter().chain(&partition.elr).find(lacks) {
            let message = format!("broker {broker} may be elected, and lacks some of {committed:?}");
            return Err(Violation { invariant: 61, message });
        }
        let passed = committed.iter().take(self.stored_offset().unwrap_or(usize::MAX));
        match passed.filter(|_| !has_lost).find(|(_, value)| !self.read.contains(value)) {
            Some(record) => Err(Violation { invariant: 62, message: format!("the group has skipped {record:?}") }),
            None => Ok(()),
        }
    }

    fn live(&self) -> Option<(TopicId, Partition)> {
        let id = self.registry.state().topic(NAME)?.id;
        Some((id, self.registry.state().partition(id, 0)?.clone()))
    }

    fn broker(&self, id: NodeId) -> v1::BrokerRecord {
        self.registry.state().broker(id).cloned().unwrap_or_default()
    }

    fn stored_offset(&self) -> Option<usize> {
        usize::try_from(self.registry.state().offset(GROUP, NAME, 0)?.offset).ok()
    }
}

/// How many records two logs share from their start.
fn common(one: &Log, other: &Log) -> usize {
    one.iter().zip(other).take_while(|(a, b)| a == b).count()
}

const BROKERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const NAME: &str = "orders";
const GROUP: &str = "g";
const MEMBER: &str = "member";
const UNKNOWN_MEMBER_ID: i32 = 25;
const STEP_COUNT: usize = 300;
