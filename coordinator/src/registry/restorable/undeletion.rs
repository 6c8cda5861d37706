//! Returns a restorable topic to the registries.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::audit::list;
use thalweg_model::{ErrorCode, LeaderEpoch, TopicId, mutant};
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{
    AcceptedLossRecord, BucketHead, ConfigEntry, ConfigRecord, DeleteTopics, KafkaError, OffsetRecord, PartitionRecord,
    Record, RestorableTopic, Restoration, TopicRecord, TopicRef, UndeleteResponse, UndeleteTopic, UndeletedPartition,
};

use super::election::Survivors;
use super::{delete, positions};
use crate::registry::context::Context;
use crate::registry::deleted_topics::first_leader_epoch;
use crate::registry::election::Partition;
use crate::registry::outcome::Outcome;
use crate::registry::prefix_limits::Allowance;
use crate::registry::protection::Protection;
use crate::registry::resources::ReplicaCounts;
use crate::registry::starts::new_partitions::in_new_topics;
use crate::registry::state::{State, id_bytes, record_of_partition, topic_id};
use crate::registry::{error, min_isr, ok, tiering, topics};

type Checked<T = ()> = Result<T, KafkaError>;

pub(super) fn undelete(state: &State, context: &Context, command: &UndeleteTopic) -> Checked<(Outcome, Vec<Record>)> {
    let found = topic_id(&command.topic_id).ok().and_then(|id| Some((id, state.restorable.topic(id)?)));
    let Some((id, entry)) = found.filter(|(_, entry)| entry.index == command.index) else {
        return Err(error(ErrorCode::UnknownTopicId, "the topic can no longer be restored, or has been restored"));
    };
    let (name, kept) = (command.name.as_str(), state.restorable.kept(id));
    check_links(state, name, id, entry)?;

    let response = UndeleteResponse { error: Some(ok()), ..UndeleteResponse::default() };
    let mut draft = Draft { state: state.clone(), records: Vec::new(), context, name, id, entry, response };
    draft.put(state.restorable.removals(id));
    draft.free_name(command)?;
    let unused_epoch = partitions(&kept).map(|stored| stored.leader_epoch.saturating_add(1)).max().unwrap_or(0);
    let first_epoch = first_leader_epoch(&draft.state, name).max(LeaderEpoch(unused_epoch));
    draft.add_topic(&kept, Restoration { unused_epoch, first_epoch: first_epoch.0 });
    draft.add_partitions(&kept, command, first_epoch)?;

    // Also the readers of a replaced topic start at the first record, unless they had a position.
    let starts = in_new_topics(state, context.time, [(name, id, draft.response.partitions.len() as i32)].into_iter());
    draft.put(starts);
    draft.add_positions(kept);
    draft.put(state.transactions().staged().renamed(id, name));
    draft.check_loss(command)?;
    let (fenced_group_ids, fences) = if mutant!("undelete-fences-members") {
        Default::default()
    } else {
        positions::fence_subscribers(state, context, name)
    };
    draft.put(fences);
    Ok((Outcome::Undeleted { response: Box::new(draft.response), fenced_group_ids }, draft.records))
}

fn partitions(kept: &[Kind]) -> impl Iterator<Item = &PartitionRecord> {
    kept.iter().filter_map(|kind| if let Kind::Partition(stored) = kind { Some(stored) } else { None })
}

/// A link knows its copy by both name and id.
fn check_links(state: &State, name: &str, id: TopicId, entry: &RestorableTopic) -> Checked {
    for (link_id, link) in state.links.links() {
        let copy = |name: &str| state.links.topic(link_id, name).filter(|topic| !topic.is_promoted());
        let message = if copy(name).is_some_and(|topic| topic.topic_id != id.0[..]) {
            format!("link '{}' copies another topic to '{name}'; choose another name with --as", link.name)
        } else if name != entry.name && copy(&entry.name).is_some_and(|topic| topic.topic_id == id.0[..]) {
            format!("link '{}' still copies '{}'; restore it under that name", link.name, entry.name)
        } else {
            continue;
        };
        return Err(error(ErrorCode::PolicyViolation, message));
    }
    Ok(())
}

/// The registries with the records so far.
struct Draft<'a> {
    state: State,
    records: Vec<Record>,
    context: &'a Context,
    name: &'a str,
    id: TopicId,
    entry: &'a RestorableTopic,
    response: UndeleteResponse,
}

impl Draft<'_> {
    fn put(&mut self, records: impl IntoIterator<Item = Record>) {
        for record in records {
            if self.state.replay_record(&record).is_ok() {
                self.records.push(record);
            }
        }
    }

    fn put_kind(&mut self, kind: Kind) {
        self.put([Record { kind: Some(kind) }]);
    }

    fn free_name(&mut self, command: &UndeleteTopic) -> Checked {
        if let Some(newcomer) = self.state.topic(self.name).map(|topic| topic.id) {
            if command.replaced_id != newcomer.0[..] {
                let message = format!(
                    "another topic is named '{}' now; restore this one beside it with --as NEW, or in its place with --replace",
                    self.name
                );
                return Err(error(ErrorCode::TopicAlreadyExists, message));
            }
            self.response.moved_group_ids.extend(positions::readers(&self.state, self.name, newcomer));
            let topics = vec![TopicRef { name: self.name.to_owned(), ..TopicRef::default() }];
            let deletion = DeleteTopics { topics, deleter: command.deleter.clone(), ..DeleteTopics::default() };
            let (results, records) = delete(&self.state, self.context, &deletion, Protection::Binds);
            if let Some(refused) = results.into_iter().filter_map(|one| one.error).find(|error| error.code != 0) {
                return Err(refused);
            }
            self.put(records);
        }
        topics::check_name(&self.state, &BTreeMap::new(), self.name)
    }

    /// To groups that wait for topics, it is a new one.
    fn add_topic(&mut self, kept: &[Kind], restoration: Restoration) {
        for kind in kept {
            if let Kind::Topic(stored) = kind {
                self.put_kind(Kind::Topic(TopicRecord {
                    name: self.name.to_owned(),
                    topic_id: id_bytes(self.id),
                    internal: topics::is_internal(self.name),
                    created_at_ms: self.context.time.0,
                    created_index: self.context.index,
                    grows: stored.grows,
                    flushed_index: 0,
                    restoration: Some(restoration),
                }));
            } else if let Kind::Config(config) = kind {
                self.response.configs.push(ConfigEntry { key: config.key.clone(), value: config.value.clone() });
                self.put_kind(Kind::Config(ConfigRecord { name: self.name.to_owned(), ..config.clone() }));
            }
        }
    }

    fn add_partitions(&mut self, kept: &[Kind], command: &UndeleteTopic, first_epoch: LeaderEpoch) -> Checked {
        let (state, id) = (self.state.clone(), self.id);
        let min_isr = min_isr::of_topic(&state, self.context, id);
        let (mut survivors, mut replicas) = (Survivors::new(&state, &command.brokers), Vec::new());
        let mut stored = Vec::from_iter(partitions(kept).map(Partition::from_record));
        // An entry that comes from a backup lacks the partitions that were added since.
        if let Some(last) = stored.last().map(|last| Partition { isr: Vec::new(), ..Partition::new(last.target()) }) {
            stored.resize(survivors.partition_count().max(stored.len()), last);
        }
        for (index, stored) in (0..).zip(&stored) {
            let (partition, report) = survivors.elect(index, stored, first_epoch, min_isr).ok_or_else(|| {
                let message = format!("no live broker can take partition {index}; start its brokers");
                error(ErrorCode::InvalidReplicaAssignment, message)
            })?;
            self.put([record_of_partition(id, index, &partition)]);
            if !report.is_complete {
                let (topic_id, leader_epoch) = (id_bytes(id), partition.leader_epoch.0);
                self.put_kind(Kind::AcceptedLoss(AcceptedLossRecord { topic_id, partition: index, leader_epoch }));
            }
            replicas.push(partition.replicas);
            self.response.partitions.push(report);
        }

        for kind in kept {
            match kind {
                Kind::AcceptedLoss(loss) if self.state.loss_epoch(id, loss.partition).is_none() => {
                    self.put_kind(kind.clone());
                }
                Kind::BucketHead(head) => self.add_head(head),
                Kind::LinkedPartition(_) if state.links.unpromoted(self.name, id).is_some() => {
                    self.put_kind(kind.clone())
                }
                _ => {}
            }
        }
        if self.is_older_than_recovery() {
            self.put(tiering::recovery::distrust(&self.state, |topic, _| topic == id));
        }

        if let Some(full) = state.limits.iter().find(|limit| limit.is_full && limit.covers(self.name)) {
            let message = format!("limit '{}' is full; delete records, or have the limit raised", full.name);
            return Err(error(ErrorCode::PolicyViolation, message));
        }
        Allowance::limited().add(&state, self.name, &replicas, || ReplicaCounts::of(&state).add(&state, &replicas))
    }

    fn add_head(&mut self, head: &BucketHead) {
        if let Some(report) = self.report(head.partition).filter(|_| head.log_start_offset < head.end_offset) {
            if !head.is_backup || report.holders.is_empty() {
                report.log_start_offset = head.log_start_offset;
            }
            report.log_end_offset = report.log_end_offset.max(head.end_offset);
        }
        let is_outdated = self.is_older_than_recovery() && !self.state.tiering.bucket.is_read_only;
        self.put_kind(Kind::BucketHead(BucketHead {
            is_unverified: head.is_unverified || is_outdated,
            ..head.clone()
        }));
    }

    fn add_positions(&mut self, kept: Vec<Kind>) {
        let mut group_ids = BTreeSet::new();
        for kind in kept {
            let Some((group_id, mut kind)) = positions::restored(&self.state, self.context, self.name, kind) else {
                continue;
            };
            if let Kind::Offset(offset) = &mut kind {
                self.mark_if_cut(offset);
            }
            group_ids.insert(group_id);
            self.put_kind(kind);
        }
        self.response.group_ids.extend(group_ids);
    }

    /// The leader then lowers the offset to where its log ends (`registry::losses`).
    fn mark_if_cut(&mut self, offset: &mut OffsetRecord) {
        let loss_epoch = self.state.loss_epoch(self.id, offset.partition);
        if let Some(report) = self.report(offset.partition).filter(|report| !report.is_complete) {
            report.known_end_offset = report.known_end_offset.max(offset.offset);
            if offset.offset > 0 && offset.loss_epoch == 0 {
                offset.loss_epoch = loss_epoch.unwrap_or(0);
            }
        }
    }

    fn check_loss(&self, command: &UndeleteTopic) -> Checked {
        let partitions = (0..).zip(&self.response.partitions).filter(|(_, report)| !report.is_complete);
        let incomplete: Vec<(i32, &UndeletedPartition)> = partitions.collect();
        if command.accepts_loss || incomplete.is_empty() {
            return Ok(());
        }
        let ends =
            incomplete.iter().take(SHOWN_MAX).map(|(index, one)| format!("{index} from offset {}", one.log_end_offset));
        let absent = BTreeSet::from_iter(incomplete.iter().flat_map(|(_, report)| &report.absent_brokers));
        let remedy = if absent.is_empty() { String::new() } else { format!("start the brokers {}, or ", list(absent)) };
        let message = format!(
            "records of '{}' may be missing in {} of its partitions: {}; {remedy}restore the rest with --accept-data-loss",
            self.entry.name,
            incomplete.len(),
            Vec::from_iter(ends).join(", "),
        );
        Err(error(ErrorCode::PolicyViolation, message))
    }

    fn report(&mut self, index: i32) -> Option<&mut UndeletedPartition> {
        self.response.partitions.get_mut(usize::try_from(index).ok()?)
    }

    /// The bucket may then hold later commits than the kept heads (REPLICATION S10).
    fn is_older_than_recovery(&self) -> bool {
        self.entry.index < self.state.recovery_index()
    }
}

const SHOWN_MAX: usize = 10;
