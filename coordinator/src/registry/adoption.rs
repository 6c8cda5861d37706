//! Brings recovered registries up to date with what the brokers hold.
//!
//! Topics, assignments and configuration come from the newest catalog, if that is newer than the registries. Leaders come from
//! the logs alone: the log with the highest (leader epoch, log end offset) has every committed record (KIP-966).

#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::collect::CollectTree;
use thalweg_model::{ErrorCode, LeaderEpoch, NodeId, PartitionEpoch, TopicId, TopicName};
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{
    AcceptedLossRecord, AdoptLogs, BrokerLevels, BrokerRecord, BrokerRemoved, Catalog, ConfigRecord, FeatureRecord,
    Levels, LogReport, PartitionRecord, RaiseLevel, Record, RecoveryRecord, RegisterBrokerRequest, TopicPartitions,
    TopicRecord, TopicRef,
};

use super::context::Context;
use super::election::Partition;
use super::lifecycle::Registry;
use super::outcome::Outcome;
use super::protection::Protection;
use super::recovery::{must_report, unled};
use super::starts::new_partitions::in_adopted;
use super::state::{State, id_bytes, topic_id};
use super::{error, features, restorable, starts, tiering, topics};

/// The (leader epoch, log end offset) of each broker's log of one partition.
type Copies = BTreeMap<NodeId, (i32, i64)>;
type Held<'a> = BTreeMap<TopicId, (&'a str, BTreeMap<i32, Copies>)>;

/// The brokers that a pending recovery still waits for.
pub(crate) fn awaited(state: &State, command: &AdoptLogs) -> Vec<i32> {
    let Some(recovery) = state.recovery().filter(|recovery| recovery.pending) else { return Vec::new() };
    let mut brokers = match newer_catalog(recovery, command) {
        Some(catalog) => catalog.brokers.clone(),
        None => state.brokers().map(|(id, _)| id.0).collect(),
    };
    let reported: BTreeSet<i32> =
        command.reports.iter().flat_map(|report| &report.broker).map(|one| one.broker_id).collect_tree();
    brokers.retain(|id| !reported.contains(id) && !recovery.absent_brokers.contains(id));
    brokers
}

/// The logs of a late broker whose partitions went on without it. They may hold records that no other broker has, so the broker
/// sets them aside instead of truncating or deleting them.
pub(crate) fn superseded(state: &State, report: &LogReport) -> Vec<TopicPartitions> {
    let topics = report.topics.iter().filter_map(|topic| {
        let id = topic_id(&topic.topic_id).ok()?;
        let indexes = topic.logs.iter().map(|log| log.partition);
        let partitions: Vec<i32> = indexes.filter(|index| state.partition(id, *index).is_some_and(has_copy)).collect();
        (!partitions.is_empty()).then(|| TopicPartitions { topic: String::new(), topic_id: id_bytes(id), partitions })
    });
    topics.collect()
}

/// Removes the logs of deleted topics from complete reports; the brokers then set them aside. A topic was deleted if the newest
/// source lacks it and an older one lists it. `listed` has the topics of all reported catalogs.
pub(crate) fn omit_deleted(state: &State, command: &mut AdoptLogs, listed: &BTreeSet<TopicId>) {
    let registered: BTreeSet<TopicId> = state.topics().map(|(_, topic)| topic.id).collect_tree();
    let live = match state.recovery().and_then(|recovery| newer_catalog(recovery, command)) {
        Some(catalog) => topic_ids(catalog).collect(),
        None => registered.clone(),
    };
    let is_deleted = |id: TopicId| !live.contains(&id) && (listed.contains(&id) || registered.contains(&id));
    for report in &mut command.reports {
        report.topics.retain(|topic| !topic_id(&topic.topic_id).is_ok_and(is_deleted));
    }
}

/// Adds the configuration that a catalog of its level does not hold. [`adopt`] replaces all configuration by the catalog's, and
/// what it decides for a stored command must not change.
pub(crate) fn complete_catalog(state: &State, command: &mut AdoptLogs) {
    let Some(catalog) = &mut command.catalog else { return };
    for kind in state.config_records() {
        if !Registry::of(&kind).is_in_catalog(catalog.level)
            && let Kind::Config(config) = kind
        {
            catalog.configs.push(config);
        }
    }
}

/// Leaves out the empty logs of a move's new replicas while one of the old replicas is absent. Such a log is no copy, and if it
/// were chosen, the move would end and discard the absent one.
pub(crate) fn omit_unstarted_copies(state: &State, command: &mut AdoptLogs) {
    let Some(recovery) = state.recovery() else { return };
    let mut targets = BTreeSet::new();
    let mut note = |id: TopicId, index: i32, replicas: &[i32], adding: &[i32]| {
        if replicas.iter().any(|broker| !adding.contains(broker) && recovery.absent_brokers.contains(broker)) {
            targets.extend(adding.iter().map(|broker| (id, index, *broker)));
        }
    };
    match newer_catalog(recovery, command).filter(|_| recovery.pending) {
        Some(catalog) => {
            for topic in &catalog.topics {
                let Ok(id) = topic_id(&topic.topic_id) else { continue };
                (0..).zip(&topic.partitions).for_each(|(index, one)| note(id, index, &one.replicas, &one.adding));
            }
        }
        None => {
            for (id, index, partition) in state.partitions().filter(|(_, _, partition)| partition.is_moving()) {
                let record = partition.to_record(&id.0, index);
                note(id, index, &record.replicas, &record.adding);
            }
        }
    }
    for report in &mut command.reports {
        let broker = report.broker.as_ref().map_or(-1, |broker| broker.broker_id);
        for topic in &mut report.topics {
            let Ok(id) = topic_id(&topic.topic_id) else { continue };
            topic.logs.retain(|log| log.log_end_offset > 0 || !targets.contains(&(id, log.partition, broker)));
        }
    }
}

/// The command that returns pending registries to the level at which the cluster last ran. It precedes [`adopt`], so that no
/// broker serves below that level.
///
/// `None` also if the registries are older than ACLs and a broker allows whatever has no ACL: below the level of ACLs, its
/// authorizer admits only super users.
pub(crate) fn former_level(state: &State, command: &AdoptLogs) -> Option<RaiseLevel> {
    let catalog = newer_catalog(state.recovery().filter(|recovery| recovery.pending)?, command)?;
    let (level, present) = (catalog.level.min(features::LEVEL), state.feature_level(features::VERSION));
    let has_lost_acls = (present + 1..=level).contains(&thalweg_proto::LEVEL_OF_SECURITY);
    if level <= present || (has_lost_acls && command.reports.iter().any(|report| !report.is_safe_without_acls)) {
        return None;
    }
    // The cluster reached the level, so every broker that it still had supports it.
    let levels = Some(Levels { min: level, max: level });
    let brokers =
        state.brokers().map(|(id, broker)| BrokerLevels { broker_id: id.0, broker_epoch: broker.epoch, levels });
    Some(RaiseLevel { level, brokers: brokers.collect(), ..Default::default() })
}

pub(crate) fn topic_ids(catalog: &Catalog) -> impl Iterator<Item = TopicId> {
    catalog.topics.iter().filter_map(|topic| topic_id(&topic.topic_id).ok())
}

pub(super) fn adopt(state: &State, context: &Context, command: &AdoptLogs) -> (Outcome, Vec<Record>) {
    let Some(recovery) = state.recovery() else { return (Outcome::Done, Vec::new()) };
    let reports = command.reports.iter().filter_map(|report| Some((report.broker.as_ref()?, report)));
    let reports: Vec<_> = reports.filter(|(broker, _)| broker.broker_id >= 0 && must_report(state, broker)).collect();
    if !awaited(state, command).is_empty() || reports.iter().any(|(_, report)| !superseded(state, report).is_empty()) {
        return (Outcome::Refused(error(ErrorCode::InvalidRequest, "the reports are out of date")), Vec::new());
    }
    let held = held(&reports);
    let mut draft = Draft { state: state.clone(), records: Vec::new(), recovery, context };
    if recovery.pending {
        if let Some(catalog) = newer_catalog(recovery, command) {
            draft.take_level(catalog);
            draft.take_topics(catalog);
            draft.take_configs(catalog);
            draft.take_brokers(catalog);
        }
        draft.add_unknown_topics(&held);
        draft.put(Kind::Recovery(RecoveryRecord { pending: false, ..recovery.clone() }));
    }
    for (broker, _) in &reports {
        draft.accept_broker(broker);
    }
    for (id, (_, partitions)) in &held {
        draft.add_unknown_partitions(*id, partitions);
        for (index, copies) in partitions {
            draft.choose_candidates(*id, *index, copies);
        }
    }
    draft.records.extend(in_adopted(state, &draft.state, context.time));
    if tiering::is_available(&draft.state) {
        // The other partitions have served since the recovery, so a missing head is up to date.
        let is_adopted = |id, index| recovery.pending || state.partition(id, index).is_none();
        draft.records.extend(tiering::recovery::distrust(&draft.state, is_adopted));
    }
    (Outcome::Done, draft.records)
}

/// The registries with the records so far.
struct Draft<'a> {
    state: State,
    records: Vec<Record>,
    recovery: &'a RecoveryRecord,
    context: &'a Context,
}

impl Draft<'_> {
    /// The logs may hold gaps and open transactions, which need their level. [`former_level`] decides on higher levels.
    fn take_level(&mut self, catalog: &Catalog) {
        let level = catalog.level.min(thalweg_proto::LEVEL_OF_TRANSACTIONS);
        if level > self.state.feature_level(features::VERSION) {
            self.put(Kind::Feature(FeatureRecord { name: features::VERSION.to_owned(), level }));
        }
    }

    /// Skips a malformed record from a broker, which would otherwise stop every coordinator.
    fn put(&mut self, kind: Kind) {
        let record = Record { kind: Some(kind) };
        if self.state.replay_record(&record).is_ok() {
            self.records.push(record);
        }
    }

    fn take_topics(&mut self, catalog: &Catalog) {
        let listed = catalog.topics.iter().filter(|topic| TopicName::new(&topic.name).is_ok());
        let listed: BTreeMap<_, _> =
            listed.filter_map(|topic| Some((topic_id(&topic.topic_id).ok()?, topic))).collect_tree();
        let deleted = self.state.topics().filter(|(_, topic)| !listed.contains_key(&topic.id));
        let names = Vec::from_iter(deleted.map(|(name, _)| name.to_owned()));
        // Below the recovery's index, so that an undeletion doubts the topic as the recovery does.
        let deletion = Context { index: self.recovery.index.saturating_sub(1), ..*self.context };
        let records = restorable::of_recovery(&self.state, &deletion, &names);
        records.into_iter().filter_map(|record| record.kind).for_each(|kind| self.put(kind));
        names.iter().for_each(|name| self.remove_topic(name));
        for (id, topic) in listed {
            if self.state.topic_name(id).is_none() {
                self.add_topic(&topic.name, id, topic.internal);
            }
            for (partition, assigned) in (0..).zip(&topic.partitions) {
                let record = PartitionRecord {
                    topic_id: id_bytes(id),
                    partition,
                    replicas: assigned.replicas.clone(),
                    adding: assigned.adding.clone(),
                    removing: assigned.removing.clone(),
                    ..PartitionRecord::default()
                };
                self.put(Kind::Partition(unled(record, self.recovery.epoch_floor)));
            }
        }
    }

    fn take_configs(&mut self, catalog: &Catalog) {
        for kind in self.state.config_records().collect::<Vec<_>>() {
            if let Kind::Config(config) = kind {
                self.put(Kind::Config(ConfigRecord { value: None, ..config }));
            }
        }
        for config in &catalog.configs {
            self.put(Kind::Config(config.clone()));
        }
    }

    fn take_brokers(&mut self, catalog: &Catalog) {
        let known: BTreeSet<i32> = self.state.brokers().map(|(id, _)| id.0).collect_tree();
        let listed: BTreeSet<i32> = catalog.brokers.iter().copied().collect_tree();
        for id in known.difference(&listed) {
            self.put(Kind::BrokerRemoved(BrokerRemoved { id: *id }));
        }
        for id in listed.difference(&known) {
            self.put(Kind::Broker(BrokerRecord { id: *id, fenced: true, ..BrokerRecord::default() }));
        }
    }

    /// Adds the topics that are known only from logs. Their configuration is unknown, so retention is switched off.
    /// Where logs of two topics have one name, the registered topic keeps it, or else the one with more logs; the
    /// brokers set the others aside.
    fn add_unknown_topics(&mut self, held: &Held<'_>) {
        let mut unknown: Vec<_> = held.iter().filter(|(id, _)| self.state.topic_name(**id).is_none()).collect();
        unknown.sort_by_key(|(_, (_, partitions))| Reverse(partitions.values().map(BTreeMap::len).sum::<usize>()));
        for (id, (name, _)) in unknown {
            if self
                .state
                .topic(name)
                .is_some_and(|topic| held.contains_key(&topic.id) || self.has_absent_replica(topic.id))
            {
                continue;
            }
            self.add_topic(name, *id, false);
            for key in ["retention.ms", "retention.bytes"] {
                let (name, key, value) = ((*name).to_owned(), key.to_owned(), Some("-1".to_owned()));
                self.put(Kind::Config(ConfigRecord { resource: Resource::Topic.into(), name, key, value }));
            }
        }
    }

    /// Whether the topic may have logs that were not reported.
    fn has_absent_replica(&self, id: TopicId) -> bool {
        let partitions = (0..).map_while(|index| self.state.partition(id, index));
        partitions
            .flat_map(|partition| &partition.replicas)
            .any(|broker| self.recovery.absent_brokers.contains(&broker.0))
    }

    fn add_topic(&mut self, name: &str, id: TopicId, internal: bool) {
        self.remove_topic(name);
        // A deleted topic that returns needs its objects.
        let cancelled =
            restorable::forget(&self.state, id).into_iter().chain(tiering::removals::cancel(&self.state, id));
        cancelled.filter_map(|record| record.kind).for_each(|kind| self.put(kind));
        let (name, topic_id, created_at_ms) = (name.to_owned(), id_bytes(id), self.context.time.0);
        let created_index = starts::created_index(&self.state, self.recovery.index);
        let topic = TopicRecord { name, topic_id, internal, created_at_ms, created_index, ..TopicRecord::default() };
        self.put(Kind::Topic(topic));
    }

    /// No broker follows the feed during a pending recovery, so this deletes no log.
    fn remove_topic(&mut self, name: &str) {
        let topic = TopicRef { name: name.to_owned(), ..TopicRef::default() };
        let (_, records) = topics::delete_topics(&self.state, &[topic], Protection::Waived);
        records.into_iter().filter_map(|record| record.kind).for_each(|kind| self.put(kind));
    }

    /// Records the broker's present directories, so that its registration does not count them as replaced.
    fn accept_broker(&mut self, broker: &RegisterBrokerRequest) {
        let stored = self.state.broker(NodeId(broker.broker_id));
        let epoch = i64::try_from(self.recovery.index).unwrap_or(i64::MAX);
        // A new broker's report is its join, so it may replace an absent one (R10).
        let is_new = stored.is_none() && broker.metadata_index == 0;
        let has_joins = self.state.feature_level(features::VERSION) >= thalweg_proto::LEVEL_OF_JOINS;
        let accepted = BrokerRecord {
            id: broker.broker_id,
            epoch,
            joined_epoch: (is_new && has_joins).then_some(epoch),
            fenced: true,
            endpoints: broker.endpoints.clone(),
            log_dir_ids: broker.log_dirs.iter().map(|dir| dir.dir_id.clone()).collect(),
            boot_id: broker.boot_id.clone(),
            cordoned: stored.is_some_and(|stored| stored.cordoned),
            draining: stored.is_some_and(|stored| stored.draining),
            ..BrokerRecord::default()
        };
        self.put(Kind::Broker(accepted));
    }

    /// Partitions are numbered without gaps. One with no log gets the brokers of the last partition, and no leader.
    fn add_unknown_partitions(&mut self, id: TopicId, partitions: &BTreeMap<i32, Copies>) {
        let (Some(_), Some((last, last_copies))) = (self.state.topic_name(id), partitions.last_key_value()) else {
            return;
        };
        for partition in 0..=*last {
            if self.state.partition(id, partition).is_none() {
                let mut replicas: Vec<i32> =
                    partitions.get(&partition).unwrap_or(last_copies).keys().map(|id| id.0).collect();
                let preferred = partition.unsigned_abs() as usize % replicas.len();
                replicas.rotate_left(preferred);
                let record =
                    PartitionRecord { topic_id: id_bytes(id), partition, replicas, ..PartitionRecord::default() };
                self.put(Kind::Partition(unled(record, self.recovery.epoch_floor)));
            }
        }
    }

    /// Makes the brokers with the furthest log the eligible leader replicas. The first of them to be unfenced leads.
    fn choose_candidates(&mut self, id: TopicId, index: i32, copies: &Copies) {
        let (Some(partition), Some(furthest)) = (self.state.partition(id, index), copies.values().max()) else {
            return;
        };
        let mut next = partition.clone();
        next.elr = copies.iter().filter(|(_, end)| *end == furthest).map(|(broker, _)| *broker).collect();
        // The replica has moved since the assignment was recorded.
        for broker in next.elr.iter().filter(|broker| !partition.replicas.contains(broker)) {
            match next.replicas.iter_mut().find(|replica| !copies.contains_key(replica) && !partition.is_moving()) {
                Some(vacated) => *vacated = *broker,
                None => next.replicas.push(*broker),
            }
        }
        next.lost.retain(|broker| next.replicas.contains(broker) && !copies.contains_key(broker));
        next.leader_epoch = LeaderEpoch(next.leader_epoch.0.max(furthest.0).saturating_add(1));
        next.partition_epoch = PartitionEpoch(next.partition_epoch.0.saturating_add(1));
        self.put(Kind::Partition(next.to_record(&id.0, index)));
        // The registries may have forgotten an unclean election. A log from before it must not depose the chosen one.
        if copies.values().any(|(epoch, _)| (0..furthest.0).contains(epoch)) {
            self.put(Kind::AcceptedLoss(AcceptedLossRecord {
                topic_id: id_bytes(id),
                partition: index,
                leader_epoch: furthest.0,
            }));
        }
    }
}

fn newer_catalog<'a>(recovery: &RecoveryRecord, command: &'a AdoptLogs) -> Option<&'a Catalog> {
    command.catalog.as_ref().filter(|catalog| catalog.index > recovery.source_index)
}

/// Whether a log was chosen for the partition since the recovery.
fn has_copy(partition: &Partition) -> bool {
    partition.last_leader.is_some() || !partition.elr.is_empty()
}

fn held<'a>(reports: &[(&RegisterBrokerRequest, &'a LogReport)]) -> Held<'a> {
    let mut held = Held::new();
    for (broker, report) in reports {
        for topic in &report.topics {
            let (Ok(id), Ok(_)) = (topic_id(&topic.topic_id), TopicName::new(&topic.name)) else { continue };
            for log in topic.logs.iter().filter(|log| (0..PARTITIONS_MAX).contains(&log.partition)) {
                let (_, partitions) = held.entry(id).or_insert_with(|| (&topic.name, BTreeMap::new()));
                let copies = partitions.entry(log.partition).or_default();
                copies.insert(NodeId(broker.broker_id), (log.leader_epoch, log.log_end_offset));
            }
        }
    }
    held
}

/// Of one topic. A folder with a higher number is not a partition.
pub(super) const PARTITIONS_MAX: i32 = 100_000;
