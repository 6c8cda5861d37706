//! The replication rules, one by one, and short histories of several replicas.

mod slow_follower;

use std::time::Duration;

use thalweg_model::BrokerEpoch;
use thalweg_storage::LeaderEpochs;

use super::super::follower::EpochEnd;
use super::super::isr::IsrMember;
use super::*;

const LAG_MAX_MS: u64 = 10_000;

fn at(ms: u64) -> MonoTime {
    MonoTime::ZERO.plus_ms(ms)
}

fn settings(durability: Durability, min_isr: usize) -> ReplicaSettings {
    let min_insync_replicas = MinIsr::Set(min_isr as i32);
    ReplicaSettings { durability, min_insync_replicas, lag_max: Duration::from_millis(LAG_MAX_MS) }
}

fn nodes(ids: &[i32]) -> Vec<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

fn registration(leader: i32, epoch: i32, partition_epoch: i32, isr: &[i32]) -> PartitionImage {
    PartitionImage {
        replicas: nodes(&[1, 2, 3]),
        isr: nodes(isr),
        elr: Vec::new(),
        lost: Vec::new(),
        leader: (leader > 0).then_some(NodeId(leader)),
        leader_epoch: LeaderEpoch(epoch),
        partition_epoch: PartitionEpoch(partition_epoch),
        adding: Vec::new(),
        removing: Vec::new(),
        recovering: false,
        has_successor: false,
    }
}

fn broker(epoch: i64) -> BrokerImage {
    BrokerImage {
        epoch: BrokerEpoch(epoch),
        endpoints: Vec::new(),
        rack: None,
        fenced: false,
        shutting_down: false,
        cordoned: false,
        draining: false,
    }
}

/// Brokers 1, 2 and 3, with the broker epochs 11, 12 and 13.
fn brokers() -> BTreeMap<NodeId, BrokerImage> {
    (1..=3).map(|id| (NodeId(id), broker(i64::from(id) + 10))).collect()
}

fn follower_id(id: i32) -> FollowerId {
    FollowerId { id: NodeId(id), broker_epoch: BrokerEpoch(i64::from(id) + 10) }
}

fn members(ids: &[i32]) -> Vec<IsrMember> {
    ids.iter().map(|id| IsrMember { id: NodeId(*id), broker_epoch: follower_id(*id).broker_epoch }).collect()
}

/// A replica with a log of epochs, one per record.
struct Node {
    replica: Replica,
    records: Vec<LeaderEpoch>,
    epochs: LeaderEpochs,
}

impl Node {
    fn new(id: i32, min_isr: usize) -> Node {
        Node::with(id, settings(Durability::Replicated, min_isr), &[])
    }

    /// `records`: the epoch of each.
    fn with(id: i32, settings: ReplicaSettings, records: &[i32]) -> Node {
        let end = Offset(records.len() as i64);
        let ends = LogEnds { log_start_offset: Offset::ZERO, log_end_offset: end, flushed_offset: end };
        let mut epochs = LeaderEpochs::default();
        for (offset, epoch) in records.iter().enumerate() {
            epochs.assign(LeaderEpoch(*epoch), Offset(offset as i64));
        }
        let records = records.iter().copied().map(LeaderEpoch).collect();
        Node { replica: Replica::new(NodeId(id), settings, ends, Offset::ZERO), records, epochs }
    }

    fn end(&self) -> Offset {
        Offset(self.records.len() as i64)
    }

    fn registered(&mut self, registration: &PartitionImage) -> Change {
        self.registered_at(0, registration)
    }

    fn registered_at(&mut self, ms: u64, registration: &PartitionImage) -> Change {
        let change = self.replica.registered(at(ms), registration);
        match change {
            Change::Leads { epoch, .. } => drop(self.epochs.assign(epoch, self.end())),
            Change::Follows { .. } => drop(self.epochs.truncate_from_end(self.end())),
            Change::Nothing | Change::News | Change::Idle => {}
        }
        change
    }

    fn append(&mut self, ms: u64, count: usize) {
        let epoch = self.replica.admit(true, false).unwrap();
        self.records.extend(std::iter::repeat_n(epoch, count));
        self.replica.appended(at(ms), self.end());
        self.replica.advance_high_watermark();
    }

    /// One fetch of `follower`, carried out on both sides. Returns the follower's action.
    fn fetch_from(&mut self, ms: u64, leader: &mut Node) -> FollowerAction {
        let last = self.records.last().copied();
        let (id, position) = self.replica.next_fetch(Offset::ZERO, last).unwrap();
        let who = follower_id(self.replica.node.0);
        let answer = leader.answer(ms, who, &position);
        let own_end = self.end();
        let epochs = self.epochs.clone();
        let action = self.replica.fetch_answered(id, answer, Offset::ZERO, |epoch| epochs.end_offset(epoch, own_end));
        match action {
            FollowerAction::Append { high_watermark, .. } => {
                for (offset, epoch) in leader.records.iter().enumerate().skip(self.records.len()) {
                    self.epochs.assign(*epoch, Offset(offset as i64));
                }
                self.records.extend_from_slice(&leader.records[self.records.len()..]);
                self.replica.copied(self.end(), high_watermark);
            }
            FollowerAction::TruncateTo(to) | FollowerAction::StartAt(to) => {
                self.records.truncate(to.0 as usize);
                self.epochs.truncate_from_end(to);
                self.replica.truncated(LogEnds {
                    log_start_offset: Offset::ZERO,
                    log_end_offset: to,
                    flushed_offset: to,
                });
            }
            FollowerAction::Ignore | FollowerAction::Wait(_) => {}
        }
        action
    }

    fn answer(&mut self, ms: u64, who: FollowerId, position: &FetchPosition) -> FetchAnswer {
        let (end, epochs) = (self.end(), self.epochs.clone());
        let lookup = |epoch| epochs.end_offset(epoch, end);
        let verdict = self.replica.follower_fetched(at(ms), who, position, Offset::ZERO, lookup);
        self.replica.advance_high_watermark();
        let log_start_offset = Offset::ZERO;
        match verdict {
            Ok(FetchVerdict::Accepted) => {
                FetchAnswer::Records { high_watermark: self.replica.high_watermark(), log_start_offset }
            }
            Ok(FetchVerdict::Diverging(end)) => FetchAnswer::Diverging { end, log_start_offset },
            Err(error) => FetchAnswer::Error { error, log_start_offset },
        }
    }

    /// A fetch at `offset` that counts `counted`, with the epoch that our own record there has.
    fn fetched(&mut self, ms: u64, who: FollowerId, offset: i64, counted: i64) -> FetchAnswer {
        let before = usize::try_from(offset - 1).ok().and_then(|index| self.records.get(index));
        let position = FetchPosition {
            leader_epoch: self.replica.known_epoch().unwrap(),
            fetch_offset: Offset(offset),
            last_fetched_epoch: before.copied().unwrap_or(LeaderEpoch::NONE),
            counted: Offset(counted),
            log_start_offset: Offset::ZERO,
            high_watermark: Offset::ZERO,
        };
        self.answer(ms, who, &position)
    }

    fn high_watermark(&self) -> i64 {
        self.replica.high_watermark().0
    }

    fn proposal(&mut self, ms: u64) -> Option<IsrProposal> {
        self.replica.proposal(at(ms), BrokerEpoch(11), &brokers())
    }
}

/// Node 1 leads in epoch 1 with this ISR and `records` records of that epoch.
fn leading(isr: &[i32], min_isr: usize, records: usize) -> Node {
    let mut node = Node::new(1, min_isr);
    let change = node.registered(&registration(1, 1, 1, isr));
    assert_eq!(change, Change::Leads { epoch: LeaderEpoch(1), goes_on: false, must_flush: false });
    node.append(0, records);
    node
}

fn error_of(answer: FetchAnswer) -> Option<ErrorCode> {
    match answer {
        FetchAnswer::Error { error, .. } => Some(error),
        FetchAnswer::Records { .. } | FetchAnswer::Diverging { .. } => None,
    }
}

// Watermark.

#[test]
fn flushed_topics_commit_only_records_that_every_member_has_synced() {
    let mut node = Node::with(1, settings(Durability::Flushed, 1), &[]);
    node.registered(&registration(1, 1, 1, &[1, 2]));
    node.append(0, 5);
    node.fetched(0, follower_id(2), 5, 4);
    assert_eq!(node.high_watermark(), 0, "our own disk has nothing yet");
    node.replica.flushed(Offset(5));
    assert_eq!(node.replica.advance_high_watermark(), Some(Offset(4)));
    assert_eq!(node.replica.advance_high_watermark(), None);
}

#[test]
fn a_member_without_a_fetch_in_this_epoch_holds_the_watermark() {
    let mut node = leading(&[1, 2, 3], 2, 5);
    node.fetched(0, follower_id(2), 5, 5);
    assert_eq!(node.high_watermark(), 0);
    node.fetched(0, follower_id(3), 3, 3);
    assert_eq!(node.high_watermark(), 3);
}

#[test]
fn below_min_isr_the_watermark_stands_and_only_acks_all_is_refused() {
    let mut node = leading(&[1], 2, 5);
    assert_eq!(node.high_watermark(), 0);
    assert_eq!(node.replica.admit(true, true), Err(ErrorCode::NotEnoughReplicas));
    assert_eq!(node.replica.admit(true, false), Ok(LeaderEpoch(1)));
    node.registered(&registration(1, 1, 2, &[1, 2]));
    node.fetched(0, follower_id(2), 5, 5);
    assert_eq!(node.high_watermark(), 5);
    assert_eq!(node.replica.admit(true, true), Ok(LeaderEpoch(1)));
}

#[test]
fn min_insync_replicas_beyond_the_replicas_counts_as_their_number() {
    let mut node = leading(&[1, 2, 3], 5, 1);
    assert_eq!(node.replica.admit(true, true), Ok(LeaderEpoch(1)));
    node.registered(&registration(1, 1, 2, &[1, 2]));
    assert_eq!(node.replica.admit(true, true), Err(ErrorCode::NotEnoughReplicas));
}

/// A proposed member counts at once. A leaving member counts until the metadata confirms its removal.
#[test]
fn the_watermark_waits_for_the_maximal_isr() {
    let mut node = leading(&[1], 1, 5);
    node.fetched(0, follower_id(2), 5, 5);
    assert_eq!(node.high_watermark(), 5);
    assert_eq!(node.proposal(1).unwrap().isr, members(&[1, 2]));
    node.append(2, 4);
    assert_eq!(node.high_watermark(), 5, "broker 2 may be in the ISR already");
    node.fetched(3, follower_id(2), 9, 9);
    assert_eq!(node.high_watermark(), 9);
}

#[test]
fn a_followers_counted_offset_is_capped_at_its_fetch_offset() {
    let mut node = leading(&[1, 2], 1, 5);
    node.fetched(0, follower_id(2), 3, 99);
    assert_eq!(node.high_watermark(), 3);
}

/// Goal: a replica knows when it has synced the records that it counted before its topic became `flushed`. Method:
/// change the topic back and forth, flush, and truncate the log.
#[test]
fn records_counted_before_the_topic_became_flushed_must_be_synced() {
    let ends = |log_end_offset, flushed_offset| LogEnds {
        log_start_offset: Offset(0),
        log_end_offset: Offset(log_end_offset),
        flushed_offset: Offset(flushed_offset),
    };
    let (flushed, replicated) = (settings(Durability::Flushed, 1), settings(Durability::Replicated, 1));
    let mut replica = Replica::new(NodeId(1), flushed, ends(5, 3), Offset(0));
    assert!(replica.has_synced_counted(), "what is not flushed was never counted");
    replica.configure(replicated);
    assert!(replica.has_synced_counted(), "a loss of power is known to cost such a topic records");
    replica.configure(flushed);
    replica.appended(at(0), Offset(9));
    replica.flushed(Offset(4));
    replica.configure(flushed);
    assert!(!replica.has_synced_counted());
    let mut cut = replica.clone();
    replica.flushed(Offset(5));
    assert!(replica.has_synced_counted(), "the rest was not counted");
    cut.truncated(ends(4, 4));
    assert!(cut.has_synced_counted());
    cut.copied(Offset(6), Offset(0));
    assert!(cut.has_synced_counted(), "what has taken the place of the rest was never counted");
}

#[test]
fn a_checkpointed_watermark_is_put_within_the_log() {
    let ends = LogEnds { log_start_offset: Offset(4), log_end_offset: Offset(9), flushed_offset: Offset(9) };
    let found = |high_watermark| {
        let settings = settings(Durability::Flushed, 1);
        Replica::new(NodeId(1), settings, ends, Offset(high_watermark)).high_watermark().0
    };
    assert_eq!((found(0), found(6), found(99)), (4, 6, 9));
}

#[test]
#[should_panic(expected = "invariant Hw1 is broken")]
fn a_watermark_that_falls_without_a_truncation_stops_the_replica() {
    let mut node = leading(&[1, 2], 1, 5);
    node.replica.log_started(Offset(4));
    node.replica.raise_high_watermark(Offset(3));
}

#[test]
fn a_log_start_above_the_watermark_takes_it_along() {
    let mut node = leading(&[1, 2], 1, 5);
    node.replica.log_started(Offset(4));
    assert_eq!(node.high_watermark(), 4);
}

// Roles.

#[test]
fn old_news_changes_nothing_and_no_news_of_an_epoch_changes_the_role() {
    let mut node = leading(&[1, 2], 1, 1);
    assert_eq!(node.registered(&registration(2, 0, 9, &[2])), Change::Nothing, "an older leader epoch");
    assert_eq!(node.registered(&registration(1, 1, 1, &[1])), Change::Nothing, "the same partition epoch");
    assert_eq!(node.registered(&registration(1, 1, 2, &[1])), Change::News);
    let follows = Change::Follows { leader: NodeId(2), epoch: LeaderEpoch(2) };
    assert_eq!(node.registered(&registration(2, 2, 3, &[2])), follows);
    assert_eq!(node.registered(&registration(0, 3, 4, &[])), Change::Idle);
    let elsewhere = PartitionImage { replicas: nodes(&[2, 3]), ..registration(2, 4, 5, &[2]) };
    assert_eq!(node.registered(&elsewhere), Change::Idle);
    assert_eq!(node.replica.admit(true, false), Err(ErrorCode::NotLeaderOrFollower));
}

#[test]
fn without_a_lease_a_leader_admits_nothing() {
    assert_eq!(leading(&[1], 1, 1).replica.admit(false, false), Err(ErrorCode::NotLeaderOrFollower));
}

#[test]
fn an_offline_replica_stays_offline_after_any_input() {
    let mut node = leading(&[1], 1, 1);
    node.replica.failed();
    assert_eq!(node.registered(&registration(1, 2, 2, &[1])), Change::Nothing);
    assert_eq!(node.replica.admit(true, false), Err(ErrorCode::KafkaStorageError));
    assert_eq!(error_of(node.fetched(0, follower_id(2), 1, 1)), Some(ErrorCode::KafkaStorageError));
    assert_eq!(node.replica.next_fetch(Offset::ZERO, None), None);
}

/// Until the watermark has reached the start of its epoch, a leader does not know what was committed.
#[test]
fn a_new_leader_does_not_know_the_latest_offset_before_its_watermark_reaches_the_epochs_start() {
    let mut node = Node::with(1, settings(Durability::Replicated, 1), &[0, 0, 0]);
    node.registered(&registration(1, 1, 1, &[1, 2]));
    assert!(!node.replica.knows_latest());
    node.fetched(0, follower_id(2), 2, 2);
    assert!(!node.replica.knows_latest());
    node.fetched(0, follower_id(2), 3, 3);
    assert!(node.replica.knows_latest());
}

#[test]
fn a_new_epoch_of_the_same_leader_forgets_the_followers_progress() {
    let mut node = leading(&[1, 2], 1, 5);
    node.fetched(0, follower_id(2), 5, 5);
    node.registered(&registration(1, 2, 2, &[1, 2]));
    node.append(0, 1);
    assert_eq!(node.high_watermark(), 5);
    node.fetched(0, follower_id(2), 4, 4);
    assert_eq!(node.high_watermark(), 5, "never falls, and broker 2 has to catch up first");
    node.fetched(0, follower_id(2), 6, 6);
    assert_eq!(node.high_watermark(), 6);
}

// Followers' fetches (L3).

/// A fetch with another leader epoch, or with an earlier broker epoch of the follower, records no progress.
#[test]
fn a_fetch_with_another_leader_epoch_or_a_stale_broker_epoch_is_refused() {
    let mut node = leading(&[1, 2], 1, 5);
    let position = |epoch: i32| FetchPosition {
        leader_epoch: LeaderEpoch(epoch),
        fetch_offset: Offset(5),
        last_fetched_epoch: LeaderEpoch(1),
        counted: Offset(5),
        log_start_offset: Offset::ZERO,
        high_watermark: Offset::ZERO,
    };
    assert_eq!(error_of(node.answer(0, follower_id(2), &position(0))), Some(ErrorCode::FencedLeaderEpoch));
    assert_eq!(error_of(node.answer(0, follower_id(2), &position(2))), Some(ErrorCode::UnknownLeaderEpoch));
    assert_eq!(error_of(node.answer(0, follower_id(4), &position(1))), Some(ErrorCode::NotLeaderOrFollower));
    assert_eq!(node.high_watermark(), 0);
    let next = FollowerId { broker_epoch: BrokerEpoch(40), ..follower_id(2) };
    assert_eq!(error_of(node.answer(0, next, &FetchPosition { fetch_offset: Offset(2), ..position(1) })), None);
    assert_eq!(error_of(node.answer(0, follower_id(2), &position(1))), Some(ErrorCode::StaleBrokerEpoch));
    assert_eq!(node.high_watermark(), 2);
}

/// REPLICATION L3.
#[test]
fn a_diverging_fetch_is_answered_with_the_epochs_end_and_counts_nothing() {
    let mut node = Node::with(1, settings(Durability::Replicated, 1), &[0, 0, 0, 2, 2]);
    node.registered(&registration(1, 5, 1, &[1, 2]));
    let fetch = |offset: i64, last: i32| FetchPosition {
        leader_epoch: LeaderEpoch(5),
        fetch_offset: Offset(offset),
        last_fetched_epoch: LeaderEpoch(last),
        counted: Offset(offset),
        log_start_offset: Offset::ZERO,
        high_watermark: Offset::ZERO,
    };
    let cases = [
        (fetch(4, 1), (0, 3), "an epoch that we do not have"),
        (fetch(4, 0), (0, 3), "more of an epoch than we have"),
        (fetch(9, 2), (2, 5), "beyond our end"),
        (fetch(6, 4), (2, 5), "an epoch of another leader"),
    ];
    for (position, (epoch, end), why) in cases {
        let end = EpochEnd { epoch: LeaderEpoch(epoch), end_offset: Offset(end) };
        let answer = node.answer(0, follower_id(2), &position);
        assert_eq!(answer, FetchAnswer::Diverging { end, log_start_offset: Offset::ZERO }, "{why}");
    }
    assert_eq!(node.high_watermark(), 0);
    assert!(matches!(node.answer(0, follower_id(2), &fetch(3, 0)), FetchAnswer::Records { .. }));
    assert_eq!(node.high_watermark(), 3);
}

// The ISR (L5-L7).

#[test]
fn a_follower_joins_once_it_has_all_that_is_committed_and_all_from_before_this_epoch() {
    let mut node = Node::with(1, settings(Durability::Replicated, 1), &[0, 0, 0, 0]);
    node.registered(&registration(1, 1, 1, &[1, 3]));
    node.fetched(0, follower_id(3), 2, 2);
    node.fetched(0, follower_id(2), 3, 3);
    assert_eq!(node.high_watermark(), 2);
    // Above the watermark, but below where this epoch began.
    assert_eq!(node.proposal(0), None);
    node.fetched(0, follower_id(2), 4, 4);
    assert_eq!(node.proposal(0).unwrap().isr, members(&[1, 2, 3]));
}

#[test]
fn a_fenced_stopping_or_restarted_follower_does_not_join() {
    let mut node = leading(&[1], 1, 1);
    node.fetched(0, follower_id(2), 1, 1);
    let mut changed = |change: fn(&mut BrokerImage)| {
        let mut brokers = brokers();
        change(brokers.get_mut(&NodeId(2)).unwrap());
        node.replica.proposal(at(0), BrokerEpoch(11), &brokers)
    };
    assert_eq!(changed(|broker| broker.fenced = true), None);
    assert_eq!(changed(|broker| broker.shutting_down = true), None);
    assert_eq!(changed(|broker| broker.epoch = BrokerEpoch(40)), None);
    assert!(changed(|_| ()).is_some());
}

#[test]
fn a_member_that_falls_behind_for_too_long_leaves_and_one_that_keeps_up_under_load_stays() {
    let mut node = leading(&[1, 2, 3], 1, 1);
    // Broker 2 always lacks the newest record, but is only a second behind. Broker 3 makes no progress.
    node.fetched(0, follower_id(3), 1, 1);
    for second in 1..=10 {
        node.append(second * 1_000, 1);
        node.fetched(second * 1_000 + 500, follower_id(2), second as i64, second as i64);
        assert_eq!(node.proposal(second * 1_000 + 500), None, "{second}");
    }
    node.append(11_000, 1);
    node.fetched(11_001, follower_id(2), 11, 11);
    assert_eq!(node.proposal(11_001).unwrap().isr, members(&[1, 2]));
}

#[test]
fn a_member_with_everything_stays_however_long_nothing_is_written_and_then_gets_its_time() {
    let mut node = leading(&[1, 2], 1, 1);
    node.fetched(0, follower_id(2), 1, 1);
    assert_eq!(node.proposal(3_600_000), None);
    node.append(3_600_000, 1);
    assert_eq!(node.proposal(3_600_000 + LAG_MAX_MS), None);
    assert_eq!(node.proposal(3_600_000 + LAG_MAX_MS + 1).unwrap().isr, members(&[1]));
}

#[test]
fn a_fenced_member_leaves_at_once_and_a_silent_one_after_its_time() {
    let mut node = leading(&[1, 2], 1, 1);
    assert_eq!(node.proposal(LAG_MAX_MS), None);
    let mut fenced = brokers();
    fenced.get_mut(&NodeId(2)).unwrap().fenced = true;
    let proposal = node.replica.proposal(at(1), BrokerEpoch(11), &fenced).unwrap();
    assert_eq!(proposal.isr, members(&[1]));
}

#[test]
fn a_removed_follower_stays_out_until_it_catches_up_though_it_has_all_that_is_committed() {
    let mut node = leading(&[1, 2], 2, 1);
    node.fetched(0, follower_id(2), 1, 1);
    node.append(0, 1);
    let late = LAG_MAX_MS + 1;
    assert_eq!(node.proposal(late).unwrap().isr, members(&[1]));
    node.registered_at(late, &registration(1, 1, 2, &[1]));
    assert_eq!(node.proposal(late), None, "it has not fetched");
    node.fetched(late, follower_id(2), 2, 1);
    assert_eq!(node.proposal(late), None, "it fetches, but its disk syncs nothing");
    node.fetched(late, follower_id(2), 2, 2);
    assert_eq!(node.proposal(late).unwrap().isr, members(&[1, 2]));
}

#[test]
fn a_follower_of_an_idle_partition_is_in_sync_only_while_its_broker_sends_fetches() {
    let mut node = leading(&[1, 2], 2, 1);
    node.replica.set_silent(|_| true);
    assert_eq!(node.proposal(0), None, "it had no reason to fetch here before this epoch");
    node.fetched(0, follower_id(2), 1, 1);
    node.replica.set_silent(|_| true);
    assert_eq!(node.proposal(1).unwrap().isr, members(&[1]));
    node.registered(&registration(1, 1, 2, &[1]));
    assert_eq!(node.proposal(2), None);
    node.replica.set_silent(|_| false);
    assert_eq!(node.proposal(3).unwrap().isr, members(&[1, 2]));
}

/// A repeated proposal is the same one, and only metadata closes it.
#[test]
fn a_lost_proposal_is_repeated_unchanged_though_the_follower_has_been_replaced() {
    let mut node = leading(&[1], 1, 1);
    node.fetched(0, follower_id(2), 1, 1);
    let proposal = node.proposal(0).unwrap();
    assert_eq!(node.proposal(1), None, "it is under way");
    let next = FollowerId { broker_epoch: BrokerEpoch(40), ..follower_id(2) };
    node.fetched(2, next, 0, 0);
    node.replica.proposal_answered(&proposal, ProposalAnswer::Retry);
    assert_eq!(node.proposal(3), Some(proposal.clone()));
    node.replica.proposal_answered(&proposal, ProposalAnswer::Decided);
    node.append(4, 1);
    assert_eq!(
        (node.proposal(5), node.high_watermark()),
        (None, 1),
        "broker 2 may be in the ISR until we hear otherwise"
    );
    node.registered(&registration(1, 1, 2, &[1]));
    node.replica.advance_high_watermark();
    assert_eq!(node.high_watermark(), 2);
}

/// Goal: the records that remain after an unclean election survive the next power cut. Method: the new leader has
/// copied two records that it has not synced.
#[test]
fn a_recovering_leader_puts_all_that_it_has_on_disk_first() {
    let change = |durability, recovering| {
        let mut node = Node::with(2, settings(durability, 1), &[1; 3]);
        node.registered(&registration(1, 1, 1, &[1]));
        node.replica.copied(Offset(5), Offset(5));
        node.registered(&PartitionImage { recovering, ..registration(2, 2, 2, &[2]) })
    };
    let leads = |must_flush| Change::Leads { epoch: LeaderEpoch(2), goes_on: false, must_flush };
    assert_eq!(change(Durability::Flushed, true), leads(true));
    assert_eq!(change(Durability::Flushed, false), leads(false), "others have what it lacks on disk");
    assert_eq!(change(Durability::Replicated, true), leads(false), "the page cache counts");
}

#[test]
fn a_recovering_leader_first_claims_the_partition_alone() {
    let mut node = Node::new(1, 1);
    node.registered(&PartitionImage { recovering: true, ..registration(1, 1, 1, &[1]) });
    node.fetched(0, follower_id(2), 0, 0);
    let proposal = node.proposal(0).unwrap();
    assert_eq!((proposal.isr, proposal.recovered), (members(&[1]), true));
    node.registered(&registration(1, 1, 2, &[1]));
    assert_eq!(node.proposal(1).unwrap().isr, members(&[1, 2]));
}

// Following.

#[test]
fn only_the_answer_to_the_standing_fetch_is_acted_upon() {
    let mut leader = leading(&[1, 2], 1, 3);
    let mut node = Node::new(2, 1);
    node.registered(&registration(1, 1, 1, &[1, 2]));
    let (old, position) = node.replica.next_fetch(Offset::ZERO, None).unwrap();
    let end = EpochEnd { epoch: LeaderEpoch(0), end_offset: Offset::ZERO };
    let delayed = FetchAnswer::Diverging { end, log_start_offset: Offset::ZERO };
    assert!(matches!(node.fetch_from(0, &mut leader), FollowerAction::Append { .. }));
    // The delayed response is of the same leader epoch, but it answers an earlier fetch.
    assert_eq!(position.leader_epoch, LeaderEpoch(1));
    let no_lookup = |_| None;
    assert_eq!(node.replica.fetch_answered(old, delayed, Offset::ZERO, no_lookup), FollowerAction::Ignore);
    let (asked, _) = node.replica.next_fetch(Offset::ZERO, Some(LeaderEpoch(1))).unwrap();
    node.registered(&registration(3, 2, 2, &[2, 3]));
    assert_eq!(node.replica.fetch_answered(asked, delayed, Offset::ZERO, no_lookup), FollowerAction::Ignore);
    assert_eq!(node.records.len(), 3);
}

#[test]
fn a_flushed_follower_reports_its_synced_offset_also_in_an_outstanding_fetch() {
    let mut node = Node::with(2, settings(Durability::Flushed, 1), &[]);
    let mut leader = leading(&[1, 2], 1, 3);
    node.registered(&registration(1, 1, 1, &[1, 2]));
    node.fetch_from(0, &mut leader);
    let (id, position) = node.replica.next_fetch(Offset::ZERO, Some(LeaderEpoch(1))).unwrap();
    assert_eq!((position.fetch_offset, position.counted), (Offset(3), Offset(0)));
    node.replica.flushed(Offset(3));
    let (standing, position) = node.replica.follower().unwrap().asked().unwrap();
    assert_eq!((standing, position.counted), (id, Offset(3)));
}

#[test]
fn a_followers_watermark_is_the_leaders_within_its_own_log_and_never_falls() {
    let mut node = Node::with(2, settings(Durability::Replicated, 1), &[0, 0]);
    node.registered(&registration(1, 1, 1, &[1, 2]));
    assert_eq!(node.replica.copied(Offset(3), Offset(99)), Some(Offset(3)));
    assert_eq!(node.replica.copied(Offset(4), Offset(1)), None);
    assert_eq!(node.high_watermark(), 3);
}

#[test]
fn a_follower_below_the_leaders_log_start_restarts_there() {
    let mut node = Node::with(2, settings(Durability::Replicated, 1), &[0, 0]);
    node.registered(&registration(1, 1, 1, &[1, 2]));
    let (id, _) = node.replica.next_fetch(Offset::ZERO, Some(LeaderEpoch(0))).unwrap();
    let answer = FetchAnswer::Error { error: ErrorCode::OffsetOutOfRange, log_start_offset: Offset(7) };
    let action = node.replica.fetch_answered(id, answer, Offset::ZERO, |_| None);
    assert_eq!(action, FollowerAction::StartAt(Offset(7)));
    let ends = LogEnds { log_start_offset: Offset(7), log_end_offset: Offset(7), flushed_offset: Offset(7) };
    node.replica.truncated(ends);
    assert_eq!(node.high_watermark(), 7);
    let (_, position) = node.replica.next_fetch(Offset(7), None).unwrap();
    assert_eq!((position.fetch_offset, position.last_fetched_epoch), (Offset(7), LeaderEpoch::NONE));
}

/// Goal: records that cannot be verified do not stay in a log whose own start a crash may bring back (simulator seed
/// 29444). Method: everything that the follower holds lies below the leader's start; in one case the leader returns a
/// diverging epoch, and in the other it has nothing to compare with. A follower that knows its records to be committed
/// keeps them.
#[test]
fn a_log_that_lies_wholly_below_the_leaders_start_is_given_up_unless_it_is_committed() {
    let end = EpochEnd { epoch: LeaderEpoch(0), end_offset: Offset(4) };
    let records = FetchAnswer::Records { high_watermark: Offset(9), log_start_offset: Offset(4) };
    let keeps = FollowerAction::Append { high_watermark: Offset(9), log_start_offset: Offset(4) };
    let gives_up = FollowerAction::StartAt(Offset(4));
    let cases = [
        (6, 0, FetchAnswer::Diverging { end, log_start_offset: Offset(4) }, gives_up),
        (4, 0, records, gives_up),
        (4, 4, records, keeps),
        (5, 0, records, keeps),
    ];
    for (count, committed, answer, action) in cases {
        let ends =
            LogEnds { log_start_offset: Offset(0), log_end_offset: Offset(count), flushed_offset: Offset(count) };
        let mut replica = Replica::new(NodeId(2), settings(Durability::Replicated, 1), ends, Offset(committed));
        replica.registered(at(0), &registration(1, 1, 1, &[1, 2]));
        let (id, _) = replica.next_fetch(Offset(0), Some(LeaderEpoch(0))).unwrap();
        let found = replica.fetch_answered(id, answer, Offset(0), |epoch| Some((epoch, Offset(count))));
        assert_eq!(found, action, "{count} records, {committed} committed, {answer:?}");
    }
}

/// Goal: offsets of records that were committed and deleted are never assigned again. Method: the leader does not know
/// that they are deleted, and lacks the follower's records above them (simulator seed 607).
#[test]
fn a_log_whose_every_record_diverges_stays_empty_above_what_was_deleted() {
    let mut node = Node::with(2, settings(Durability::Replicated, 1), &[0; 9]);
    node.registered(&registration(1, 1, 1, &[1, 2]));
    node.replica.log_started(Offset(5));
    let (id, _) = node.replica.next_fetch(Offset(5), Some(LeaderEpoch(0))).unwrap();
    let end = EpochEnd { epoch: LeaderEpoch(0), end_offset: Offset(5) };
    let answer = FetchAnswer::Diverging { end, log_start_offset: Offset::ZERO };
    let action = node.replica.fetch_answered(id, answer, Offset(5), |epoch| Some((epoch, Offset(9))));
    assert_eq!(action, FollowerAction::TruncateTo(Offset(5)));
}

/// Goal: a follower that lost everything is never left with a hole. Method: its empty log begins beyond the leader's end.
#[test]
fn an_empty_log_beyond_the_leaders_end_begins_at_the_leaders_start() {
    let mut leader = leading(&[1, 2], 1, 3);
    let position = FetchPosition {
        leader_epoch: LeaderEpoch(1),
        fetch_offset: Offset(9),
        last_fetched_epoch: LeaderEpoch::NONE,
        counted: Offset(9),
        log_start_offset: Offset(9),
        high_watermark: Offset(9),
    };
    let end = EpochEnd { epoch: LeaderEpoch::NONE, end_offset: Offset::ZERO };
    let answer = leader.answer(0, follower_id(2), &position);
    assert_eq!(answer, FetchAnswer::Diverging { end, log_start_offset: Offset::ZERO });
    let ends = LogEnds { log_start_offset: Offset(9), log_end_offset: Offset(9), flushed_offset: Offset(9) };
    let mut replica = Replica::new(NodeId(2), settings(Durability::Replicated, 1), ends, Offset(9));
    replica.registered(at(0), &registration(1, 1, 1, &[1]));
    let (id, _) = replica.next_fetch(Offset(9), None).unwrap();
    assert_eq!(replica.fetch_answered(id, answer, Offset(9), |_| None), FollowerAction::StartAt(Offset::ZERO));
}

/// Goal: the position of an emptied log does not count as a copy of the records that were written below it after an
/// unclean election (simulator seed 9004067). Method: a log that is empty from 2 on, in the ISR, merely eligible, and
/// neither.
#[test]
fn an_emptied_log_keeps_its_place_only_if_it_may_be_elected() {
    let position = FetchPosition {
        leader_epoch: LeaderEpoch(1),
        fetch_offset: Offset(2),
        last_fetched_epoch: LeaderEpoch::NONE,
        counted: Offset(2),
        log_start_offset: Offset(2),
        high_watermark: Offset(2),
    };
    let ends = LogEnds { log_start_offset: Offset(2), log_end_offset: Offset(2), flushed_offset: Offset(2) };
    let keeps = |end| FollowerAction::Append { high_watermark: Offset(end), log_start_offset: Offset::ZERO };
    let begins_anew = FollowerAction::StartAt(Offset::ZERO);
    for (isr, elr, expected) in [(&[1, 2][..], &[][..], keeps(2)), (&[1], &[2], keeps(0)), (&[1], &[], begins_anew)] {
        let registration = PartitionImage { elr: nodes(elr), ..registration(1, 1, 1, isr) };
        let mut leader = Node::new(1, 2);
        leader.registered(&registration);
        leader.append(0, 3);
        let answer = leader.answer(0, follower_id(2), &position);
        let mut replica = Replica::new(NodeId(2), settings(Durability::Replicated, 1), ends, Offset(2));
        replica.registered(at(0), &registration);
        let (id, asked) = replica.next_fetch(Offset(2), None).unwrap();
        assert_eq!(asked, position);
        let action = replica.fetch_answered(id, answer, Offset(2), |_| None);
        assert_eq!(action, expected, "in sync {isr:?}, eligible {elr:?}");
    }
}

// Histories.

/// Catches up until nothing changes any more.
fn catch_up(follower: &mut Node, leader: &mut Node) {
    for _ in 0..10 {
        let action = follower.fetch_from(0, leader);
        assert_ne!(action, FollowerAction::Ignore);
        if matches!(action, FollowerAction::Append { .. }) {
            assert!(follower.records == leader.records, "{:?} {:?}", follower.records, leader.records);
            return;
        }
    }
    panic!("no end: {:?} against {:?}", follower.records, leader.records);
}

/// Two elections without writes in between, and logs that diverge more than once.
#[test]
fn logs_that_diverged_more_than_once_converge_by_epochs() {
    for (ours, theirs) in [
        (&[0, 0, 1, 1][..], &[0, 0, 2, 2, 2][..]),
        (&[0, 1, 1, 3, 3, 3], &[0, 1, 2, 2, 4]),
        (&[0, 0, 0], &[]),
        (&[5], &[0, 1, 2, 3]),
        (&[], &[0, 1]),
        (&[0, 0, 0, 0], &[0, 0]),
    ] {
        let mut follower = Node::with(2, settings(Durability::Replicated, 1), ours);
        let mut leader = Node::with(1, settings(Durability::Replicated, 1), theirs);
        for node in [&mut follower, &mut leader] {
            node.registered(&registration(1, 9, 1, &[1]));
        }
        catch_up(&mut follower, &mut leader);
    }
}

/// Goal: an epoch in which a replica led without writing does not keep it from copying older records. Method: it leads
/// epoch 2 with one record of epoch 0; the next leader has more of epoch 0.
#[test]
fn an_epoch_without_records_does_not_keep_a_follower_apart() {
    let mut follower = Node::with(2, settings(Durability::Replicated, 1), &[0]);
    follower.registered(&registration(2, 2, 1, &[2]));
    let mut leader = Node::with(1, settings(Durability::Replicated, 1), &[0, 0, 0]);
    for node in [&mut follower, &mut leader] {
        node.registered(&registration(1, 3, 2, &[1]));
    }
    catch_up(&mut follower, &mut leader);
    assert_eq!(follower.epochs.latest().map(|entry| entry.epoch), Some(LeaderEpoch(0)));
}

/// The follower ignores the other fields of a response with a diverging epoch.
#[test]
fn the_watermark_is_not_taken_from_a_leader_whose_log_differs() {
    let mut leader = Node::with(1, settings(Durability::Replicated, 1), &[0, 2, 2, 2]);
    leader.registered(&registration(1, 3, 1, &[1]));
    leader.append(0, 1);
    assert_eq!(leader.high_watermark(), 5);
    let mut follower = Node::with(2, settings(Durability::Replicated, 1), &[0, 1, 1]);
    follower.registered(&registration(1, 3, 1, &[1]));
    assert_eq!(follower.fetch_from(0, &mut leader), FollowerAction::TruncateTo(Offset(1)));
    assert_eq!(follower.high_watermark(), 0);
    catch_up(&mut follower, &mut leader);
    assert_eq!(follower.high_watermark(), 5);
}
