//! The cluster id and the feature levels. A level only rises, and only if every node supports it (REPLICATION R4).

use thalweg_model::{ErrorCode, NodeId, TopicId};
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::link_change::Kind as Change;
use thalweg_proto::v1::linked_partition_report::Kind as Report;
use thalweg_proto::v1::{
    BrokerRecord, ClusterRecord, Command, FeatureRecord, InitCluster, Levels, LinkChange, RaiseLevel, Record,
    RegisterBrokerRequest, record,
};

use super::context::Context;
use super::error;
use super::outcome::Outcome;
use super::state::{State, topic_id};

/// The feature that says which commands may be applied.
pub const VERSION: &str = "thalweg.version";

/// The highest level of [`VERSION`] that this program knows.
pub const LEVEL: u32 = *thalweg_proto::LEVELS.end();

/// The level that introduced a command. Level 2 also added the fields that detect a copied directory (`process_id`,
/// `last_broker_epoch`, `metadata_index`). Level 3 added moves and plans. Level 4 stores a broker's supported levels
/// with its registration, never assigns a broker id twice, and added tokens and spare coordinators. Level 5
/// distinguishes a replaced disk that returns from its delayed request. Level 6 stores `log.durability` for all
/// brokers, decides a registration's losses for each directory, and lets an unclean election skip doubtful disks. Level
/// 7 records which topics became `flushed`, and which brokers have synced them since.
pub(crate) fn required_level(kind: &Kind) -> u32 {
    match kind {
        Kind::InitCluster(_) => 0,
        Kind::ReadmitCoordinator(_) | Kind::AdoptLogs(_) => thalweg_proto::LEVEL_OF_RECOVERY,
        Kind::VerifyHash(_)
        | Kind::RegisterBroker(_)
        | Kind::FenceBroker(_)
        | Kind::UnfenceBroker(_)
        | Kind::BeginShutdown(_)
        | Kind::CreateTopics(_)
        | Kind::DeleteTopics(_)
        | Kind::CreatePartitions(_)
        | Kind::AlterConfigs(_)
        | Kind::AllocateProducerIds(_)
        | Kind::AlterIsr(_)
        | Kind::ElectLeaders(_)
        | Kind::TakeOffline(_)
        | Kind::AdmitCoordinator(_)
        | Kind::RetireCoordinator(_)
        | Kind::SaveGeneration(_)
        | Kind::SaveAssignment(_)
        | Kind::ReplaceMember(_)
        | Kind::CommitOffsets(_)
        | Kind::DeleteGroup(_)
        | Kind::DeleteOffsets(_)
        | Kind::ExpireOffsets(_)
        | Kind::ForceLevel(_)
        | Kind::RaiseLevel(_) => 1,
        Kind::AlterReassignments(_)
        | Kind::StartPlan(_)
        | Kind::EndPlan(_)
        | Kind::MarkBroker(_)
        | Kind::UnregisterBroker(_) => 3,
        Kind::CreateToken(_) | Kind::RevokeToken(_) | Kind::AdmitNode(_) | Kind::OfferCoordinator(_) => 4,
        Kind::RevokeCertificates(_) => thalweg_proto::LEVEL_OF_NODE_IDENTITY,
        Kind::MarkSynced(_) => 7,
        Kind::AlterSecurity(request) => super::security::level(request),
        Kind::Transaction(_) => thalweg_proto::LEVEL_OF_TRANSACTIONS,
        Kind::Share(command) if super::shares::needs_safe_defaults(command) => thalweg_proto::LEVEL_OF_SAFE_DEFAULTS,
        Kind::Share(command) if super::shares::stores_undelivered(command) => thalweg_proto::LEVEL_OF_KEY_ORDER,
        Kind::Share(command) if super::shares::stores_delays(command) => thalweg_proto::LEVEL_OF_RETRY_DELAYS,
        Kind::ChangeConsumerGroup(command) if super::consumers::assigns_classic(command) => {
            thalweg_proto::LEVEL_OF_PAUSES
        }
        Kind::Share(_) | Kind::ChangeConsumerGroup(_) | Kind::ExpireUnsubscribed(_) => {
            thalweg_proto::LEVEL_OF_ASSIGNMENT
        }
        Kind::ReportResources(_) => thalweg_proto::LEVEL_OF_RESOURCES,
        Kind::MarkSlow(_) => thalweg_proto::LEVEL_OF_SLOW_BROKERS,
        Kind::WithdrawReplicas(_) | Kind::ElectReplica(_) => thalweg_proto::LEVEL_OF_REPAIR,
        Kind::StoreStarts(_) => thalweg_proto::LEVEL_OF_STARTS,
        Kind::ChangeRestorable(_) => thalweg_proto::LEVEL_OF_UNDELETION,
        Kind::ChangePause(_) => thalweg_proto::LEVEL_OF_PAUSES,
        Kind::ChangeLimit(_) | Kind::MarkLimit(_) => thalweg_proto::LEVEL_OF_LIMITS,
        Kind::ChangeLink(change) if matches!(&change.kind, Some(Change::FollowLimits(_))) => {
            thalweg_proto::LEVEL_OF_LIMITS
        }
        Kind::ChangeLink(change) if matches!(&change.kind, Some(Change::FollowPauses(_))) => {
            thalweg_proto::LEVEL_OF_LINKED_PAUSES
        }
        Kind::ChangeLink(change) if reports(change, |kind| matches!(kind, Report::SourceStartOffset(_))) => {
            thalweg_proto::LEVEL_OF_SOURCE_STARTS
        }
        Kind::ChangeLink(change) if follows_more_than_offsets(change) => thalweg_proto::LEVEL_OF_SAFE_DEFAULTS,
        Kind::ChangeStreamsGroup(_) => thalweg_proto::LEVEL_OF_STREAMS_GROUPS,
        Kind::StartAutomaticPlan(_) => thalweg_proto::LEVEL_OF_AUTO_REBALANCE,
        Kind::CommitHeads(_) | Kind::ClaimBucket(_) | Kind::ForgetTopics(_) => thalweg_proto::LEVEL_OF_TIERING,
        Kind::ChangeLink(change) if super::links::needs_standby(change) => thalweg_proto::LEVEL_OF_STANDBY,
        Kind::ChangeLink(change) if matches!(&change.kind, Some(Change::Hold(_) | Change::Rewind(_))) => {
            thalweg_proto::LEVEL_OF_FAILBACK
        }
        Kind::ChangeLink(change) if reports(change, |kind| matches!(kind, Report::Expired(_))) => {
            thalweg_proto::LEVEL_OF_EXPIRED_COUNTS
        }
        Kind::ChangeLink(change) if super::links::needs_complete_links(change) => {
            thalweg_proto::LEVEL_OF_COMPLETE_LINKS
        }
        Kind::ChangeLink(_) => thalweg_proto::LEVEL_OF_LINKS,
        Kind::ChangeSchemas(_) => thalweg_proto::LEVEL_OF_SCHEMAS,
        Kind::MarkDormant(_) | Kind::ConfirmCuts(_) => thalweg_proto::LEVEL_OF_SAFE_DEFAULTS,
        Kind::ExpireShareGroups(_) | Kind::ReportDrained(_) => thalweg_proto::LEVEL_OF_SHARE_EXPIRY,
    }
}

fn reports(change: &LinkChange, is_meant: impl Fn(&Report) -> bool) -> bool {
    let Some(Change::Report(sent)) = &change.kind else { return false };
    sent.reports.iter().filter_map(|report| report.kind.as_ref()).any(is_meant)
}

fn follows_more_than_offsets(change: &LinkChange) -> bool {
    let Some(Change::FollowOffsets(source)) = &change.kind else { return false };
    let mut offsets = source.groups.iter().flat_map(|group| &group.offsets);
    offsets.any(|one| !one.failed.is_empty() || one.unlisted_failures.is_some())
        || source.groups.iter().any(|group| group.subscription.is_some())
}

/// A command at the level that it needs.
pub fn command(kind: Kind) -> Command {
    Command { level: required_level(&kind), kind: Some(kind) }
}

/// Whether this is the founding command, which needs no level because it sets the levels.
pub(crate) fn is_founding(kind: &Kind) -> bool {
    matches!(kind, Kind::InitCluster(_))
}

/// Names the cluster, once.
pub(crate) fn init_cluster(state: &State, command: &InitCluster) -> (Outcome, Vec<Record>) {
    if state.cluster_id().is_some() {
        return (Outcome::Done, Vec::new());
    }
    let id = match topic_id(&command.cluster_id) {
        Ok(TopicId(bytes)) if bytes != [0; 16] => TopicId(bytes).to_base64(),
        Ok(_) | Err(_) => {
            return (Outcome::Refused(error(ErrorCode::InvalidRequest, "a cluster id has 16 bytes")), Vec::new());
        }
    };
    let level = command.features.iter().find(|feature| feature.name == VERSION).map_or(0, |feature| feature.level);
    let producer_ids = super::producer_ids::enter_own_range(state, &id, level);
    let cluster = record::Kind::Cluster(ClusterRecord { cluster_id: id });
    let features = command.features.iter().cloned().map(record::Kind::Feature);
    let records = std::iter::once(cluster)
        .chain(features)
        .chain(super::configs::founding_settings(level))
        .map(|kind| Record { kind: Some(kind) });
    (Outcome::Done, records.chain(producer_ids).collect())
}

/// The first command of a new cluster. `random` becomes the cluster id.
pub fn founding_command(random: [u8; 16]) -> Kind {
    founding_at(random, LEVEL)
}

/// As [`founding_command`], at a level that every founder supports.
pub fn founding_at(random: [u8; 16], level: u32) -> Kind {
    let cluster_id = bytes::Bytes::copy_from_slice(&random);
    let features = vec![FeatureRecord { name: VERSION.to_owned(), level }];
    Kind::InitCluster(InitCluster { cluster_id, features })
}

/// Raises the level, if every registered broker supports it (REPLICATION R4). The caller has checked the coordinators.
///
/// From level 4 on, a broker's registration lists its levels. Below that, and after a recovery, the command carries them. Both
/// belong to one broker epoch, so a broker that has since restarted with an earlier release is detected here.
pub(crate) fn raise_level(state: &State, context: &Context, command: &RaiseLevel) -> (Outcome, Vec<Record>) {
    let mut reasons = state.brokers().filter_map(|(id, broker)| {
        let heard = command.brokers.iter().find(|one| one.broker_id == id.0 && one.broker_epoch == broker.epoch);
        let levels = broker.levels.or_else(|| heard.and_then(|heard| heard.levels));
        incapable(id, broker, levels, command.level)
    });
    match reasons.next().filter(|_| command.level > state.feature_level(VERSION)) {
        Some(reason) => refuse(reason),
        None => force_level(state, context, command),
    }
}

/// Raises the level, whatever the brokers support.
pub(crate) fn force_level(state: &State, context: &Context, command: &RaiseLevel) -> (Outcome, Vec<Record>) {
    let (level, now) = (command.level, state.feature_level(VERSION));
    if level == now {
        return (Outcome::Done, Vec::new());
    }
    if level < now {
        return refuse(format!(
            "thalweg.version is at level {now}, and a level is never lowered: what came with it may be stored already"
        ));
    }
    let feature = FeatureRecord { name: VERSION.to_owned(), level };
    let mut records = vec![Record { kind: Some(record::Kind::Feature(feature)) }];
    records.extend(super::producer_ids::enter_own_range(state, state.cluster_id().unwrap_or_default(), level));
    if (now + 1..=level).contains(&thalweg_proto::LEVEL_OF_REPAIR) {
        records.extend(super::replicas::unrecorded_losses(state));
    }
    // A recovery may have taken a bucket from a catalog and stayed below this level.
    if (now + 1..=level).contains(&thalweg_proto::LEVEL_OF_TIERING) {
        records.extend(super::tiering::recovery::distrust(state, |_, _| true));
    }
    if super::safe_defaults::begin_at(state, level) {
        records.extend(super::safe_defaults::records(state, context, command.files.as_ref()));
    }
    (Outcome::Done, records)
}

fn refuse(message: String) -> (Outcome, Vec<Record>) {
    (Outcome::Refused(error(ErrorCode::InvalidUpdateVersion, message)), Vec::new())
}

fn incapable(id: NodeId, broker: &BrokerRecord, levels: Option<Levels>, level: u32) -> Option<String> {
    let way_out =
        || format!("start it as the newer version, or, if it is gone for good, forget it: thalweg broker remove {id}");
    let version = &broker.version;
    match levels {
        Some(levels) if levels.contains(level) => None,
        Some(levels) => Some(format!(
            "broker {id} (version {version}) can do levels {levels} of thalweg.version, not {level}; {}",
            way_out()
        )),
        None if broker.fenced => Some(format!(
            "broker {id} does not run, and which levels of thalweg.version it can do is not known; {}",
            way_out()
        )),
        None => Some(format!(
            "broker {id} (version {version}) has not said which levels of thalweg.version it can do, as earlier versions do \
             not; {}",
            way_out()
        )),
    }
}

/// Whether a broker can work in this cluster at all.
///
/// # Errors
/// The message names the levels that do not fit, and the remedy.
pub fn check_registration(state: &State, request: &RegisterBrokerRequest) -> Result<(), String> {
    let level = state.feature_level(VERSION);
    let version = &request.version;
    match request.levels {
        _ if level < thalweg_proto::LEVEL_OF_LEVELS => Ok(()),
        Some(levels) if levels.contains(level) => Ok(()),
        Some(levels) if levels.min > level => Err(format!(
            "this broker (version {version}) works at levels {levels} of thalweg.version, and the cluster is at {level}: first \
             run a version in between everywhere, and type thalweg cluster upgrade finalize"
        )),
        Some(_) | None => Err(format!(
            "the cluster is at level {level} of thalweg.version, and this broker (version {version}) is too old for it; start \
             the newer version"
        )),
    }
}
