//! Combines a backup with the bucket's heads into registries for brokers with empty disks (REPLICATION S9).

mod groups;
mod layout;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::collect::CollectTree;
use thalweg_model::{Timestamp, TopicConfig, TopicId, TopicName};
use thalweg_proto::BUCKET_URL_KEY;
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{
    AcceptedLossRecord, BucketHead, BucketRecord, ConfigRecord, CoordinatorRecord, ObjectFooter, PartitionRecord,
    Record, RecoveryRecord, TopicRecord, TopicRef,
};

pub use self::groups::{Groups, Position};
use super::{RecoverySource, vacancies};
use crate::registry::protection::Protection;
use crate::registry::starts::new_partitions::in_adopted;
use crate::registry::state::{State, id_bytes, topic_id};
use crate::registry::{restorable, starts, tokens, topics};

/// What a listing of the bucket found, after its backup was read.
#[derive(Clone, Debug, Default)]
pub struct Contents {
    pub url: String,
    /// The owner number in the backup's name.
    pub backup_owner: u64,
    /// Verified.
    pub heads: Vec<BucketHead>,
    /// The newest footer of each partition whose head in the backup is older or missing. Only the head and the topic's fields count.
    pub footers: Vec<ObjectFooter>,
    /// Defaults of topic keys that the brokers had in their own configuration.
    pub node_defaults: BTreeMap<String, String>,
    pub last_markers: LastMarkers,
    /// The partitions whose newest objects are missing.
    pub incomplete: BTreeSet<(TopicId, i32)>,
    /// The partitions with lost objects below their restored end. Readers skip those (S17).
    pub with_holes: BTreeSet<(TopicId, i32)>,
}

/// The registries of the backup, with the bucket's newer facts and with replicas on the brokers that will start.
#[derive(Debug)]
pub struct Merged {
    pub state: State,
    pub heads: BTreeMap<(TopicId, i32), BucketHead>,
    /// The topics that are newer than the backup.
    pub adopted: BTreeSet<TopicId>,
    /// Topics whose name a newer topic has. Their objects stay in the bucket.
    pub displaced: BTreeMap<TopicId, String>,
    pub groups: Groups,
    last_markers: LastMarkers,
    with_holes: BTreeSet<(TopicId, i32)>,
    /// The brokers' own defaults that have become the cluster's.
    pub added_defaults: BTreeMap<String, String>,
}

/// The number of the last transaction with a marker in the bucket, by partition and producer id.
type LastMarkers = BTreeMap<((TopicId, i32), i64), i32>;

/// Orders uploads and backups: the owner number, then the wall time.
type Moment = (u64, i64);

impl Merged {
    /// # Errors
    /// The backup has fewer brokers than `broker_count`, or a footer describes no valid topic.
    pub(crate) fn new(
        backup: &State,
        source: RecoverySource,
        contents: &Contents,
        broker_count: Option<usize>,
    ) -> Result<Merged, String> {
        let mut merged = Merged {
            state: backup.clone(),
            heads: BTreeMap::new(),
            adopted: BTreeSet::new(),
            displaced: BTreeMap::new(),
            groups: Groups::default(),
            last_markers: contents.last_markers.clone(),
            with_holes: contents.with_holes.clone(),
            added_defaults: BTreeMap::new(),
        };
        let backup_moment = (contents.backup_owner, source.time.map_or(0, |time| time.0));
        let mut described = descriptions(contents, &deleted_topics(backup))?;
        // A restorable topic that has uploaded since the backup was undeleted.
        described
            .retain(|id, description| backup.restorable.topic(*id).is_none() || description.moment > backup_moment);
        // Removed brokers must keep their ids used up.
        put(&mut merged.state, Kind::NodeIds(tokens::next_ids(backup)));
        merged.take_topics(&described, backup_moment, starts::created_index(backup, source.index.saturating_add(1)));
        let brokers = layout::brokers(backup, broker_count)?;
        layout::assign(&mut merged.state, &brokers, &described);
        for head in &contents.heads {
            if let Some(id) = topic_id(&head.topic_id).ok().filter(|id| merged.has_partition(*id, head.partition)) {
                merged.heads.insert((id, head.partition), head.clone());
            }
        }
        set(&mut merged.state, Resource::Broker, "", BUCKET_URL_KEY, Some(contents.url.clone()));
        for (key, value) in &contents.node_defaults {
            if backup.config(Resource::Broker, "").is_none_or(|set| !set.contains_key(key)) {
                set(&mut merged.state, Resource::Broker, "", key, Some(value.clone()));
                merged.added_defaults.insert(key.clone(), value.clone());
            }
        }
        for start in in_adopted(backup, &merged.state, Timestamp(backup_moment.1)) {
            start.kind.into_iter().for_each(|kind| put(&mut merged.state, kind));
        }
        merged.place_groups(source.time, &contents.incomplete);
        Ok(merged)
    }

    /// The highest leader epoch that an object has in its name or its records.
    pub(crate) fn highest_epoch(&self) -> u64 {
        let of_name = |head: &BucketHead| head.newest.and_then(|newest| newest.id).map_or(0, |id| id.leader_epoch);
        let epochs = self.heads.values().map(|head| of_name(head).max(u32::try_from(head.last_epoch).unwrap_or(0)));
        epochs.max().unwrap_or(0).into()
    }

    /// Every replica is eligible, because all are empty and the first leader starts from the head. No report is awaited. A broker
    /// that brings old logs all the same still reports them, and sets them aside.
    pub(crate) fn records(
        &self,
        plan: &RecoveryRecord,
        bucket: BucketRecord,
        now: Timestamp,
    ) -> impl Iterator<Item = Record> {
        let recovered = super::records(&self.state, plan, now).filter_map(|record| match record.kind? {
            Kind::Broker(broker) => Some(Kind::Broker(vacancies::vacated(broker))),
            Kind::Partition(one) => Some(Kind::Partition(PartitionRecord { elr: one.lost, lost: Vec::new(), ..one })),
            Kind::Coordinator(node) => Some(Kind::Coordinator(unlisted(node))),
            Kind::Recovery(recovery) => Some(Kind::Recovery(RecoveryRecord { pending: false, ..recovery })),
            Kind::BucketHead(_) | Kind::Bucket(_) => None,
            kind => Some(kind),
        });
        let heads = self.heads.values().cloned().map(Kind::BucketHead);
        let added = heads.chain([Kind::Bucket(bucket)]);
        let losses = self.with_holes.iter().filter(|key| self.heads.contains_key(key)).map(|&(id, partition)| {
            Kind::AcceptedLoss(AcceptedLossRecord { topic_id: id_bytes(id), partition, leader_epoch: plan.epoch_floor })
        });
        recovered.chain(added).chain(losses).map(|kind| Record { kind: Some(kind) })
    }

    fn has_partition(&self, id: TopicId, index: i32) -> bool {
        self.state.topic_name(id).is_some() && self.state.partition(id, index).is_some()
    }

    /// Of two topics with one name, the one that existed last keeps it.
    fn take_topics(
        &mut self,
        described: &BTreeMap<TopicId, Description<'_>>,
        backup_moment: Moment,
        created_index: u64,
    ) {
        let mut oldest_first = Vec::from_iter(described);
        oldest_first.sort_by_key(|(_, description)| description.moment);
        for (id, Description { newest, moment, .. }) in oldest_first {
            let is_newer = *moment > backup_moment;
            if self.state.topic_name(*id).is_none() {
                let rival = self.state.topic(&newest.topic).map(|topic| topic.id);
                let outlasts = |rival: TopicId| {
                    let is_uploaded_later = described.get(&rival).is_some_and(|rival| rival.moment > *moment);
                    is_uploaded_later || (!is_newer && !self.adopted.contains(&rival))
                };
                if rival.is_some_and(outlasts) || self.displaced.contains_key(id) {
                    self.displaced.insert(*id, newest.topic.clone());
                    continue;
                }
                rival.into_iter().for_each(|rival| self.displace(rival, &newest.topic));
                let (name, topic_id, created_at_ms) = (newest.topic.clone(), id_bytes(*id), moment.1);
                let topic = TopicRecord { name, topic_id, created_at_ms, created_index, ..Default::default() };
                put(&mut self.state, Kind::Topic(topic));
                self.adopted.insert(*id);
                let forgotten = restorable::forget(&self.state, *id).into_iter().filter_map(|record| record.kind);
                forgotten.for_each(|kind| put(&mut self.state, kind));
            }
            if is_newer || self.adopted.contains(id) {
                self.take_configs(*id, newest);
            }
        }
    }

    /// Leaves out any record of a deletion, so that the topic's objects stay.
    fn displace(&mut self, id: TopicId, name: &str) {
        let topic = TopicRef { name: name.to_owned(), ..TopicRef::default() };
        let (_, records) = topics::delete_topics(&self.state, &[topic], Protection::Waived);
        records.into_iter().filter_map(|record| record.kind).for_each(|kind| put(&mut self.state, kind));
        self.adopted.remove(&id);
        self.displaced.insert(id, name.to_owned());
    }

    /// The backup's retention may be shorter than the one that the objects were kept by.
    fn take_configs(&mut self, id: TopicId, footer: &ObjectFooter) {
        let name = self.state.topic_name(id).unwrap_or_default().to_owned();
        let mut configs = configs_of(footer);
        // The default that tiered the topic may be newer than the backup too.
        let default = self.state.config(Resource::Broker, "").and_then(|set| set.get("log.remote.storage.enable"));
        let has_records = footer.head.as_ref().and_then(|head| head.newest).is_some_and(|own| own.data_bytes > 0);
        if has_records && !default.is_some_and(|value| value.trim().eq_ignore_ascii_case("true")) {
            configs.entry("remote.storage.enable".to_owned()).or_insert_with(|| "true".to_owned());
        }
        for key in self.state.config(Resource::Topic, &name).cloned().unwrap_or_default().keys() {
            set(&mut self.state, Resource::Topic, &name, key, None);
        }
        for (key, value) in configs {
            set(&mut self.state, Resource::Topic, &name, &key, Some(value));
        }
    }
}

/// What the footers say of one topic.
struct Description<'a> {
    newest: &'a ObjectFooter,
    moment: Moment,
    partition_count: i32,
}

fn descriptions<'a>(
    contents: &'a Contents,
    deleted: &BTreeSet<TopicId>,
) -> Result<BTreeMap<TopicId, Description<'a>>, String> {
    let mut described = BTreeMap::new();
    for footer in &contents.footers {
        let Some(head) = &footer.head else { continue };
        let Some(id) = topic_id(&head.topic_id).ok().filter(|id| !deleted.contains(id)) else { continue };
        let partition_count = footer.partition_count.max(head.partition.saturating_add(1));
        let invalid =
            |cause: String| format!("the newest object of partition {} of topic {id} {cause}", head.partition);
        TopicName::new(&footer.topic).map_err(|cause| invalid(format!("names no topic: {cause}")))?;
        TopicConfig::from_overrides(&configs_of(footer))
            .map_err(|cause| invalid(format!("has a configuration that this version does not accept: {cause}")))?;
        if !(1..=PARTITIONS_MAX).contains(&partition_count) {
            return Err(invalid(format!("counts {partition_count} partitions, and the limit is {PARTITIONS_MAX}")));
        }
        let own = head.newest.unwrap_or_default();
        let moment = (own.id.unwrap_or_default().owner, own.uploaded_at_ms);
        let known = described.entry(id).or_insert(Description { newest: footer, moment, partition_count });
        known.partition_count = known.partition_count.max(partition_count);
        if moment > known.moment {
            (known.newest, known.moment) = (footer, moment);
        }
    }
    Ok(described)
}

fn configs_of(footer: &ObjectFooter) -> BTreeMap<String, String> {
    footer.configs.iter().map(|(key, value)| (key.clone(), value.clone())).collect_tree()
}

/// The records that brokers see.
pub(crate) fn fed_kinds(state: &State) -> impl Iterator<Item = Kind> {
    state.fed_records().filter_map(|record| record.kind)
}

/// The topics whose remaining objects are garbage.
pub(crate) fn deleted_topics(state: &State) -> BTreeSet<TopicId> {
    let ids = fed_kinds(state).filter_map(|record| match record {
        Kind::BucketTopic(deleted) => Some(deleted.topic_id),
        Kind::DeletedTopic(deleted) => Some(deleted.topic_id),
        _ => None,
    });
    let is_gone = |id: &TopicId| state.topic_name(*id).is_none() && state.restorable.topic(*id).is_none();
    ids.filter_map(|id| topic_id(&id).ok()).filter(is_gone).collect_tree()
}

/// Keeps a copy of a cluster away from the original's bucket and coordinators.
pub(crate) fn isolate(state: &mut State) {
    for node in Vec::from_iter(state.coordinators().cloned()) {
        put(state, Kind::Coordinator(unlisted(node)));
    }
    put(state, Kind::Bucket(BucketRecord { is_read_only: true, ..BucketRecord::default() }));
}

/// A leader calls the coordinators that have an address and makes them its voters. They may belong to a cluster that still runs.
fn unlisted(node: CoordinatorRecord) -> CoordinatorRecord {
    CoordinatorRecord { address: String::new(), ..node }
}

fn set(state: &mut State, resource: Resource, name: &str, key: &str, value: Option<String>) {
    let (resource, name, key) = (resource.into(), name.to_owned(), key.to_owned());
    put(state, Kind::Config(ConfigRecord { resource, name, key, value }));
}

fn put(state: &mut State, kind: Kind) {
    state.replay_record(&Record { kind: Some(kind) }).expect("this module builds records from checked ids");
}

/// Of one topic.
const PARTITIONS_MAX: i32 = 1_000_000;
