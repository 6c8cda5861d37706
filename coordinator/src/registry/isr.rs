//! Decides on a leader's proposal for a new ISR (REPLICATION 3.4, AlterISR).
//!
//! A proposal can be delayed or duplicated, and the cluster can change before it arrives. Three kinds of epoch keep an
//! outdated proposal from admitting a replica that lacks committed records:
//! - The leader epoch shows that the sender has led without interruption.
//! - The partition epoch makes the proposal a compare-and-set on the partition (KIP-497).
//! - The broker epoch of each added follower shows that it has not restarted since the leader saw it catch up
//!   (KIP-903). Otherwise: 1. the leader proposes broker 2; 2. broker 2 restarts with an empty disk; 3. the proposal
//!   arrives and puts it in the ISR; 4. the leader fails, and broker 2 leads with an empty log.

use std::collections::BTreeSet;

use thalweg_model::collect::CollectTree;
use thalweg_model::{ErrorCode, NodeId, PartitionEpoch, TopicId, mutant};
use thalweg_proto::v1::{
    AlterIsrRequest, AlterIsrResponse, BrokerRecord, IsrMember, KafkaError, PartitionIsr, PartitionIsrResult, Record,
};

use super::brokers::rules;
use super::context::Context;
use super::election::{ChangeError, Partition, Rules, Succession, without};
use super::outcome::Outcome;
use super::state::{State, record_of_partition, topic_id};
use super::{error, features, handover, ok};

/// The decision on the proposal for one partition.
enum Verdict {
    Accepted(Partition),
    /// The proposal adds a broker that may not join. The ISR stays, but the partition epoch rises, which invalidates
    /// every copy of the proposal that is still in the network.
    ///
    /// Otherwise: 1. the coordinator refuses broker 2, which is fenced; 2. the leader stops waiting for broker 2 and
    /// commits more records; 3. broker 2 is unfenced; 4. a delayed copy is accepted, and broker 2 is in the ISR without
    /// those records.
    Ineligible(Partition, KafkaError),
    Refused(KafkaError),
}

/// Decides on each partition separately. The results are in the order of the request.
///
/// Source: REPLICATION 3.4, KIP-497 (compare-and-set on the partition epoch), KIP-903 (broker epochs of added members).
pub(crate) fn alter_isr(state: &State, context: &Context, request: &AlterIsrRequest) -> (Outcome, Vec<Record>) {
    let sender = NodeId(request.broker_id);
    if state.broker(sender).is_none_or(|broker| broker.epoch != request.broker_epoch) {
        let message = format!("broker {sender} is not registered at epoch {}; register again", request.broker_epoch);
        let refused = error(ErrorCode::StaleBrokerEpoch, message);
        return (answer(refused, Vec::new()), Vec::new());
    }

    let mut records = Vec::new();
    let mut seen = BTreeSet::new();
    let results = request.partitions.iter().map(|wanted| {
        let is_first = seen.insert((&wanted.topic_id, wanted.partition));
        let error = match decide(state, context, sender, wanted, is_first) {
            Ok((topic, Verdict::Accepted(next))) => {
                records.push(record_of_partition(topic, wanted.partition, &next));
                ok()
            }
            Ok((topic, Verdict::Ineligible(next, refused))) => {
                records.push(record_of_partition(topic, wanted.partition, &next));
                refused
            }
            Ok((_, Verdict::Refused(refused))) | Err(refused) => refused,
        };
        PartitionIsrResult { error: Some(error) }
    });
    let results = results.collect();
    (answer(ok(), results), records)
}

fn decide(
    state: &State,
    context: &Context,
    sender: NodeId,
    wanted: &PartitionIsr,
    is_first: bool,
) -> Result<(TopicId, Verdict), KafkaError> {
    let invalid = |message: String| Err(error(ErrorCode::InvalidRequest, message));
    let Ok(topic) = topic_id(&wanted.topic_id) else { return invalid("a topic id has 16 bytes".to_owned()) };
    if !is_first {
        return invalid(format!("partition {} is named more than once", wanted.partition));
    }
    if state.topic_name(topic).is_none() {
        return Err(error(ErrorCode::UnknownTopicId, format!("there is no topic with id {topic}")));
    }
    let Some(partition) = state.partition(topic, wanted.partition) else {
        let message = format!("topic {topic} has no partition {}", wanted.partition);
        return Err(error(ErrorCode::UnknownTopicOrPartition, message));
    };

    let verdict = match check(partition, sender, wanted, handover::succession(state)) {
        Ok(()) if ids(wanted).all(|id| id != sender) => {
            Verdict::Accepted(hand_over(state, context, topic, partition, wanted))
        }
        Ok(()) => judge(state, context, topic, partition, wanted),
        Err(refused) => Verdict::Refused(refused),
    };
    Ok((topic, verdict))
}

/// Checks that the sender is the leader, that its epochs are current, and that the proposed set is well formed.
fn check(
    partition: &Partition,
    sender: NodeId,
    wanted: &PartitionIsr,
    succession: Succession,
) -> Result<(), KafkaError> {
    let (leader_epoch, partition_epoch) = (partition.leader_epoch.0, partition.partition_epoch.0);
    if wanted.leader_epoch > leader_epoch || wanted.partition_epoch > partition_epoch {
        let message = format!(
            "this coordinator knows leader epoch {leader_epoch} and partition epoch {partition_epoch}, older than {} and {}",
            wanted.leader_epoch, wanted.partition_epoch
        );
        return Err(error(ErrorCode::NotController, message));
    }
    if wanted.leader_epoch < leader_epoch && !mutant!("leader-epoch-in-proposal") {
        let message = format!("the leader epoch is {leader_epoch}, not {}", wanted.leader_epoch);
        return Err(error(ErrorCode::FencedLeaderEpoch, message));
    }
    if partition.leader != Some(sender) {
        return Err(error(ErrorCode::InvalidRequest, format!("broker {sender} does not lead this partition")));
    }

    let members: BTreeSet<NodeId> = ids(wanted).collect_tree();
    let is_unchecked = mutant!("partition-epoch-cas") || (mutant!("handover-epoch") && !members.contains(&sender));
    if wanted.partition_epoch < partition_epoch && !is_unchecked {
        let message = format!("the partition epoch is {partition_epoch}, not {}", wanted.partition_epoch);
        return Err(error(ErrorCode::InvalidUpdateVersion, message));
    }

    let names_candidates = !members.is_empty() && members.iter().all(|id| partition.isr.contains(id));
    let may_hand_over = succession == Succession::AfterHandover && names_candidates;
    if !members.contains(&sender) && !may_hand_over {
        return Err(error(ErrorCode::InvalidRequest, "a leader is in sync with itself"));
    }
    if members.len() != wanted.isr.len() {
        return Err(error(ErrorCode::InvalidRequest, "a broker is named more than once"));
    }
    if partition.recovering && members.len() > 1 {
        let message = "a leader that recovers is alone in sync until it has said that it is done";
        return Err(error(ErrorCode::InvalidRequest, message));
    }
    Ok(())
}

/// Completes a handover. A proposal that omits its sender lists the replicas that may succeed it (H3).
fn hand_over(
    state: &State,
    context: &Context,
    topic: TopicId,
    partition: &Partition,
    wanted: &PartitionIsr,
) -> Partition {
    let eligible = |id| state.is_eligible(id);
    let rules = rules(state, context, topic, partition, &eligible);
    let (candidates, isr) = (Vec::from_iter(ids(wanted)), spared(partition.isr.clone(), None, rules));
    handover::elect(state, partition, &candidates, isr, rules)
}

/// Decides on an ordinary proposal, which shrinks or expands the ISR or ends a recovery.
fn judge(state: &State, context: &Context, topic: TopicId, partition: &Partition, wanted: &PartitionIsr) -> Verdict {
    let entering = wanted.isr.iter().filter(|member| !partition.isr.contains(&NodeId(member.broker_id)));
    let stranger = entering.clone().find(|member| !partition.replicas.contains(&NodeId(member.broker_id)));
    if let Some(stranger) = stranger {
        let message = ChangeError::NotAReplica(NodeId(stranger.broker_id)).to_string();
        return Verdict::Refused(error(ErrorCode::InvalidRequest, message));
    }
    if let Some(reason) = entering.clone().find_map(|member| unfit(state, member)) {
        let partition_epoch =
            if mutant!("partition-epoch-on-refusal") { partition.partition_epoch } else { next_epoch(partition) };
        let next = Partition { partition_epoch, ..partition.clone() };
        return Verdict::Ineligible(next, error(ErrorCode::IneligibleReplica, reason));
    }

    let eligible = |id| state.is_eligible(id);
    let rules = rules(state, context, topic, partition, &eligible);
    let succession = handover::succession(state);
    let isr = spared(ids(wanted).collect(), partition.kept_leader(succession), rules);

    let recovering = partition.recovering && !wanted.recovered;
    // A move cannot complete while its leader recovers, and the ISR may never change again. So the proposal that ends
    // the recovery must be able to complete the move too.
    let ends_move = state.feature_level(features::VERSION) >= thalweg_proto::LEVEL_OF_MOVE_AFTER_RECOVERY;
    let before =
        Partition { recovering: if ends_move { recovering } else { partition.recovering }, ..partition.clone() };
    match before.change_with(&isr, &[], rules, succession) {
        Ok(mut next) => {
            next.recovering = recovering;
            // The epoch rises even if nothing else changed, because only a higher one closes the leader's proposal
            // (L7).
            next.partition_epoch = next_epoch(partition);
            Verdict::Accepted(next)
        }
        Err(cause) => Verdict::Refused(error(ErrorCode::InvalidRequest, cause.to_string())),
    }
}

/// Removes the stopping brokers other than `kept`, as far as the rest suffices (REPLICATION 3.4, controlled shutdown). Until it
/// learns the result, the leader waits for the larger set, which is safe.
fn spared(mut isr: Vec<NodeId>, kept: Option<NodeId>, rules: Rules<'_>) -> Vec<NodeId> {
    for id in isr.clone() {
        let rest = without(&isr, id);
        if !(rules.is_eligible)(id)
            && kept != Some(id)
            && rest.len() >= rules.min_isr
            && rest.iter().any(|other| (rules.is_eligible)(*other))
        {
            isr = rest;
        }
    }
    isr
}

/// The reason why `member` may not join an ISR under the broker epoch that the leader saw; `None` if it may.
fn unfit(state: &State, member: &IsrMember) -> Option<String> {
    let id = member.broker_id;
    let standing = |broker: &BrokerRecord| match broker {
        BrokerRecord { epoch, .. } if *epoch != member.broker_epoch && !mutant!("broker-epoch-at-join") => Some(
            format!("broker {id} has registered at epoch {epoch}, what the leader counted was {}", member.broker_epoch),
        ),
        BrokerRecord { fenced: true, .. } if !mutant!("fenced-at-join") => Some(format!("broker {id} is fenced")),
        BrokerRecord { shutting_down: true, .. } => Some(format!("broker {id} is shutting down")),
        BrokerRecord { .. } => None,
    };
    state.broker(NodeId(id)).map_or_else(|| Some(format!("broker {id} is not registered")), standing)
}

fn next_epoch(partition: &Partition) -> PartitionEpoch {
    PartitionEpoch(partition.partition_epoch.0.saturating_add(1))
}

fn ids(wanted: &PartitionIsr) -> impl Iterator<Item = NodeId> {
    wanted.isr.iter().map(|member| NodeId(member.broker_id))
}

fn answer(error: KafkaError, partitions: Vec<PartitionIsrResult>) -> Outcome {
    Outcome::AlteredIsr(AlterIsrResponse { error: Some(error), partitions, index: 0 })
}

#[cfg(test)]
mod tests {
    use thalweg_model::Timestamp;
    use thalweg_proto::v1::command::Kind;
    use thalweg_proto::v1::record;

    use super::super::context::Seed;
    use super::super::state::id_bytes;
    use super::*;

    const TOPIC: TopicId = TopicId([7; 16]);

    fn context() -> Context {
        Context { index: 100, time: Timestamp(0), seed: Seed::new(1, 2), default_min_isr: 2 }
    }

    /// Brokers 1 to 4 live at epochs 11 to 14; one partition on 1, 2, 3 led by 1 with `isr`, at leader epoch 5, partition
    /// epoch 9.
    fn state(isr: &[i32], change: impl FnOnce(&mut Partition, &mut [BrokerRecord])) -> State {
        let mut partition = Partition::new([1, 2, 3].map(NodeId).to_vec());
        partition.isr = isr.iter().copied().map(NodeId).collect();
        partition.leader_epoch.0 = 5;
        partition.partition_epoch.0 = 9;
        let mut brokers =
            [1, 2, 3, 4].map(|id| BrokerRecord { id, epoch: i64::from(id) + 10, ..BrokerRecord::default() });
        change(&mut partition, &mut brokers);
        let topic = record::Kind::Topic(thalweg_proto::v1::TopicRecord {
            name: "t".into(),
            topic_id: id_bytes(TOPIC),
            ..Default::default()
        });
        let mut state = State::default();
        state.replay_record(&Record { kind: Some(topic) }).unwrap();
        state.replay_record(&record_of_partition(TOPIC, 0, &partition)).unwrap();
        for broker in brokers {
            state.replay_record(&Record { kind: Some(record::Kind::Broker(broker)) }).unwrap();
        }
        state
    }

    fn wanted(isr: &[i32]) -> PartitionIsr {
        let isr = isr.iter().map(|id| IsrMember { broker_id: *id, broker_epoch: i64::from(*id) + 10 }).collect();
        PartitionIsr { topic_id: id_bytes(TOPIC), leader_epoch: 5, partition_epoch: 9, isr, ..PartitionIsr::default() }
    }

    fn from_1(partitions: Vec<PartitionIsr>) -> AlterIsrRequest {
        AlterIsrRequest { broker_id: 1, broker_epoch: 11, partitions }
    }

    /// The codes: of the whole, then of each partition; the partition afterwards if it has changed.
    fn run(state: &State, request: &AlterIsrRequest) -> (Vec<i32>, Option<Partition>) {
        // Goes through the machine's dispatch, which shows that the command reaches this module.
        let (outcome, records) = crate::registry::decide_command(state, &context(), &Kind::AlterIsr(request.clone()));
        let Outcome::AlteredIsr(answer) = outcome else { panic!("{outcome:?}") };
        let errors = std::iter::once(answer.error).chain(answer.partitions.into_iter().map(|one| one.error));
        let mut after = state.clone();
        records.iter().for_each(|record| after.replay_record(record).unwrap());
        let changed = (!records.is_empty()).then(|| after.partition(TOPIC, 0).unwrap().clone());
        (errors.map(|error| error.unwrap().code).collect(), changed)
    }

    fn numbers(ids: &[NodeId]) -> Vec<i32> {
        ids.iter().map(|id| id.0).collect()
    }

    #[test]
    fn a_leader_that_knows_the_partition_as_it_is_shrinks_and_grows_the_isr() {
        let (codes, shrunk) = run(&state(&[1, 2, 3], |_, _| {}), &from_1(vec![wanted(&[1, 3])]));
        let shrunk = shrunk.unwrap();
        assert_eq!((codes, numbers(&shrunk.isr)), (vec![0, 0], vec![1, 3]));
        assert_eq!((shrunk.leader_epoch.0, shrunk.partition_epoch.0), (5, 10));

        let (codes, grown) = run(&state(&[1], |p, _| p.elr = vec![NodeId(3)]), &from_1(vec![wanted(&[2, 1])]));
        let grown = grown.unwrap();
        assert_eq!((codes, numbers(&grown.isr), grown.elr.len()), (vec![0, 0], vec![1, 2], 0));

        let (codes, alone) = run(&state(&[1, 2], |_, _| {}), &from_1(vec![wanted(&[1])]));
        let alone = alone.unwrap();
        assert_eq!((codes, numbers(&alone.isr), numbers(&alone.elr)), (vec![0, 0], vec![1], vec![2]), "below min ISR");
    }

    /// Goal: an outdated or invalid proposal changes nothing, and the error says why.
    #[test]
    fn each_reason_to_refuse_a_proposal_has_its_own_code_and_changes_nothing() {
        let good = || wanted(&[1, 2]);
        let cases: Vec<(&str, PartitionIsr, i32)> = vec![
            ("older leader epoch", PartitionIsr { leader_epoch: 4, ..good() }, 74),
            ("older partition epoch", PartitionIsr { partition_epoch: 8, ..good() }, 95),
            ("leader epoch above ours", PartitionIsr { leader_epoch: 6, ..good() }, 41),
            ("partition epoch above ours", PartitionIsr { partition_epoch: 10, ..good() }, 41),
            (
                "old leader epoch, new partition epoch",
                PartitionIsr { leader_epoch: 4, partition_epoch: 10, ..good() },
                41,
            ),
            ("without the leader", wanted(&[2, 3]), 42),
            ("nobody", wanted(&[]), 42),
            ("a broker twice", wanted(&[1, 2, 2]), 42),
            ("no replica", wanted(&[1, 4]), 42),
            ("a topic id of 3 bytes", PartitionIsr { topic_id: vec![1; 3].into(), ..good() }, 42),
            ("an unknown topic", PartitionIsr { topic_id: vec![1; 16].into(), ..good() }, 100),
            ("an unknown partition", PartitionIsr { partition: 1, ..good() }, 3),
            ("a negative partition", PartitionIsr { partition: -1, ..good() }, 3),
        ];
        let state = state(&[1, 2, 3], |_, _| {});
        for (what, proposal, code) in cases {
            assert_eq!(run(&state, &from_1(vec![proposal])), (vec![0, code], None), "{what}");
        }
        let not_leading = AlterIsrRequest { broker_id: 2, broker_epoch: 12, partitions: vec![good()] };
        assert_eq!(run(&state, &not_leading), (vec![0, 42], None));
        for (broker_id, broker_epoch) in [(1, 10), (1, 12), (9, 1)] {
            let stale = AlterIsrRequest { broker_id, broker_epoch, partitions: vec![good()] };
            assert_eq!(run(&state, &stale), (vec![77], None), "broker {broker_id} at {broker_epoch}");
        }
    }

    /// Goal: a refused member cannot come in by a late copy of the same proposal. Method: refuse, make the
    /// member fit, send the same bytes again.
    #[test]
    fn a_proposal_with_an_unfit_member_is_used_up() {
        type MakeUnfit = fn(&mut BrokerRecord);
        let unfit: [(&str, MakeUnfit); 3] = [
            ("fenced", |broker| broker.fenced = true),
            ("stopping", |broker| broker.shutting_down = true),
            ("another broker epoch", |broker| broker.epoch = 99),
        ];
        for (what, make_unfit) in unfit {
            let state = state(&[1], |_, brokers| make_unfit(&mut brokers[1]));
            let proposal = from_1(vec![wanted(&[1, 2])]);
            let (codes, after) = run(&state, &proposal);
            let after = after.unwrap();
            assert_eq!((codes, numbers(&after.isr), after.partition_epoch.0), (vec![0, 107], vec![1], 10), "{what}");
            let mut fit = state.clone();
            fit.replay_record(&record_of_partition(TOPIC, 0, &after)).unwrap();
            let broker = BrokerRecord { id: 2, epoch: 12, ..BrokerRecord::default() };
            fit.replay_record(&Record { kind: Some(record::Kind::Broker(broker)) }).unwrap();
            assert_eq!(run(&fit, &proposal), (vec![0, 95], None), "{what}");
        }
        let gone = PartitionIsr {
            isr: vec![IsrMember { broker_id: 2, broker_epoch: -1 }, wanted(&[1]).isr[0]],
            ..wanted(&[])
        };
        assert_eq!(run(&state(&[1], |_, _| {}), &from_1(vec![gone])).0, [0, 107], "an epoch must be given");
    }

    #[test]
    fn a_member_that_stays_is_not_judged_again() {
        let state = state(&[1, 2, 3], |_, brokers| brokers[1].shutting_down = true);
        let (codes, after) = run(&state, &from_1(vec![wanted(&[1, 2])]));
        assert_eq!((codes, numbers(&after.unwrap().isr)), (vec![0, 0], vec![1, 2]));
    }

    #[test]
    fn a_recovering_leader_is_alone_until_it_says_that_it_has_recovered() {
        let recovering = || state(&[1], |partition, _| partition.recovering = true);
        let with_2 = PartitionIsr { recovered: true, ..wanted(&[1, 2]) };
        assert_eq!(run(&recovering(), &from_1(vec![with_2])), (vec![0, 42], None));
        let done = PartitionIsr { recovered: true, ..wanted(&[1]) };
        let (codes, after) = run(&recovering(), &from_1(vec![done]));
        let after = after.unwrap();
        assert_eq!((codes, after.recovering, after.partition_epoch.0), (vec![0, 0], false, 10));
        let (_, still) = run(&recovering(), &from_1(vec![wanted(&[1])]));
        assert!(still.unwrap().recovering);
    }

    #[test]
    fn a_move_to_the_winner_of_an_unclean_election_ends_with_its_recovery() {
        for (level, replicas) in [(11, vec![1, 2, 3]), (12, vec![1])] {
            let mut state = state(&[1], |partition, _| {
                (partition.recovering, partition.removing) = (true, vec![NodeId(2), NodeId(3)]);
            });
            let feature = thalweg_proto::v1::FeatureRecord { name: features::VERSION.to_owned(), level };
            state.replay_record(&Record { kind: Some(record::Kind::Feature(feature)) }).unwrap();
            let (_, after) = run(&state, &from_1(vec![PartitionIsr { recovered: true, ..wanted(&[1]) }]));
            assert_eq!(numbers(&after.unwrap().replicas), replicas, "level {level}");
        }
    }

    /// Goal: a proposal always ends, since its leader waits for a larger partition epoch (L7).
    #[test]
    fn a_proposal_of_what_is_so_already_moves_the_partition_epoch() {
        let (codes, after) = run(&state(&[1, 2], |_, _| {}), &from_1(vec![wanted(&[1, 2])]));
        assert_eq!((codes, after.unwrap().partition_epoch.0), (vec![0, 0], 10));
    }

    #[test]
    fn partitions_of_one_call_stand_or_fall_alone() {
        let proposals = vec![PartitionIsr { partition: 5, ..wanted(&[1]) }, wanted(&[1, 2]), wanted(&[1])];
        let (codes, after) = run(&state(&[1, 2, 3], |_, _| {}), &from_1(proposals));
        assert_eq!((codes, numbers(&after.unwrap().isr)), (vec![0, 3, 0, 42], vec![1, 2]));
    }

    /// A stopping leader keeps the lead only while no other replica is in sync (REPLICATION 3.4, controlled shutdown).
    #[test]
    fn a_stopping_leader_hands_over_to_the_replica_that_it_adds_to_the_isr() {
        let state = state(&[1], |_, brokers| brokers[0].shutting_down = true);
        let (codes, after) = run(&state, &from_1(vec![wanted(&[1, 3])]));
        let after = after.unwrap();
        assert_eq!((codes, after.leader, after.leader_epoch.0), (vec![0, 0], Some(NodeId(3)), 6));
    }
}
