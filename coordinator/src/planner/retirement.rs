//! Chooses the next step for a fenced broker whose address a new broker has (REPLICATION R10). Pure.
//!
//! The old broker is marked as cordoned and draining, each of its replicas is moved to the new one, and it is removed once it
//! holds none. These are ordinary moves: one ends only when the new replica is in sync. So a broker with the last copy of a
//! partition stays registered, and can return with its disk.

use thalweg_model::NodeId;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{AlterReassignmentsRequest, BrokerRecord, MarkBroker, Reassignment, UnregisterBroker};

use crate::registry::joins::{has_joined_in_place_of, is_same_address};
use crate::registry::state::State;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Step {
    Begin {
        old: NodeId,
        new: NodeId,
    },
    /// A broker that was being retired is back at its address, with its disk.
    Reopen(NodeId),
    Move(Vec<Reassignment>),
    Remove(NodeId),
}

impl Step {
    pub(crate) fn command(&self) -> Kind {
        let mark = |id: &NodeId, is_set| {
            Kind::MarkBroker(MarkBroker { broker_id: id.0, cordoned: Some(is_set), draining: Some(is_set) })
        };
        match self {
            Step::Begin { old, .. } => mark(old, true),
            Step::Reopen(id) => mark(id, false),
            Step::Move(moves) => Kind::AlterReassignments(AlterReassignmentsRequest {
                partitions: moves.clone(),
                fixed_replication_factor: false,
            }),
            Step::Remove(id) => Kind::UnregisterBroker(UnregisterBroker { broker_id: id.0 }),
        }
    }
}

/// In order, and for one Raft entry: a new leader could not tell that only the first was applied. Empty if there is nothing to do now.
pub(crate) fn next_steps(state: &State) -> Vec<Step> {
    let fenced = state.brokers().filter(|(_, broker)| broker.fenced);
    fenced.map(|(id, broker)| steps_for(state, id, broker)).find(|steps| !steps.is_empty()).unwrap_or_default()
}

fn steps_for(state: &State, old: NodeId, lost: &BrokerRecord) -> Vec<Step> {
    let eligible = state.brokers().filter(|(id, _)| state.is_eligible(*id));
    let mut there = eligible.filter(|(_, broker)| is_same_address(&broker.endpoints, &lost.endpoints));
    let (Some((new, successor)), None) = (there.next(), there.next()) else { return Vec::new() };
    if successor.epoch < lost.epoch {
        return Vec::new();
    }
    match (is_retiring(lost), is_retiring(successor)) {
        (false, false) if has_joined_in_place_of(successor, lost) && new > old => vec![Step::Begin { old, new }],
        (false, true) if new < old => vec![Step::Reopen(new), Step::Begin { old, new }],
        (true, false) if state.takes_replicas(new) => hand_over(state, old, new).into_iter().collect(),
        _ => Vec::new(),
    }
}

fn hand_over(state: &State, old: NodeId, new: NodeId) -> Option<Step> {
    let mut copying_count = state
        .partitions_on(new)
        .filter(|(_, _, one)| one.adding.contains(&new) && !one.isr.contains(&new) && one.leader.is_some())
        .count();
    let mut held = state.partitions_on(old).peekable();
    if held.peek().is_none() {
        return Some(Step::Remove(old));
    }
    let moves = held.filter_map(|(topic, index, partition)| {
        let target = partition.target();
        // Without a leader nothing is copied. The move begins all the same, so that an unclean election has a candidate.
        let is_copied = partition.leader.is_some();
        let begins = target.contains(&old) && !target.contains(&new) && (!is_copied || copying_count < COPYING_MAX);
        // A move cannot end while the leader recovers from such an election. Requesting it again afterwards ends it.
        let has_arrived = partition.removing.contains(&old) && partition.isr.contains(&new) && !partition.recovering;
        if !begins && !has_arrived {
            return None;
        }
        copying_count += usize::from(begins && is_copied);
        let replicas = target.into_iter().map(|id| if id == old { new.0 } else { id.0 }).collect();
        Some(Reassignment { topic: state.topic_name(topic)?.to_owned(), partition: index, replicas, cancel: false })
    });
    let moves: Vec<Reassignment> = moves.take(BEGUN_AT_ONCE_MAX).collect();
    (!moves.is_empty()).then_some(Step::Move(moves))
}

/// The broker that is to get all replicas of `old`, even if it is down for now.
pub(super) fn successor(state: &State, old: NodeId) -> Option<NodeId> {
    let lost = state.broker(old).filter(|broker| broker.fenced && is_retiring(broker))?;
    let mut newer = state.brokers().filter(|(_, broker)| broker.epoch > lost.epoch && !broker.draining);
    newer.find(|(_, broker)| is_same_address(&broker.endpoints, &lost.endpoints)).map(|(id, _)| id)
}

fn is_retiring(broker: &BrokerRecord) -> bool {
    broker.cordoned && broker.draining
}

const COPYING_MAX: usize = 16;
const BEGUN_AT_ONCE_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use thalweg_model::{Timestamp, TopicId};
    use thalweg_proto::v1::{
        Endpoint, FenceBroker, Levels, LogDir, RaiseLevel, Record, RegisterBroker, RegisterBrokerRequest, TopicRecord,
        UnfenceBroker, record,
    };

    use super::*;
    use crate::registry::context::{Context, Seed};
    use crate::registry::election::Partition;
    use crate::registry::state::{id_bytes, record_of_partition};
    use crate::registry::{decide_command, features};

    const TOPIC: TopicId = TopicId([1; 16]);

    /// A broker in its first incarnation, registered after those with lower ids.
    fn live(id: i32, host: &str) -> BrokerRecord {
        let endpoints = vec![Endpoint { host: host.into(), port: 9092, ..Endpoint::default() }];
        BrokerRecord { id, epoch: id.into(), incarnation: 1, endpoints, ..BrokerRecord::default() }
    }

    fn fenced(id: i32, host: &str) -> BrokerRecord {
        BrokerRecord { fenced: true, ..live(id, host) }
    }

    fn marked(broker: BrokerRecord) -> BrokerRecord {
        BrokerRecord { cordoned: true, draining: true, ..broker }
    }

    fn on(replicas: &[i32]) -> Partition {
        Partition::new(replicas.iter().copied().map(NodeId).collect())
    }

    fn steps(brokers: &[BrokerRecord], partitions: &[Partition]) -> Vec<Step> {
        let mut state = State::default();
        let topic = TopicRecord { name: "t".into(), topic_id: id_bytes(TOPIC), ..TopicRecord::default() };
        for kind in brokers.iter().cloned().map(record::Kind::Broker).chain([record::Kind::Topic(topic)]) {
            state.replay_record(&Record { kind: Some(kind) }).unwrap();
        }
        for (index, partition) in (0..).zip(partitions) {
            state.replay_record(&record_of_partition(TOPIC, index, partition)).unwrap();
        }
        next_steps(&state)
    }

    fn targets(steps: &[Step]) -> Vec<(i32, Vec<i32>)> {
        let [Step::Move(moves)] = steps else { panic!("{steps:?}") };
        moves.iter().map(|one| (one.partition, one.replicas.clone())).collect()
    }

    #[test]
    fn only_a_new_broker_that_is_alone_at_the_address_replaces_a_fenced_one() {
        let begin = Step::Begin { old: NodeId(2), new: NodeId(3) };
        assert_eq!(steps(&[live(1, "a"), fenced(2, "b"), live(3, "b")], &[]), [begin]);
        let restarted = BrokerRecord { incarnation: 2, ..live(3, "b") };
        let earlier = BrokerRecord { epoch: 1, ..live(3, "b") };
        for brokers in [
            vec![fenced(2, "b"), live(3, "c")],
            vec![live(2, "b"), live(3, "b")],
            vec![fenced(2, "b"), fenced(3, "b")],
            vec![fenced(2, "b"), restarted],
            vec![fenced(2, "b"), earlier],
            vec![fenced(2, "b"), live(3, "b"), live(4, "b")],
        ] {
            assert_eq!(steps(&brokers, &[]), [], "{brokers:?}");
        }
    }

    #[test]
    fn a_broker_is_removed_only_when_it_holds_no_replica() {
        let brokers = [live(1, "a"), marked(fenced(2, "b")), live(3, "b")];
        let offline = Partition { leader: None, isr: Vec::new(), elr: vec![NodeId(2)], ..on(&[2]) };
        assert_eq!(
            targets(&steps(&brokers, &[on(&[2, 1]), on(&[1]), offline.clone()])),
            [(0, vec![3, 1]), (2, vec![3])]
        );
        let waiting = Partition {
            replicas: vec![NodeId(3), NodeId(2)],
            adding: vec![NodeId(3)],
            removing: vec![NodeId(2)],
            ..offline
        };
        assert_eq!(steps(&brokers, &[on(&[3, 1]), waiting.clone()]), []);
        let elected = Partition { leader: Some(NodeId(3)), isr: vec![NodeId(3)], elr: Vec::new(), ..waiting };
        assert_eq!(targets(&steps(&brokers, &[elected])), [(0, vec![3])]);
        assert_eq!(steps(&brokers, &[on(&[3, 1])]), [Step::Remove(NodeId(2))]);
    }

    #[test]
    fn only_a_few_replicas_are_copied_at_a_time() {
        let brokers = [live(1, "a"), marked(fenced(2, "b")), live(3, "b")];
        let copying =
            Partition { adding: vec![NodeId(3)], removing: vec![NodeId(2)], isr: vec![NodeId(1)], ..on(&[1, 3, 2]) };
        let mut partitions = vec![on(&[1, 2]); 100];
        partitions.push(copying);
        assert_eq!(targets(&steps(&brokers, &partitions)).len(), COPYING_MAX - 1);
    }

    #[test]
    fn the_old_disk_takes_its_place_back() {
        let returned = BrokerRecord { epoch: 9, incarnation: 2, ..marked(live(2, "b")) };
        let expected = [Step::Reopen(NodeId(2)), Step::Begin { old: NodeId(3), new: NodeId(2) }];
        assert_eq!(steps(&[live(1, "a"), returned, fenced(3, "b")], &[]), expected);
    }

    /// Registries that commands change.
    struct Cluster {
        state: State,
        index: u64,
    }

    impl Cluster {
        /// Brokers 1 and 2 run on the hosts a and b.
        fn at_level(level: u32) -> Cluster {
            let mut cluster = Cluster { state: State::default(), index: 0 };
            cluster.apply(features::founding_at([1; 16], level));
            cluster.start(1, 1, "a");
            cluster.start(2, 1, "b");
            cluster
        }

        fn apply(&mut self, kind: Kind) {
            self.index += 1;
            let context = Context { index: self.index, time: Timestamp(0), seed: Seed::new(1, 2), default_min_isr: 1 };
            let (outcome, records) = decide_command(&self.state, &context, &kind);
            assert!(!records.is_empty(), "{outcome:?}");
            records.iter().for_each(|record| self.state.replay_record(record).unwrap());
        }

        fn start(&mut self, broker_id: i32, incarnation: u64, host: &str) {
            let request = RegisterBrokerRequest {
                broker_id,
                incarnation,
                endpoints: live(broker_id, host).endpoints,
                log_dirs: vec![LogDir { dir_id: vec![broker_id as u8; 16].into(), ..LogDir::default() }],
                levels: Some(Levels::ours()),
                ..RegisterBrokerRequest::default()
            };
            self.apply(Kind::RegisterBroker(RegisterBroker { request: Some(request) }));
            self.apply(Kind::UnfenceBroker(UnfenceBroker { broker_id, broker_epoch: self.index as i64 }));
        }

        fn steps_after_fencing(mut self, broker_id: i32) -> Vec<Step> {
            let broker_epoch = self.state.broker(NodeId(broker_id)).unwrap().epoch;
            self.apply(Kind::FenceBroker(FenceBroker { broker_id, broker_epoch }));
            next_steps(&self.state)
        }
    }

    /// The steps once broker 2 is fenced after these starts, each with its broker, incarnation and host.
    fn steps_after(level: u32, starts: &[(i32, u64, &str)]) -> Vec<Step> {
        let mut cluster = Cluster::at_level(level);
        starts.iter().for_each(|&(id, incarnation, host)| cluster.start(id, incarnation, host));
        cluster.steps_after_fencing(2)
    }

    const BEGIN: Step = Step::Begin { old: NodeId(2), new: NodeId(3) };

    #[test]
    fn a_replacement_may_restart_before_and_after_it_joins_from_level_16() {
        for starts in [&[(3, 1, "b"), (3, 2, "b"), (3, 3, "b")][..], &[(3, 2, "b")]] {
            assert_eq!(steps_after(15, starts), []);
            assert_eq!(steps_after(16, starts), [BEGIN]);
        }
    }

    #[test]
    fn a_broker_that_moved_to_the_address_or_was_there_first_replaces_nothing() {
        for starts in [
            &[(3, 1, "c"), (3, 2, "b")][..],
            &[(3, 1, "c"), (3, 2, "b"), (3, 3, "b")],
            &[(3, 1, "b"), (3, 2, "c")],
            &[(3, 1, "b"), (2, 2, "b"), (3, 2, "b")],
        ] {
            assert_eq!(steps_after(16, starts), [], "{starts:?}");
        }
    }

    #[test]
    fn a_join_just_before_finalize_outlasts_a_restart_after_it() {
        let mut cluster = Cluster::at_level(15);
        cluster.start(3, 1, "b");
        cluster.apply(Kind::RaiseLevel(RaiseLevel { level: 16, ..Default::default() }));
        cluster.start(3, 2, "b");
        assert_eq!(cluster.steps_after_fencing(2), [BEGIN]);
    }
}
