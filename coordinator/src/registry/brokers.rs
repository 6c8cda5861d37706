//! Registers, fences and unfences brokers, and updates their partitions in the same Raft entry (REPLICATION B2-B5).
//!
//! A restarted broker may have fewer records than the ISR and the ELR assume. For example: 1. the last ISR member loses
//! power before it has synced some committed records; 2. fencing puts it in the ELR; 3. it returns first and is
//! elected; 4. the other replicas truncate their copies of those records.
//!
//! So each registration classifies the broker's directories, and replicas that may have lost committed records leave
//! both sets before the broker can be unfenced.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use thalweg_model::collect::CollectTree;
use thalweg_model::{ErrorCode, NodeId, TopicId, mutant};
use thalweg_proto::LEVEL_OF_STAMPS;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{BrokerRecord, LogDir, Record, RegisterBrokerRequest, RegisterBrokerResponse};

use super::context::Context;
use super::election::{Partition, Rules, without};
use super::outcome::Outcome;
use super::state::{State, record_of_partition, topic_id};
use super::{durability, error, features, file_defaults, handover, joins, min_isr, ok, refusals, replicas, tokens};

/// What a registration reveals about the records that the broker held before. Ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Disks {
    Safe,
    /// The page cache may be gone: records that were not flushed may be missing.
    Lossy,
    /// A log directory is missing, or is an older copy of the one that last served.
    Wiped,
}

/// The state of each replica that the broker held.
struct Losses {
    /// Applies to the replicas that no directory is known to hold.
    others: Disks,
    /// For each replica whose directory is known, the state of that directory.
    held: BTreeMap<(TopicId, i32), Disks>,
}

impl Losses {
    const NONE: Losses = Losses { others: Disks::Safe, held: BTreeMap::new() };

    fn of(&self, topic: TopicId, index: i32) -> Disks {
        self.held.get(&(topic, index)).copied().unwrap_or(self.others)
    }
}

/// Registers a new incarnation of a broker, which starts fenced. The same entry removes its replicas from every ISR,
/// and from the ELR if their disks may have lost records (B2, B3).
pub(crate) fn register_broker(
    state: &State,
    context: &Context,
    request: &RegisterBrokerRequest,
) -> (Outcome, Vec<Record>) {
    // Coordinators of an earlier release ignore the fields of later levels, and all must compute the same state.
    let level = state.feature_level(features::VERSION);
    let plain = (level < 2).then(|| without_level_2(request));
    let request = plain.as_ref().unwrap_or(request);
    if let Err(refused) = validate(state, context, request) {
        return (registered(refused), Vec::new());
    }

    let id = match request.broker_id {
        -1 => id_for(state, request),
        id => NodeId(id),
    };
    let stored = state.broker(id);
    // Incarnation numbers are stored in the log directories. Those of other directories, such as a replaced disk's, are
    // not comparable with this one.
    if let Some(stored) =
        stored.filter(|stored| is_same_storage(stored, request) || mutant!("incarnations-per-storage"))
    {
        if request.incarnation < stored.incarnation && !mutant!("incarnation-order") {
            let message = format!(
                "broker {id} has already registered incarnation {}, and this is incarnation {}: its directories are an older copy; \
                 start it with the present ones. If those are lost, keep these elsewhere and start with new directories: they may \
                 hold the only copy of a partition",
                stored.incarnation, request.incarnation
            );
            return (old_copy(state, stored, message), Vec::new());
        }
        let is_other = !stored.process_id.is_empty() && stored.process_id != request.process_id;
        if request.incarnation == stored.incarnation && is_other {
            let message = format!(
                "another process has registered incarnation {} of broker {id}: its directories and these are copies of each \
                 other; use the directories of that process. A second broker needs new directories and an id of its own",
                stored.incarnation
            );
            return (old_copy(state, stored, message), Vec::new());
        }
        if request.incarnation == stored.incarnation {
            return (accepted(state, stored), Vec::new());
        }
    }

    if let Some(stored) =
        stored.filter(|stored| level >= thalweg_proto::LEVEL_OF_REPLACEMENTS && !is_same_storage(stored, request))
        && let Some(refused) = unaware(stored, context, request)
    {
        return (Outcome::Registered(refused), Vec::new());
    }

    let losses = stored.map_or(Losses::NONE, |stored| losses(stored, request, level));
    // A broker syncs its logs when it starts (G5). A process that registers with other directories than the stored ones
    // may have been running all along, so it gets no credit for a sync.
    let has_synced =
        level >= thalweg_proto::LEVEL_OF_SYNCED_CHANGES && stored.is_none_or(|stored| is_same_storage(stored, request));
    // One Raft entry can register two incarnations of a broker, and each needs its own epoch.
    let epoch = (context.index as i64).max(stored.map_or(0, |stored| stored.epoch.saturating_add(1)));
    let broker = BrokerRecord {
        id: id.0,
        epoch,
        incarnation: request.incarnation,
        endpoints: request.endpoints.clone(),
        rack: request.rack.clone(),
        fenced: true,
        shutting_down: false,
        log_dir_ids: request.log_dirs.iter().map(|dir| dir.dir_id.clone()).collect(),
        version: request.version.clone(),
        boot_id: request.boot_id.clone(),
        process_id: request.process_id.clone(),
        served_epoch: stored.map_or(0, |stored| stored.served_epoch),
        // An operator's cordon or drain survives restarts.
        cordoned: stored.is_some_and(|stored| stored.cordoned),
        draining: stored.is_some_and(|stored| stored.draining),
        levels: request.levels.filter(|_| level >= thalweg_proto::LEVEL_OF_LEVELS),
        synced_index: if has_synced { context.index } else { 0 },
        resources: None,
        access: stored.and_then(|stored| stored.access),
        fencing_index: fencing_index(state, context),
        slow_mark: None,
        joined_epoch: (level >= thalweg_proto::LEVEL_OF_JOINS)
            .then(|| stored.map_or(epoch, |stored| joins::kept_epoch(stored, request))),
        file_defaults: file_defaults::to_store(state, &request.file_defaults),
    };

    let outcome = accepted(state, &broker);
    let mut records = vec![broker_record(broker)];
    records.extend(take_out(state, context, id, &losses));
    records.extend(super::recovery::vacancies::fill(state, id, request));
    file_defaults::add_consequences(state, Some(id), &mut records);
    (outcome, records)
}

/// Refuses an incarnation that was used before. If nothing depends on the newer directories, the response names the incarnation to
/// exceed. The next registration then finds the old copy by its last broker epoch, and its replicas leave ISR and ELR.
fn old_copy(state: &State, stored: &BrokerRecord, message: String) -> Outcome {
    let may_retry = replicas::are_all_replaceable(state, NodeId(stored.id));
    Outcome::Registered(RegisterBrokerResponse {
        error: Some(error(ErrorCode::InvalidRegistration, message)),
        broker_id: -1,
        broker_epoch: -1,
        index: if may_retry { stored.incarnation } else { 0 },
        ..RegisterBrokerResponse::default()
    })
}

/// Refuses a registration with other directories unless the sender knows of the registration that it would replace.
///
/// Incarnation numbers cannot order the requests of different disks. Without this check: 1. a broker's request is
/// delayed; 2. its disk is replaced, and the broker registers and catches up; 3. the old request arrives and looks like
/// another disk replacement; 4. the replicas on the present disk are marked as lost.
///
/// A live sender learns the epoch from the refusal and asks again. A delayed request has no sender to do that.
fn unaware(
    stored: &BrokerRecord,
    context: &Context,
    request: &RegisterBrokerRequest,
) -> Option<RegisterBrokerResponse> {
    // If one entry registered several incarnations, the later ones have epochs above its index.
    let known = context.index.min(u64::try_from(stored.epoch).unwrap_or(0));
    if request.metadata_index >= known || mutant!("replacement-is-aware") {
        return None;
    }
    let message = format!(
        "broker {} has registered with other directories, at epoch {}; to take their place, ask again with this knowledge",
        stored.id, stored.epoch
    );
    let refused = error(ErrorCode::StaleBrokerEpoch, message);
    Some(RegisterBrokerResponse {
        error: Some(refused),
        broker_id: -1,
        broker_epoch: -1,
        index: known,
        ..Default::default()
    })
}

/// Removes a broker from every ISR and elects new leaders for its partitions (B5).
///
/// This loses no committed record even if the broker is still running: it cannot commit without its successor, which no
/// longer fetches from it. A command for an earlier broker epoch has no effect.
pub(crate) fn fence_broker(state: &State, context: &Context, id: NodeId, epoch: i64) -> (Outcome, Vec<Record>) {
    let Some(stored) = current(state, id, epoch) else { return (Outcome::Done, Vec::new()) };
    if stored.fenced {
        return (Outcome::Done, Vec::new());
    }
    let fencing_index = fencing_index(state, context);
    let mut records = vec![broker_record(BrokerRecord { fenced: true, fencing_index, ..stored.clone() })];
    records.extend(take_out(state, context, id, &Losses::NONE));
    (Outcome::Done, records)
}

/// Lets a broker lead again, once it has recovered its logs and its metadata includes its registration. Its partitions
/// that have no leader hold an election.
pub(crate) fn unfence_broker(state: &State, context: &Context, id: NodeId, epoch: i64) -> (Outcome, Vec<Record>) {
    let Some(stored) = current(state, id, epoch) else { return (Outcome::Done, Vec::new()) };
    if !stored.fenced || stored.shutting_down {
        return (Outcome::Done, Vec::new());
    }

    let served_epoch = if state.feature_level(features::VERSION) < 2 { stored.served_epoch } else { stored.epoch };
    let fencing_index = fencing_index(state, context);
    let mut records =
        vec![broker_record(BrokerRecord { fenced: false, served_epoch, fencing_index, ..stored.clone() })];

    let eligible = |other| other == id || state.is_eligible(other);
    for (topic, index, partition) in state.partitions_on(id).filter(|(_, _, partition)| partition.leader.is_none()) {
        let rules = rules(state, context, topic, partition, &eligible);
        records.extend(changed(topic, index, partition, partition.change(&partition.isr, rules).ok()));
    }
    (Outcome::Done, records)
}

/// Begins a controlled shutdown: the broker leaves the ISRs that can spare it (REPLICATION 3.4).
///
/// It keeps each lead until its handover. Feature levels below 15 have no handovers, so there it keeps only the leads
/// that no other ISR member can take.
pub(crate) fn begin_broker_shutdown(
    state: &State,
    context: &Context,
    id: NodeId,
    epoch: i64,
) -> (Outcome, Vec<Record>) {
    let Some(stored) = current(state, id, epoch) else { return (Outcome::Done, Vec::new()) };
    if stored.shutting_down {
        return (Outcome::Done, Vec::new());
    }

    let mut records = vec![broker_record(BrokerRecord { shutting_down: true, ..stored.clone() })];
    let eligible = |other| other != id && state.is_eligible(other);
    let succession = handover::succession(state);
    for (topic, index, partition) in state.partitions_on(id).filter(|(_, _, partition)| partition.isr.contains(&id)) {
        if partition.kept_leader(succession) == Some(id) && !mutant!("handover-before-stop") {
            continue;
        }

        let rules = rules(state, context, topic, partition, &eligible);
        let rest = without(&partition.isr, id);
        if partition.leader == Some(id) && !rest.iter().any(|other| eligible(*other)) {
            continue;
        }
        let isr = if rest.len() >= rules.min_isr { rest } else { partition.isr.clone() };
        records.extend(changed(topic, index, partition, partition.change_with(&isr, &[], rules, succession).ok()));
    }
    (Outcome::Done, records)
}

/// Whether a stopping broker should wait for this partition. Either its handover is not complete, or the partition would lose its
/// leader or fall below min ISR while another live replica may still come into sync.
pub fn needs(state: &State, context: &Context, topic: TopicId, partition: &Partition, id: NodeId) -> bool {
    if !partition.isr.contains(&id) {
        return false;
    }
    let is_eligible = |other| other != id && state.is_eligible(other);
    let rest = without(&partition.isr, id);
    let min_isr = rules(state, context, topic, partition, &is_eligible).min_isr;
    let is_spared = partition.leader != Some(id) && rest.len() >= min_isr;
    let may_come = partition.replicas.iter().any(|other| is_eligible(*other) && !rest.contains(other));
    let can_hand_over = partition.leader == Some(id) && rest.iter().any(|other| is_eligible(*other));
    (!is_spared && may_come) || (can_hand_over && !mutant!("stop-awaits-handover"))
}

/// The election rules of a partition, with `min.insync.replicas` capped at [`Partition::factor`].
pub fn rules<'a>(
    state: &State,
    context: &Context,
    topic: TopicId,
    partition: &Partition,
    is_eligible: &'a dyn Fn(NodeId) -> bool,
) -> Rules<'a> {
    let min_isr = min_isr::of_topic(state, context, topic).of(partition.factor());
    Rules { min_isr, is_eligible }
}

/// Removes the broker from every ISR. Replicas that may have lost committed records also leave the ELR.
fn take_out(state: &State, context: &Context, id: NodeId, losses: &Losses) -> Vec<Record> {
    let eligible = |other| other != id && state.is_eligible(other);
    let succession = handover::succession(state);
    let mut records = Vec::new();

    for (topic, index, partition) in state.partitions_on(id) {
        let doubtful = match losses.of(topic, index) {
            Disks::Safe => false,
            Disks::Wiped => true,
            // A sole replica is kept: there is no better copy that waiting could bring back.
            Disks::Lossy => partition.replicas.len() > 1 && durability::counts_unsynced(state, topic, id),
        };
        let in_sets = partition.isr.contains(&id) || partition.elr.contains(&id);
        let is_news = doubtful && !partition.lost.contains(&id);
        if !in_sets && !is_news {
            continue;
        }

        let isr = without(&partition.isr, id);
        let doubtful = if doubtful && !mutant!("doubtful-excluded") { vec![id] } else { Vec::new() };
        let rules = rules(state, context, topic, partition, &eligible);
        records.extend(changed(
            topic,
            index,
            partition,
            partition.change_with(&isr, &doubtful, rules, succession).ok(),
        ));
    }
    records
}

pub(super) fn changed(topic: TopicId, index: i32, before: &Partition, after: Option<Partition>) -> Option<Record> {
    let after = after?;
    (after != *before).then(|| record_of_partition(topic, index, &after))
}

fn without_level_2(request: &RegisterBrokerRequest) -> RegisterBrokerRequest {
    let mut plain = request.clone();
    plain.process_id = Bytes::new();
    plain.metadata_index = 0;
    plain.log_dirs.iter_mut().for_each(|dir| dir.last_broker_epoch = None);
    plain
}

fn validate(
    state: &State,
    context: &Context,
    request: &RegisterBrokerRequest,
) -> Result<(), thalweg_proto::v1::KafkaError> {
    let Some(cluster) = state.cluster_id() else {
        return Err(error(ErrorCode::CoordinatorLoadInProgress, "the cluster is being founded"));
    };
    if !request.cluster_id.is_empty() && request.cluster_id != cluster {
        let message = thalweg_proto::headers::other_cluster(&request.cluster_id, cluster);
        return Err(error(ErrorCode::InconsistentClusterId, message));
    }

    let invalid = |message: &str| Err(error(ErrorCode::InvalidRegistration, message));
    features::check_registration(state, request).or_else(|message| invalid(&message))?;
    if super::recovery::must_report(state, request) {
        return invalid(thalweg_proto::RESTART_AFTER_RECOVERY);
    }

    if request.broker_id < -1 {
        return invalid("a broker id is 0 or more, or -1 to be given one");
    }
    if request.endpoints.is_empty() {
        return invalid("a broker needs at least one endpoint that clients reach it at");
    }
    if request.log_dirs.is_empty() || request.log_dirs.iter().any(|dir| dir.dir_id.len() != 16) {
        return invalid("a broker needs at least one log directory, each with an id of 16 bytes");
    }
    let ids: BTreeSet<&Bytes> = request.log_dirs.iter().map(|dir| &dir.dir_id).collect_tree();
    if ids.len() < request.log_dirs.len() {
        return invalid("two log directories have the same id; one is a copy of the other");
    }

    let epochs = request.log_dirs.iter().filter_map(|dir| u64::try_from(dir.last_broker_epoch?).ok());
    let known = epochs.max().unwrap_or(0).max(request.metadata_index);
    if known > context.index {
        return invalid(&format!(
            "the broker's directories know of entry {known} of the registries, which end at {}: the coordinators' data was \
             restored from an older copy; bring the newer one back, or run `thalweg coordinator recover`",
            context.index
        ));
    }
    let id = NodeId(request.broker_id);
    if known > 0 && request.broker_id >= 0 && state.broker(id).is_none() {
        return invalid(&format!(
            "{}, and is not any more: it was removed; move its data aside and start it as a new node",
            refusals::broker_removed(request.broker_id)
        ));
    }
    Ok(())
}

/// The id that these directories had before, so that a retry gets the same id. Otherwise a new id.
fn id_for(state: &State, request: &RegisterBrokerRequest) -> NodeId {
    if let Some((id, _)) = state.brokers().find(|(_, stored)| is_same_storage(stored, request)) {
        return id;
    }
    if state.feature_level(features::VERSION) >= thalweg_proto::LEVEL_OF_NODE_IDS {
        return NodeId(tokens::next_ids(state).next_broker_id);
    }
    NodeId(state.brokers().map(|(id, _)| id.0).max().map_or(1, |id| id.saturating_add(1)))
}

/// Whether the request shares at least one log directory with the stored registration.
pub fn is_same_storage(stored: &BrokerRecord, request: &RegisterBrokerRequest) -> bool {
    request.log_dirs.iter().any(|dir| stored.log_dir_ids.contains(&dir.dir_id))
}

fn losses(stored: &BrokerRecord, request: &RegisterBrokerRequest, level: u32) -> Losses {
    let known = || request.log_dirs.iter().filter(|dir| stored.log_dir_ids.contains(&dir.dir_id));
    let is_whole = known().count() == stored.log_dir_ids.len() || mutant!("wiped-check");
    let missing = if is_whole { Disks::Safe } else { Disks::Wiped };
    let others = known().map(|dir| losses_of(stored, request, dir)).max().unwrap_or(Disks::Safe).max(missing);
    let mut held = BTreeMap::new();
    if others > Disks::Safe && level >= thalweg_proto::LEVEL_OF_HELD_REPLICAS {
        for dir in known() {
            let disks = losses_of(stored, request, dir);
            for topic in &dir.replicas {
                let Ok(id) = topic_id(&topic.topic_id) else { continue };
                for index in &topic.partitions {
                    // If the broker has several logs of a partition, it keeps the one that reaches furthest.
                    held.entry((id, *index))
                        .and_modify(|known: &mut Disks| *known = disks.min(*known))
                        .or_insert(disks);
                }
            }
        }
    }
    Losses { others, held }
}

fn losses_of(stored: &BrokerRecord, request: &RegisterBrokerRequest, dir: &LogDir) -> Disks {
    // Another incarnation has served as this broker since the directory was last used, so it is an old copy. The
    // comparison is with the last epoch that was unfenced: a broker may register and crash before it stores its epoch,
    // but then no partition has relied on it.
    if dir.last_broker_epoch.is_some_and(|last| last < stored.served_epoch) {
        return Disks::Wiped;
    }
    let is_clean = dir.clean && dir.clean_broker_epoch == stored.epoch;
    let is_rebooted = request.boot_id != stored.boot_id;
    let is_lossy = (dir.io_error || (is_rebooted && !is_clean)) && !mutant!("lossy-check");
    if is_lossy { Disks::Lossy } else { Disks::Safe }
}

fn current(state: &State, id: NodeId, epoch: i64) -> Option<&BrokerRecord> {
    state.broker(id).filter(|stored| stored.epoch == epoch)
}

fn fencing_index(state: &State, context: &Context) -> u64 {
    if state.feature_level(features::VERSION) >= LEVEL_OF_STAMPS { context.index } else { 0 }
}

fn broker_record(broker: BrokerRecord) -> Record {
    Record { kind: Some(Kind::Broker(broker)) }
}

/// The session fills in the index when it sends the response.
fn accepted(state: &State, broker: &BrokerRecord) -> Outcome {
    Outcome::Registered(RegisterBrokerResponse {
        error: Some(ok()),
        cluster_id: state.cluster_id().unwrap_or_default().to_owned(),
        broker_id: broker.id,
        broker_epoch: broker.epoch,
        index: 0,
    })
}

fn registered(refused: thalweg_proto::v1::KafkaError) -> Outcome {
    Outcome::Registered(RegisterBrokerResponse {
        error: Some(refused),
        broker_id: -1,
        broker_epoch: -1,
        ..RegisterBrokerResponse::default()
    })
}
