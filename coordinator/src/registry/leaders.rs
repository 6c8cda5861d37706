//! Preferred and unclean leader elections on request (KIP-460).

use std::time::Duration;

use thalweg_model::{ErrorCode, TopicId};
use thalweg_proto::v1::elect_leaders_request::Election;
use thalweg_proto::v1::{ElectLeadersRequest, ElectedPartition, KafkaError, Record};

use super::brokers::rules;
use super::context::Context;
use super::election::Partition;
use super::outcome::Outcome;
use super::replicas::election_records;
use super::state::State;
use super::{error, features, ok, resources, slow};

/// Holds an election in each named partition, or in all partitions. Like Kafka, the response to a request for all
/// partitions omits those that need no election.
pub(crate) fn elect_leaders(state: &State, context: &Context, request: &ElectLeadersRequest) -> (Outcome, Vec<Record>) {
    let Ok(election) = Election::try_from(request.election) else {
        let message = format!("there is no election of kind {}", request.election);
        return (Outcome::Refused(error(ErrorCode::InvalidRequest, message)), Vec::new());
    };

    let mut results = Vec::new();
    let mut records = Vec::new();
    if request.all {
        for (topic, index, partition) in state.unpreferred_partitions() {
            let outcome = match decide(state, context, election, topic, partition) {
                Ok(next) => {
                    records.extend(election_records(state, topic, index, &next));
                    ok()
                }
                Err(refused) if refused.code == i32::from(ErrorCode::ElectionNotNeeded.code()) => continue,
                Err(refused) => refused,
            };
            results.push(elected(state.topic_name(topic).unwrap_or_default(), index, outcome));
        }
        return (Outcome::ElectedLeaders(results), records);
    }

    let mut seen = std::collections::BTreeSet::new();
    for named in &request.topics {
        for index in &named.partitions {
            if !seen.insert((&named.topic, *index)) {
                continue;
            }
            let topic = state.topic(&named.topic).map(|topic| topic.id);
            let found = topic.and_then(|topic| Some((topic, state.partition(topic, *index)?)));
            let result = match found {
                Some((topic, partition)) => {
                    decide(state, context, election, topic, partition).map(|next| (topic, next))
                }
                None => {
                    let message = format!("there is no partition {index} of topic '{}'", named.topic);
                    Err(error(ErrorCode::UnknownTopicOrPartition, message))
                }
            };
            let outcome = match result {
                Ok((topic, next)) => {
                    records.extend(election_records(state, topic, *index, &next));
                    ok()
                }
                Err(refused) => refused,
            };
            results.push(elected(&named.topic, *index, outcome));
        }
    }
    (Outcome::ElectedLeaders(results), records)
}

/// Whether an accepted preferred election still waits for its handover.
pub(crate) fn is_pending(state: &State, elected: &ElectedPartition) -> bool {
    let partition = state.topic(&elected.topic).and_then(|topic| state.partition(topic.id, elected.partition));
    partition.is_some_and(|partition| partition.successor.is_some())
}

/// The result of an accepted preferred election, after the wait for its handover.
pub(crate) fn final_result(state: &State, elected: &ElectedPartition) -> KafkaError {
    match state.topic(&elected.topic).and_then(|topic| state.partition(topic.id, elected.partition)) {
        None => error(ErrorCode::UnknownTopicOrPartition, "the topic was deleted during the election"),
        Some(partition) if partition.leader == partition.replicas.first().copied() => ok(),
        Some(_) if is_pending(state, elected) => error(
            ErrorCode::PreferredLeaderNotAvailable,
            "the leader still waits for its followers to catch up, or for the workers of an ordered queue to \
             acknowledge their records; the preferred replica takes over when they have",
        ),
        Some(_) => error(
            ErrorCode::PreferredLeaderNotAvailable,
            "the preferred replica changed or became unavailable during the election",
        ),
    }
}

/// Whether an election of preferred leaders would change anything.
pub(crate) fn would_prefer(state: &State, context: &Context) -> bool {
    let mut partitions = state.unpreferred_partitions();
    partitions.any(|(topic, _, partition)| decide(state, context, Election::Preferred, topic, partition).is_ok())
}

pub(super) fn decide(
    state: &State,
    context: &Context,
    election: Election,
    topic: TopicId,
    partition: &Partition,
) -> Result<Partition, KafkaError> {
    let is_eligible = |id| state.is_eligible(id);
    let rules = rules(state, context, topic, partition, &is_eligible);
    match election {
        Election::Preferred
            if partition.leader.is_some() && partition.leader == partition.replicas.first().copied() =>
        {
            Err(error(ErrorCode::ElectionNotNeeded, "the preferred replica leads already"))
        }
        Election::Preferred if partition.replicas.first().is_some_and(|id| resources::has_shortage(state, *id)) => {
            Err(error(
                ErrorCode::PreferredLeaderNotAvailable,
                "the preferred replica is out of space or file descriptors, or cannot read the bucket",
            ))
        }
        Election::Preferred if partition.replicas.first().is_some_and(|id| slow::is_excluded(state, *id)) => {
            Err(error(ErrorCode::PreferredLeaderNotAvailable, "the preferred replica is on a slow broker"))
        }
        Election::Preferred => partition.prefer(rules).ok_or_else(|| {
            error(ErrorCode::PreferredLeaderNotAvailable, "the preferred replica is not in sync, or may not lead now")
        }),
        Election::Unclean if partition.leader.is_some() => {
            Err(error(ErrorCode::ElectionNotNeeded, "the partition has a leader"))
        }
        Election::Unclean => {
            let recovered = match state.feature_level(features::VERSION) {
                thalweg_proto::LEVEL_OF_ELR_FIRST.. => partition.recover_from_elr_first(rules),
                level => partition.recover(rules, level >= thalweg_proto::LEVEL_OF_DOUBTED_LAST),
            };
            recovered
                .ok_or_else(|| error(ErrorCode::EligibleLeadersNotAvailable, "no replica of the partition is alive"))
        }
    }
}

fn elected(topic: &str, partition: i32, error: KafkaError) -> ElectedPartition {
    ElectedPartition { topic: topic.to_owned(), partition, error: Some(error) }
}

/// How long an election's response and the end of a plan wait for handovers. It covers a leader's first attempt with the longest
/// hold, and is below the clients' usual timeout of 30 s.
pub(crate) const HANDOVER_WAIT: Duration = Duration::from_secs(20);
