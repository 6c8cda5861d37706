//! The marks of slow brokers, and what an exclusion means for a broker's leaderships (REPLICATION D3, D4). Level 15.

use thalweg_model::{ErrorCode, NodeId};
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{BrokerRecord, MarkSlow, Record, SlowMark, SlowStage};

use super::brokers::rules;
use super::context::Context;
use super::election::{Partition, Rules};
use super::outcome::Outcome;
use super::state::State;
use super::{error, features, handover, resources};

/// Sets, changes or lifts the mark. An excluded broker is asked to hand its partitions over; their leaders then change the ISRs.
pub(super) fn mark(state: &State, context: &Context, command: &MarkSlow) -> (Outcome, Vec<Record>) {
    let id = NodeId(command.broker_id);
    let refuse = |code, message: String| (Outcome::Refused(error(code, message)), Vec::new());
    let Some(stored) = state.broker(id).filter(|broker| broker.epoch == command.broker_epoch) else {
        return refuse(ErrorCode::StaleBrokerEpoch, format!("broker {id} has registered again"));
    };
    if let Some(other) = rival(state, id, command.mark.map_or(SlowStage::Named, |mark| mark.stage())) {
        return refuse(ErrorCode::InvalidRequest, format!("broker {other} is marked as slow already"));
    }

    let broker = BrokerRecord { slow_mark: command.mark, ..stored.clone() };
    let mut records = vec![Record { kind: Some(Kind::Broker(broker)) }];
    if command.mark.is_some_and(|mark| mark.stage() == SlowStage::Excluded) {
        let is_eligible = |other| state.is_eligible(other);
        for (topic, index, partition) in state.partitions_on(id).filter(|(_, _, one)| one.leader == Some(id)) {
            let successor = other_leader(state, partition, rules(state, context, topic, partition, &is_eligible));
            records.extend(successor.and_then(|next| handover::request(state, topic, index, partition, next)));
        }
    }
    (Outcome::Done, records)
}

pub(crate) fn marks(state: &State) -> impl Iterator<Item = (NodeId, SlowMark)> {
    state.brokers().filter_map(|(id, broker)| Some((id, broker.slow_mark?)))
}

/// The other broker whose mark keeps this one from `stage`. One broker at most is excluded. The images of earlier releases hold only
/// one mark of any stage.
pub(crate) fn rival(state: &State, id: NodeId, stage: SlowStage) -> Option<NodeId> {
    let allows_several = state.feature_level(features::VERSION) >= thalweg_proto::LEVEL_OF_SEVERAL_MARKS;
    let conflicts = |other: NodeId| !allows_several || (stage == SlowStage::Excluded && is_excluded(state, other));
    marks(state).map(|(other, _)| other).find(|other| *other != id && conflicts(*other))
}

pub(crate) fn is_excluded(state: &State, id: NodeId) -> bool {
    state.broker(id).and_then(|broker| broker.slow_mark).is_some_and(|mark| mark.stage() == SlowStage::Excluded)
}

/// Whether this coordinator runs in the process of an excluded broker.
pub(crate) fn is_coordinator_excluded(state: &State, coordinator_id: u64) -> bool {
    marks(state).any(|(id, mark)| is_excluded(state, id) && mark.coordinator_id == Some(coordinator_id))
}

pub(crate) fn is_exclusion_enabled(state: &State) -> bool {
    let value = state.config(Resource::Broker, "").and_then(|set| set.get(EXCLUSION_KEY));
    value.is_some_and(|text| text.trim().eq_ignore_ascii_case("true"))
}

/// The next leader, if the present one is excluded.
pub(super) fn successor(state: &State, partition: &Partition, rules: Rules<'_>) -> Option<NodeId> {
    partition.leader.filter(|leader| is_excluded(state, *leader)).and_then(|_| other_leader(state, partition, rules))
}

fn other_leader(state: &State, partition: &Partition, rules: Rules<'_>) -> Option<NodeId> {
    let may_lead = |id: NodeId| (rules.is_eligible)(id) && !resources::has_shortage(state, id);
    let mut followers = partition.target().into_iter().filter(|id| Some(*id) != partition.leader);
    followers.find(|id| partition.isr.contains(id) && may_lead(*id)).filter(|_| partition.isr.len() >= rules.min_isr)
}

pub(crate) const EXCLUSION_KEY: &str = "slow.broker.exclusion.enable";
