//! Scripts for one replica of a partition on brokers 1 and 2, of which broker 1 leads.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use thalweg_broker::machine::image::{BrokerImage, PartitionImage};
use thalweg_broker::machine::replication::follower::{EpochEnd, FetchAnswer, FetchPosition, FollowerAction};
use thalweg_broker::machine::replication::isr::{IsrProposal, ProposalAnswer};
use thalweg_broker::machine::replication::leader::{FetchVerdict, FollowerId};
use thalweg_broker::machine::replication::replica::{Change, LogEnds, Replica, ReplicaSettings};
use thalweg_model::{
    BrokerEpoch, Durability, ErrorCode, LeaderEpoch, MinIsr, MonoTime, NodeId, Offset, PartitionEpoch,
};

/// A new leader's high watermark lags, so records between it and the epoch's start may be committed.
pub(crate) fn follower_joins_only_from_the_epoch_start() {
    let mut leader = replica(LEADER, 0..10, Offset(4));

    assert_eq!(fetch(&mut leader, BROKER_EPOCH, position(9)), Ok(FetchVerdict::Accepted));
    assert_eq!(proposal(&mut leader, BROKER_EPOCH), None);

    assert_eq!(fetch(&mut leader, BROKER_EPOCH, position(10)), Ok(FetchVerdict::Accepted));
    assert!(proposal(&mut leader, BROKER_EPOCH).is_some());
}

/// The follower may have restarted with an empty disk, and the coordinator can tell only by the broker epoch.
pub(crate) fn retried_proposal_keeps_its_broker_epochs() {
    let mut leader = replica(LEADER, 0..10, Offset(10));
    assert_eq!(fetch(&mut leader, BROKER_EPOCH, position(10)), Ok(FetchVerdict::Accepted));
    let first = proposal(&mut leader, BROKER_EPOCH).expect("the follower has caught up");

    leader.proposal_answered(&first, ProposalAnswer::Retry);

    assert_eq!(proposal(&mut leader, NEXT_BROKER_EPOCH), Some(first));
}

pub(crate) fn fetch_of_an_earlier_leader_epoch_is_refused() {
    let mut leader = replica(LEADER, 0..10, Offset(10));
    let late = FetchPosition { leader_epoch: RECORD_EPOCH, ..position(10) };

    assert_eq!(fetch(&mut leader, BROKER_EPOCH, late), Err(ErrorCode::FencedLeaderEpoch));
    assert_eq!(proposal(&mut leader, BROKER_EPOCH), None);
}

/// The follower lost its tail in a restart, and a fetch from before arrives late.
pub(crate) fn fetch_of_an_earlier_broker_epoch_is_refused() {
    let mut leader = replica(LEADER, 0..10, Offset(10));

    assert_eq!(fetch(&mut leader, NEXT_BROKER_EPOCH, position(3)), Ok(FetchVerdict::Accepted));
    assert_eq!(fetch(&mut leader, BROKER_EPOCH, position(10)), Err(ErrorCode::StaleBrokerEpoch));
}

/// After an unclean election, the leader may have other records below the follower's start.
pub(crate) fn empty_log_keeps_its_place_only_if_electable() {
    let mut leader = replica(LEADER, 0..10, Offset(10));
    let empty = FetchPosition { last_fetched_epoch: LeaderEpoch::NONE, log_start_offset: Offset(6), ..position(6) };

    let start = EpochEnd { epoch: LeaderEpoch::NONE, end_offset: Offset::ZERO };
    assert_eq!(fetch(&mut leader, BROKER_EPOCH, empty), Ok(FetchVerdict::Diverging(start)));

    leader.registered(MonoTime::ZERO, &registration(PartitionEpoch(2), &[LEADER, FOLLOWER]));
    assert_eq!(fetch(&mut leader, BROKER_EPOCH, empty), Ok(FetchVerdict::Accepted));
}

pub(crate) fn late_registration_changes_nothing() {
    let mut leader = replica(LEADER, 0..10, Offset(10));
    leader.registered(MonoTime::ZERO, &registration(PartitionEpoch(3), &[LEADER, FOLLOWER]));
    let before = leader.clone();

    let change = leader.registered(MonoTime::ZERO, &registration(PartitionEpoch(2), &[LEADER]));

    assert_eq!((change, leader), (Change::Nothing, before));
}

/// Offsets 4 and 5 may be a deposed leader's, and the leader has nothing left to compare them with.
pub(crate) fn uncommitted_log_below_the_leaders_start_is_dropped() {
    let (high_watermark, log_start_offset) = (Offset(10), Offset(6));
    let records = FetchAnswer::Records { high_watermark, log_start_offset };

    assert_eq!(action(replica(FOLLOWER, 0..6, Offset(4)), Offset::ZERO, records), FollowerAction::StartAt(Offset(6)));

    let append = FollowerAction::Append { high_watermark, log_start_offset };
    assert_eq!(action(replica(FOLLOWER, 0..6, Offset(6)), Offset::ZERO, records), append);
}

/// A follower that restarted at the leader's lower start could be elected, and give out committed offsets again.
pub(crate) fn log_truncated_to_its_start_stays_there() {
    let end = EpochEnd { epoch: RECORD_EPOCH, end_offset: Offset(6) };
    let diverging = FetchAnswer::Diverging { end, log_start_offset: Offset(2) };

    assert_eq!(action(replica(FOLLOWER, 6..9, Offset(6)), Offset(6), diverging), FollowerAction::TruncateTo(Offset(6)));
}

/// A replica with synced records at `offsets`, just after an election that left the leader alone in the ISR.
pub(super) fn replica(node: NodeId, offsets: Range<i64>, high_watermark: Offset) -> Replica {
    let settings = ReplicaSettings {
        durability: Durability::Flushed,
        min_insync_replicas: MinIsr::Set(2),
        lag_max: Duration::from_secs(10),
    };
    let end = Offset(offsets.end);
    let log = LogEnds { log_start_offset: Offset(offsets.start), log_end_offset: end, flushed_offset: end };
    let mut replica = Replica::new(node, settings, log, high_watermark);
    replica.registered(MonoTime::ZERO, &registration(PartitionEpoch(1), &[LEADER]));
    replica
}

pub(super) fn registration(partition_epoch: PartitionEpoch, isr: &[NodeId]) -> PartitionImage {
    PartitionImage {
        replicas: vec![LEADER, FOLLOWER],
        isr: isr.to_vec(),
        elr: Vec::new(),
        lost: Vec::new(),
        leader: Some(LEADER),
        leader_epoch: LEADER_EPOCH,
        partition_epoch,
        adding: Vec::new(),
        removing: Vec::new(),
        recovering: false,
        has_successor: false,
    }
}

/// The position of a follower that has the leader's first `record_count` records.
pub(super) fn position(record_count: i64) -> FetchPosition {
    FetchPosition {
        leader_epoch: LEADER_EPOCH,
        fetch_offset: Offset(record_count),
        last_fetched_epoch: RECORD_EPOCH,
        counted: Offset(record_count),
        log_start_offset: Offset::ZERO,
        high_watermark: Offset::ZERO,
    }
}

fn fetch(leader: &mut Replica, broker_epoch: BrokerEpoch, position: FetchPosition) -> Result<FetchVerdict, ErrorCode> {
    let (follower, end) = (FollowerId { id: FOLLOWER, broker_epoch }, leader.log_end_offset());
    leader.follower_fetched(MonoTime::ZERO, follower, &position, Offset::ZERO, |_| Some((RECORD_EPOCH, end)))
}

/// The leader's proposal while its metadata shows the follower at `follower_epoch`.
fn proposal(leader: &mut Replica, follower_epoch: BrokerEpoch) -> Option<IsrProposal> {
    let brokers = BTreeMap::from([(LEADER, broker(BROKER_EPOCH)), (FOLLOWER, broker(follower_epoch))]);
    leader.proposal(MonoTime::ZERO, BROKER_EPOCH, &brokers)
}

pub(super) fn broker(epoch: BrokerEpoch) -> BrokerImage {
    BrokerImage {
        epoch,
        endpoints: Vec::new(),
        rack: None,
        fenced: false,
        shutting_down: false,
        cordoned: false,
        draining: false,
    }
}

/// What the follower does if its next fetch gets `answer`.
fn action(mut follower: Replica, log_start_offset: Offset, answer: FetchAnswer) -> FollowerAction {
    let (id, position) = follower.next_fetch(log_start_offset, Some(RECORD_EPOCH)).expect("it follows");
    follower.fetch_answered(id, answer, log_start_offset, |_| Some((RECORD_EPOCH, position.fetch_offset)))
}

const LEADER: NodeId = NodeId(1);
const FOLLOWER: NodeId = NodeId(2);
const RECORD_EPOCH: LeaderEpoch = LeaderEpoch(0);
const LEADER_EPOCH: LeaderEpoch = LeaderEpoch(1);
const BROKER_EPOCH: BrokerEpoch = BrokerEpoch(10);
const NEXT_BROKER_EPOCH: BrokerEpoch = BrokerEpoch(11);
