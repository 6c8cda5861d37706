//! The production session and registry, with a queue in place of Raft.

use std::collections::{BTreeMap, VecDeque};

use thalweg_coordinator::CoordinatorSettings;
use thalweg_coordinator::registry::context::{Context, Seed};
use thalweg_coordinator::registry::features::command;
use thalweg_coordinator::registry::outcome::Outcome;
use thalweg_coordinator::registry::{Machine, features};
use thalweg_coordinator::session::events::{Call, Effect, Event, Reply};
use thalweg_coordinator::session::{ProposalId, Session, Ticket};
use thalweg_model::{MonoTime, Timestamp, TopicId};
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{self, Assignor, Command, ConsumerSettings, OffsetRecord, Record, record};

use super::{FAULTS_END_MS, GROUP, SESSION_MS, TOPICS, Tp, slot};
use crate::rng::Rng;

pub(super) struct Coordinator {
    pub now_ms: u64,
    pub settings: ConsumerSettings,
    /// Without one, classic members send no settings, as below level 16.
    pub has_operator: bool,
    pub replies: BTreeMap<Ticket, Reply>,
    /// Earlier calls were made to an earlier session.
    pub first_ticket: Ticket,
    proposed_at_ms: u64,
    /// For each name in [`TOPICS`], the number of its latest topic.
    pub topics: [usize; TOPICS.len()],
    /// By number, including deleted topics.
    topic_ids: BTreeMap<usize, TopicId>,
    machine: Machine,
    session: Session,
    /// A command without an id is from an earlier session.
    proposed: VecDeque<(Option<ProposalId>, Command)>,
    /// The outcome of the last command, which the session has not seen yet.
    applied: Option<Event>,
    ticket_count: u64,
}

impl Coordinator {
    pub(super) fn new(rng: &mut Rng) -> Coordinator {
        let machine = Machine::default();
        let mut coordinator = Coordinator {
            now_ms: 0,
            settings: ConsumerSettings {
                session_timeout_ms: SESSION_MS as u32,
                assignment_interval_ms: [0, 100, 400][rng.index(3)],
                member_count_max: 100,
                default_assignor: [Assignor::Uniform, Assignor::Range, Assignor::Load][rng.index(3)].into(),
                required_assignor: Assignor::Unset.into(),
                load_threshold_percent: 10,
                load_interval_ms: 300,
                allows_upgrade: true,
                allows_downgrade: true,
                assigns_classic: false,
            },
            has_operator: false,
            replies: BTreeMap::new(),
            first_ticket: Ticket(0),
            proposed_at_ms: 0,
            topics: std::array::from_fn(|slot| slot),
            topic_ids: BTreeMap::new(),
            session: start_session(&machine, 0),
            machine,
            proposed: VecDeque::new(),
            applied: None,
            ticket_count: 0,
        };
        coordinator.apply(&command(features::founding_command([9; 16])));
        (1..=2).for_each(|id| coordinator.add_broker(id));
        coordinator.create(&[0, 1], 3);
        coordinator.fail_over(rng);
        coordinator
    }

    fn add_broker(&mut self, id: u8) {
        let request = Some(v1::RegisterBrokerRequest {
            broker_id: id.into(),
            incarnation: 1,
            rack: Some(format!("rack{id}")),
            log_dirs: vec![v1::LogDir { dir_id: vec![id; 16].into(), ..Default::default() }],
            endpoints: vec![v1::Endpoint { host: "h".into(), port: id.into(), ..Default::default() }],
            levels: Some(v1::Levels::ours()),
            ..Default::default()
        });
        let (outcome, _) = self.apply(&command(Kind::RegisterBroker(v1::RegisterBroker { request })));
        let Outcome::Registered(v1::RegisterBrokerResponse { broker_epoch, .. }) = outcome else {
            panic!("{outcome:?}")
        };
        self.apply(&command(Kind::UnfenceBroker(v1::UnfenceBroker { broker_id: id.into(), broker_epoch })));
    }

    pub(super) fn topic_id(&self, topic: usize) -> TopicId {
        self.topic_ids[&topic]
    }

    /// Those that exist.
    pub(super) fn partitions(&self) -> impl Iterator<Item = Tp> {
        let of = |topic| self.machine.state().partitions_of(self.topic_id(topic)).map(move |(index, _)| (topic, index));
        self.topics.into_iter().flat_map(of)
    }

    /// Skips the topics that exist.
    pub(super) fn create(&mut self, slots: &[usize], partitions: i32) {
        let missing = Vec::from_iter(slots.iter().filter(|slot| self.machine.state().topic(TOPICS[**slot]).is_none()));
        let topic =
            |name: &str| v1::NewTopic { name: name.into(), partitions, replication_factor: 1, ..Default::default() };
        let topics = missing.iter().map(|slot| topic(TOPICS[**slot])).collect();
        self.apply(&command(Kind::CreateTopics(v1::CreateTopics { topics, partitions_max: 100 })));
        for &slot in missing {
            self.topics[slot] += TOPICS.len();
            self.topic_ids.insert(self.topics[slot], self.machine.state().topic(TOPICS[slot]).expect("it is new").id);
        }
    }

    pub(super) fn delete(&mut self, slot: usize) {
        let topics = vec![v1::TopicRef { name: TOPICS[slot].into(), ..Default::default() }];
        self.apply(&command(Kind::DeleteTopics(v1::DeleteTopics { topics, ..Default::default() })));
    }

    pub(super) fn grow(&mut self, topic: usize) {
        let partitions = self.partitions().filter(|tp| slot(tp) == topic).count() as i32 + 1;
        let topics = vec![v1::GrowTopic { name: TOPICS[topic].into(), partitions, assignments: Vec::new() }];
        self.apply(&command(Kind::CreatePartitions(v1::CreatePartitions { topics, partitions_max: 100 })));
    }

    pub(super) fn shift_load(&mut self, rng: &mut Rng) {
        let loads = self.partitions().map(|(topic, partition)| v1::PartitionLoad {
            topic_id: self.topic_id(topic).0.to_vec().into(),
            partition,
            load: 1_000 * rng.below(5).pow(2),
        });
        let report = v1::LoadReport { broker_id: 1, partitions: loads.collect() };
        self.call(Call::ReportLoad(report));
        self.call(Call::RebalanceConsumers(v1::RebalanceConsumersRequest {
            group_id: GROUP.into(),
            dry_run: rng.chance(500),
        }));
    }

    /// Any prefix of the proposals commits. If the same node leads again, the last of them may do so after the new session starts.
    pub(super) fn fail_over(&mut self, rng: &mut Rng) {
        self.proposed.truncate(rng.index(self.proposed.len() + 1));
        self.applied = None;
        let is_late = |(_, command): &(_, Command)| {
            matches!(command.kind, Some(Kind::ChangeConsumerGroup(_) | Kind::ChangeStreamsGroup(_)))
        };
        let late =
            if self.proposed.back().is_some_and(is_late) && rng.chance(700) { self.proposed.pop_back() } else { None };
        while let Some((_, command)) = self.proposed.pop_front() {
            self.apply(&command);
        }
        self.proposed.extend(late.map(|(_, command)| (None, command)));
        self.session = start_session(&self.machine, self.now_ms);
        self.first_ticket = Ticket(self.ticket_count + 1);
    }

    /// All faults and pauses are over, and nothing was proposed for two session timeouts.
    pub(super) fn is_quiet(&self, pause_ends_ms: impl Iterator<Item = u64>) -> bool {
        self.now_ms > pause_ends_ms.fold(self.proposed_at_ms.max(FAULTS_END_MS), u64::max) + 2 * SESSION_MS
    }

    pub(super) fn is_stable(&mut self, group_type: &str) -> bool {
        let filter = v1::ListRequest { states: vec!["Stable".to_owned()], types: vec![group_type.to_owned()] };
        let ticket = self.call(Call::List(filter));
        matches!(self.replies.get(&ticket), Some(Reply::List(list)) if list.groups.len() == 1)
    }

    pub(super) fn call(&mut self, call: Call) -> Ticket {
        self.ticket_count += 1;
        self.notify(Event::Call(Ticket(self.ticket_count), call));
        Ticket(self.ticket_count)
    }

    pub(super) fn notify(&mut self, event: Event) {
        let (now, mut effects) = (MonoTime::ZERO.plus_ms(self.now_ms), Vec::new());
        if matches!(event, Event::Tick) && self.session.next_deadline() > now {
            return;
        }
        self.session.step(now, &self.machine, [event], &mut effects);
        assert!(self.session.next_deadline() > now, "a timer is still due, so the leader would spin");
        for effect in effects {
            match effect {
                Effect::Reply(ticket, reply) => assert!(self.replies.insert(ticket, reply).is_none(), "two responses"),
                Effect::Propose(id, command) => {
                    self.proposed.push_back((Some(id), command));
                    self.proposed_at_ms = self.now_ms;
                }
                Effect::Probe(..) => {}
            }
        }
    }

    /// Applies the next command, or tells the session the outcome of the last. Returns the offsets that a commit stored.
    pub(super) fn advance(&mut self) -> Vec<OffsetRecord> {
        if let Some(event) = self.applied.take() {
            self.notify(event);
            return Vec::new();
        }
        let Some((id, command)) = self.proposed.pop_front() else { return Vec::new() };
        let (outcome, records) = self.apply(&command);
        self.applied = id.map(|proposal| Event::Settled { proposal, outcome, feed_index: self.machine.feed_index() });
        let offset = |record: Record| if let record::Kind::Offset(offset) = record.kind? { Some(offset) } else { None };
        let is_commit = matches!(command.kind, Some(Kind::CommitOffsets(_)));
        records.into_iter().filter(|_| is_commit).filter_map(offset).collect()
    }

    fn apply(&mut self, command: &Command) -> (Outcome, Vec<Record>) {
        let index = self.machine.progress().next_index.max(1);
        let context =
            Context { index, time: Timestamp(self.now_ms as i64), seed: Seed::new(index, 7), default_min_isr: 1 };
        let applied = self.machine.execute(&context, command).expect("the command is known");
        self.machine.end_entry(index);
        applied
    }
}

fn start_session(machine: &Machine, now_ms: u64) -> Session {
    let settings = CoordinatorSettings {
        // These brokers send no heartbeats. A late one would hold the members' timers (REPLICATION Q9).
        broker_heartbeat_interval_ms: 1_200_000,
        broker_lease_ms: 3_600_000,
        group_initial_rebalance_delay_ms: 0,
        group_min_session_timeout_ms: 1,
        ..CoordinatorSettings::default()
    };
    Session::restore(settings, machine, MonoTime::ZERO.plus_ms(now_ms))
}
