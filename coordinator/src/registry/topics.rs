//! Creates and deletes topics, and adds partitions.

mod candidates;

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::collect::CollectTree;
use thalweg_model::{ErrorCode, LeaderEpoch, MinIsr, NodeId, TopicConfig, TopicId, TopicName};
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{
    ConfigEntry, ConfigRecord, CreatedTopic, DeletedTopic, GrowTopic, GrownTopic, KafkaError, NewTopic, Record,
    ReplicaAssignment, TopicRef, TopicRemoved,
};

use self::candidates::Candidates;
use super::context::{Context, Seed};
use super::deleted_topics::first_leader_epoch;
use super::election::Partition;
use super::min_isr::{self, MIN_ISR};
use super::prefix_limits::Allowance;
use super::protection::Protection;
use super::resources::{self, ReplicaCounts};
use super::starts::new_partitions::{in_new_partitions, in_new_topics};
use super::state::{State, Topic, id_bytes, record_of_partition, topic_id};
use super::{configs, error, features, ok, starts, topic_values};

/// Creates topics, each on its own: one that is refused does not stop the others.
pub(crate) fn create_topics(
    state: &State,
    context: &Context,
    topics: &[NewTopic],
    partitions_max: i32,
) -> (Vec<CreatedTopic>, Vec<Record>) {
    let (results, mut records) = create_within(state, context, topics, partitions_max, Allowance::limited());
    let created = results.iter().filter_map(|one| Some((&*one.name, topic_id(&one.topic_id).ok()?, one.partitions)));
    records.extend(in_new_topics(state, context.time, created));
    (results, records)
}

pub(super) fn create_within(
    state: &State,
    context: &Context,
    topics: &[NewTopic],
    partitions_max: i32,
    mut allowance: Allowance,
) -> (Vec<CreatedTopic>, Vec<Record>) {
    let mut named: BTreeMap<&str, usize> = BTreeMap::new();
    for topic in topics {
        *named.entry(&topic.name).or_default() += 1;
    }
    let mut seed = context.seed;
    let mut counts = ReplicaCounts::of(state);
    // By name, with '_' for each '.'.
    let mut created: BTreeMap<String, &str> = BTreeMap::new();
    let mut results = Vec::with_capacity(topics.len());
    let mut records = Vec::new();
    for topic in topics {
        let duplicate = named.get(topic.name.as_str()).is_some_and(|count| *count > 1);
        let result = if duplicate {
            Err(error(ErrorCode::InvalidRequest, format!("topic '{}' is named more than once", topic.name)))
        } else {
            plan(state, context, &created, topic, partitions_max, &mut seed).and_then(|placed| {
                allowance.add(state, &topic.name, &placed.replicas, || counts.add(state, &placed.replicas))?;
                Ok(placed)
            })
        };
        match result {
            Ok(placed) => {
                created.insert(topic.name.replace('.', "_"), &topic.name);
                results.push(CreatedTopic {
                    name: topic.name.clone(),
                    error: Some(ok()),
                    topic_id: id_bytes(placed.id),
                    partitions: placed.replicas.len() as i32,
                    replication_factor: placed.replicas.first().map_or(0, Vec::len) as i32,
                });
                records.extend(placed.records(state, context, topic));
            }
            Err(refused) => results.push(CreatedTopic {
                name: topic.name.clone(),
                error: Some(refused),
                partitions: -1,
                replication_factor: -1,
                ..CreatedTopic::default()
            }),
        }
    }
    (results, records)
}

/// Deletes topics with their partitions, their configuration and every group's offsets.
pub(super) fn delete_topics(
    state: &State,
    topics: &[TopicRef],
    protection: Protection,
) -> (Vec<DeletedTopic>, Vec<Record>) {
    let found = |is_by_id: bool| -> BTreeSet<TopicId> {
        let named = topics.iter().filter(|topic| topic.name.is_empty() == is_by_id);
        named.filter_map(|topic| Some(find(state, topic).ok()?.1)).collect_tree()
    };
    // The broker checks this too, but it may not know a new topic's id yet.
    let is_checked = state.feature_level(features::VERSION) >= thalweg_proto::LEVEL_OF_NAME_OR_ID;
    let named_both_ways = if is_checked { &found(true) & &found(false) } else { BTreeSet::new() };
    let mut gone: BTreeSet<TopicId> = BTreeSet::new();
    let mut results = Vec::with_capacity(topics.len());
    let mut records = Vec::new();
    for topic in topics {
        match find(state, topic)
            .and_then(|(name, id)| protection.check_deletion(state, name).map(|()| (name, id)))
            .and_then(|(name, id)| super::links::check_deletion(state, name, id).map(|()| (name, id)))
        {
            Ok((name, id)) if !named_both_ways.contains(&id) && gone.insert(id) => {
                results.push(DeletedTopic { name: name.to_owned(), topic_id: id_bytes(id), error: Some(ok()) });
                records.extend(removal(state, name, id));
            }
            Ok((name, id)) => results.push(DeletedTopic {
                name: name.to_owned(),
                topic_id: id_bytes(id),
                error: Some(error(ErrorCode::InvalidRequest, format!("topic '{name}' is named more than once"))),
            }),
            Err(refused) => results.push(DeletedTopic {
                name: topic.name.clone(),
                topic_id: topic.topic_id.clone(),
                error: Some(refused),
            }),
        }
    }
    (results, records)
}

/// Adds partitions to topics.
pub(crate) fn create_partitions(
    state: &State,
    context: &Context,
    topics: &[GrowTopic],
    partitions_max: i32,
) -> (Vec<GrownTopic>, Vec<Record>) {
    grow_if(state, context, topics, partitions_max, Allowance::limited(), |name| {
        super::links::check_growth(state, name)
    })
}

/// As [`create_partitions`], for the topics that pass `check`.
pub(super) fn grow_if(
    state: &State,
    context: &Context,
    topics: &[GrowTopic],
    partitions_max: i32,
    mut allowance: Allowance,
    check: impl Fn(&str) -> Result<(), KafkaError>,
) -> (Vec<GrownTopic>, Vec<Record>) {
    let mut named: BTreeMap<&str, usize> = BTreeMap::new();
    topics.iter().for_each(|topic| *named.entry(&topic.name).or_default() += 1);
    let mut seed = context.seed;
    let mut counts = ReplicaCounts::of(state);
    let mut results = Vec::with_capacity(topics.len());
    let mut records = Vec::new();
    for topic in topics {
        let result = if named.get(topic.name.as_str()).is_some_and(|count| *count > 1) {
            Err(error(ErrorCode::InvalidRequest, format!("topic '{}' is named more than once", topic.name)))
        } else {
            check(&topic.name)
                .and_then(|()| growth(state, context, topic, partitions_max, &mut seed, &mut counts, &mut allowance))
        };
        let outcome = match result {
            Ok(added) => {
                records.extend(added);
                ok()
            }
            Err(refused) => refused,
        };
        results.push(GrownTopic { name: topic.name.clone(), error: Some(outcome) });
    }
    (results, records)
}

/// A topic that can be created.
struct Placed {
    id: TopicId,
    replicas: Vec<Vec<NodeId>>,
}

impl Placed {
    fn records(&self, state: &State, context: &Context, topic: &NewTopic) -> Vec<Record> {
        let stored = Topic {
            id: self.id,
            internal: is_internal(&topic.name),
            created_at_ms: context.time.0,
            grows: grows(state, topic),
            flushed_index: 0,
            created_index: starts::created_index(state, context.index),
            restoration: None,
        };
        let mut records = vec![Record { kind: Some(Kind::Topic(stored.to_record(&topic.name))) }];
        for entry in topic.configs.iter().filter(|entry| entry.value.is_some()) {
            records.push(config_record(&topic.name, &entry.key, entry.value.clone()));
        }
        // Earlier levels set a minimum on a topic with fewer replicas than the default; it stayed when the topic grew.
        let inherits =
            stored.grows || state.feature_level(features::VERSION) >= thalweg_proto::LEVEL_OF_INHERITED_MIN_ISR;
        let factor = self.replicas.first().map_or(1, Vec::len);
        let is_set = topic.configs.iter().any(|entry| entry.key == MIN_ISR && entry.value.is_some());
        if !is_set && !inherits && min_isr::check(min_isr::default(state, context), factor).is_err() {
            records.push(config_record(&topic.name, MIN_ISR, Some(factor.to_string())));
        }
        let min_isr = min_isr::of_new_topic(state, context, topic);
        let leader_epoch = first_leader_epoch(state, &topic.name);
        for (index, replicas) in self.replicas.iter().enumerate() {
            records.push(record_of_partition(self.id, index as i32, &on_live(state, replicas, min_isr, leader_epoch)));
        }
        records
    }
}

fn plan(
    state: &State,
    context: &Context,
    created: &BTreeMap<String, &str>,
    topic: &NewTopic,
    partitions_max: i32,
    seed: &mut Seed,
) -> Result<Placed, KafkaError> {
    check_name(state, created, &topic.name)?;
    let config = check_configs(state, &topic.configs)?;
    let replicas = if topic.assignments.is_empty() {
        check_count(topic.partitions, partitions_max)?;
        let brokers = Candidates::of(state);
        let mut factor = topic.replication_factor;
        if grows(state, topic) {
            // One replica for each present broker, counting those that are restarting. More are added when brokers
            // join.
            factor = factor.min(brokers.count()).max(1);
        }
        brokers.check_factor(factor)?;
        let min_isr = min_isr::of_new_topic(state, context, topic);
        brokers.place(state, created.is_empty(), topic.partitions as usize, factor as usize, min_isr, next_seed(seed))
    } else {
        if topic.partitions != -1 || topic.replication_factor != -1 {
            let message = "give either replica assignments or counts of partitions and replicas, not both";
            return Err(error(ErrorCode::InvalidRequest, message));
        }
        check_count(i32::try_from(topic.assignments.len()).unwrap_or(i32::MAX), partitions_max)?;
        assigned(state, &topic.assignments, 0, None)?
    };
    let factor = replicas.first().map_or(0, Vec::len);
    let sets_min_isr = topic.configs.iter().any(|entry| entry.key == MIN_ISR && entry.value.is_some());
    if sets_min_isr && !topic_values::are_kafkas(state) {
        min_isr::check(config.min_insync_replicas, factor)?;
    }
    let mut id = seed.next_topic_id();
    while state.topic_name(id).is_some() {
        id = seed.next_topic_id();
    }
    Ok(Placed { id, replicas })
}

/// Whether a new topic may have this name. `created` has the earlier topics of the same command.
pub(super) fn check_name(state: &State, created: &BTreeMap<String, &str>, name: &str) -> Result<(), KafkaError> {
    let name = TopicName::new(name).map_err(|cause| error(ErrorCode::InvalidTopicException, cause.to_string()))?;
    if state.topic(name.as_str()).is_some() {
        return Err(error(ErrorCode::TopicAlreadyExists, format!("topic '{name}' exists already")));
    }
    if let Some(other) = colliding(state, created, name.as_str()) {
        let message =
            format!("topic '{name}' differs from '{other}' only by '.' and '_', which metrics cannot distinguish");
        return Err(error(ErrorCode::InvalidTopicException, message));
    }
    Ok(())
}

/// The most replicas that a new topic can have now, on brokers that are alive or restarting.
pub(crate) fn factor_max(state: &State) -> i32 {
    Candidates::of(state).count()
}

/// Whether a new topic is to gain replicas when brokers join.
pub(crate) fn grows(state: &State, topic: &NewTopic) -> bool {
    let is_known = state.feature_level(features::VERSION) >= thalweg_proto::LEVEL_OF_CLUSTER_KEYS;
    is_known && topic.default_factor && topic.assignments.is_empty() && configs::grows_replicas(state)
}

fn growth(
    state: &State,
    context: &Context,
    topic: &GrowTopic,
    partitions_max: i32,
    seed: &mut Seed,
    counts: &mut ReplicaCounts,
    allowance: &mut Allowance,
) -> Result<Vec<Record>, KafkaError> {
    let Some(stored) = state.topic(&topic.name) else {
        let message = format!("there is no topic '{}'", topic.name);
        return Err(error(ErrorCode::UnknownTopicOrPartition, message));
    };
    let now = state.partitions_of(stored.id).count() as i32;
    if topic.partitions <= now {
        let message = format!(
            "topic '{}' has {now} partitions; the new total must be larger than that, {} is not",
            topic.name, topic.partitions
        );
        return Err(error(ErrorCode::InvalidPartitions, message));
    }
    check_count(topic.partitions, partitions_max)?;
    let added = topic.partitions - now;
    let factor = state.partition(stored.id, 0).map_or(1, |first| first.target().len());
    let min_isr = min_isr::of_topic(state, context, stored.id);
    let replicas = if topic.assignments.is_empty() {
        let brokers = Candidates::of(state);
        brokers.check_factor(i32::try_from(factor).unwrap_or(i32::MAX))?;
        brokers.place(state, false, added as usize, factor, min_isr, next_seed(seed))
    } else {
        if topic.assignments.len() != added as usize {
            let message = format!(
                "{added} partitions are to be added to '{}', but replicas are assigned to {}",
                topic.name,
                topic.assignments.len()
            );
            return Err(error(ErrorCode::InvalidReplicaAssignment, message));
        }
        assigned(state, &topic.assignments, now, Some(factor))?
    };
    allowance.add(state, &topic.name, &replicas, || counts.add(state, &replicas))?;
    // An earlier topic of this name may have had these partitions.
    let leader_epoch = first_leader_epoch(state, &topic.name);
    let partitions = replicas.iter().map(|replicas| on_live(state, replicas, min_isr, leader_epoch));
    let records = partitions.zip(now..).map(|(partition, index)| record_of_partition(stored.id, index, &partition));
    Ok(records.chain(in_new_partitions(state, context.time, &topic.name, stored.id, now..topic.partitions)).collect())
}

fn find<'a>(state: &'a State, topic: &'a TopicRef) -> Result<(&'a str, TopicId), KafkaError> {
    match (topic.name.is_empty(), topic.topic_id.is_empty()) {
        (false, true) => match state.topic(&topic.name) {
            Some(stored) => Ok((&topic.name, stored.id)),
            None => Err(error(ErrorCode::UnknownTopicOrPartition, format!("there is no topic '{}'", topic.name))),
        },
        (true, false) => {
            let id =
                topic_id(&topic.topic_id).map_err(|_| error(ErrorCode::InvalidRequest, "a topic id has 16 bytes"))?;
            match state.topic_name(id) {
                Some(name) => Ok((name, id)),
                None => Err(error(ErrorCode::UnknownTopicId, format!("there is no topic with id {id}"))),
            }
        }
        _ => Err(error(ErrorCode::InvalidRequest, "name a topic either by its name or by its id")),
    }
}

fn removal(state: &State, name: &str, id: TopicId) -> Vec<Record> {
    let mut records = super::lifecycle::topic_removals(state, name, id);
    let removed = TopicRemoved { name: name.to_owned(), topic_id: id_bytes(id) };
    records.push(Record { kind: Some(Kind::TopicRemoved(removed)) });
    records
}

pub(super) fn config_removals(state: &State, name: &str, _: TopicId) -> Vec<Record> {
    let keys = state.config(Resource::Topic, name).into_iter().flat_map(BTreeMap::keys);
    keys.map(|key| config_record(name, key, None)).collect()
}

fn check_configs(state: &State, configs: &[ConfigEntry]) -> Result<TopicConfig, KafkaError> {
    let mut overrides = BTreeMap::new();
    for entry in configs {
        let Some(value) = &entry.value else { continue };
        if overrides.insert(entry.key.clone(), value.clone()).is_some() {
            return Err(error(ErrorCode::InvalidConfig, format!("{} is set more than once", entry.key)));
        }
    }
    topic_values::check(state, None, &BTreeMap::new(), &overrides)
}

fn check_count(partitions: i32, partitions_max: i32) -> Result<(), KafkaError> {
    if partitions < 1 {
        let message = format!("a topic has at least 1 partition, {partitions} were asked for");
        return Err(error(ErrorCode::InvalidPartitions, message));
    }
    if partitions > partitions_max {
        let message = format!("a topic has at most {partitions_max} partitions here, {partitions} were asked for");
        return Err(error(ErrorCode::InvalidPartitions, message));
    }
    Ok(())
}

/// Replicas chosen by the caller for partitions `first..`, all with the same number, `factor` if given.
fn assigned(
    state: &State,
    assignments: &[ReplicaAssignment],
    first: i32,
    factor: Option<usize>,
) -> Result<Vec<Vec<NodeId>>, KafkaError> {
    let refuse = |message: String| Err(error(ErrorCode::InvalidReplicaAssignment, message));
    let mut by_index: Vec<&ReplicaAssignment> = assignments.iter().collect();
    by_index.sort_by_key(|assignment| assignment.partition);
    let factor = factor.unwrap_or_else(|| by_index.first().map_or(0, |assignment| assignment.replicas.len()));
    let mut placed = Vec::with_capacity(by_index.len());
    for (expected, assignment) in (first..).zip(by_index) {
        let index = assignment.partition;
        if index != expected {
            return refuse(format!("replicas are assigned to partition {index} where {expected} comes next"));
        }
        let replicas: Vec<NodeId> = assignment.replicas.iter().copied().map(NodeId).collect();
        let distinct: BTreeSet<NodeId> = replicas.iter().copied().collect_tree();
        if replicas.is_empty() || distinct.len() != replicas.len() {
            return refuse(format!("partition {index} needs replicas, each broker once"));
        }
        if replicas.len() != factor {
            return refuse(format!("partition {index} has {} replicas where others have {factor}", replicas.len()));
        }
        if let Some(unknown) = replicas.iter().find(|id| state.broker(**id).is_none()) {
            return refuse(format!("partition {index} is assigned to broker {unknown}, which does not exist"));
        }
        if let Some(expired) = resources::expired_certificate_refusal(state, replicas.iter().copied()) {
            return refuse(expired);
        }
        if !replicas.iter().any(|id| state.is_eligible(*id)) {
            return refuse(format!("no broker that partition {index} is assigned to is alive"));
        }
        placed.push(replicas);
    }
    Ok(placed)
}

/// A new partition, whose ISR is the replicas on eligible brokers. The first of them leads.
///
/// If that ISR is below min ISR, nothing can be committed, so the other replicas lack nothing and enter the ELR.
/// Otherwise a partition that was created on one live replica would need an unclean election if that disk failed,
/// although it has no committed record.
fn on_live(state: &State, replicas: &[NodeId], min_isr: MinIsr, leader_epoch: LeaderEpoch) -> Partition {
    let mut partition = Partition { leader_epoch, ..Partition::new(replicas.to_vec()) };
    let (isr, others) = partition.isr.iter().copied().partition(|id| state.is_eligible(*id));
    partition.isr = isr;
    if partition.isr.len() < min_isr.of(replicas.len())
        && state.feature_level(features::VERSION) >= thalweg_proto::LEVEL_OF_ELIGIBLE_AT_FIRST
    {
        partition.elr = others;
    }
    partition.leader = replicas.iter().copied().find(|id| partition.isr.contains(id));
    partition.last_leader = partition.leader;
    partition
}

/// The topic whose name equals this one if '.' and '_' count as one character; Kafka refuses such a pair, too.
fn colliding<'a>(state: &'a State, created: &'a BTreeMap<String, &str>, name: &str) -> Option<&'a str> {
    state.colliding_topic(name).or_else(|| created.get(&name.replace('.', "_")).copied())
}

pub(super) fn is_internal(name: &str) -> bool {
    matches!(name, "__consumer_offsets" | "__transaction_state" | "__share_group_state")
}

fn config_record(topic: &str, key: &str, value: Option<String>) -> Record {
    let record = ConfigRecord { resource: Resource::Topic as i32, name: topic.to_owned(), key: key.to_owned(), value };
    Record { kind: Some(Kind::Config(record)) }
}

fn next_seed(seed: &mut Seed) -> Seed {
    Seed::new(seed.next_u64(), seed.next_u64())
}
