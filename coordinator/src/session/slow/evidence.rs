//! Decides from the leaders' copy times which broker is slow (REPLICATION D2).

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_model::{MonoTime, NodeId};
use thalweg_proto::v1::CopyTime;

/// The latest finding of each witness, by the broker that it concerns.
#[derive(Default)]
pub(super) struct Evidence(BTreeMap<NodeId, BTreeMap<Witness, Finding>>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Witness {
    /// Another broker, from which it copies.
    Leader(NodeId),
    /// Its own syncs, against those of its followers.
    OwnDisk,
    /// Its followers, against their times under other leaders.
    Followers,
}

#[derive(Default)]
struct Finding {
    time: CopyTime,
    reported_at: MonoTime,
    /// The slow reports in a row, and their samples.
    report_count: u32,
    sample_count: u32,
}

impl Evidence {
    pub(super) fn reported(&mut self, now: MonoTime, leader: NodeId, times: &[CopyTime]) {
        for time in times {
            self.note(now, if time.broker_id == leader.0 { Witness::OwnDisk } else { Witness::Leader(leader) }, *time);
        }
        if let Some(time) = self.time_as_leader(now, leader, times) {
            self.note(now, Witness::Followers, time);
        }
    }

    fn note(&mut self, now: MonoTime, witness: Witness, time: CopyTime) {
        let finding = self.0.entry(NodeId(time.broker_id)).or_default().entry(witness).or_default();
        let (report_count, sample_count) = match is_slow(&time) {
            true => (finding.report_count.saturating_add(1), finding.sample_count.saturating_add(time.sample_count)),
            false => (0, 0),
        };
        *finding = Finding { time, reported_at: now, report_count, sample_count };
    }

    /// The time of the leader's quickest follower, against that follower's worst under another leader. A slow link or processor
    /// delays all followers alike, so they cannot be compared with each other.
    fn time_as_leader(&self, now: MonoTime, leader: NodeId, times: &[CopyTime]) -> Option<CopyTime> {
        let quickest = times.iter().filter(|time| time.broker_id != leader.0).min_by_key(|time| time.median_ms)?;
        let findings = self.0.get(&NodeId(quickest.broker_id))?.iter();
        let elsewhere = findings.filter(|(witness, _)| matches!(witness, Witness::Leader(other) if *other != leader));
        let current = elsewhere.filter(|(_, finding)| now.since(finding.reported_at) <= COMPARED_AGE_MAX);
        let worst = current.map(|(_, finding)| finding.time).max_by_key(|time| time.median_ms)?;

        // If its own syncs take as long, its topics may be the only ones that wait for disks which are all slow.
        let own_ms = times.iter().find(|time| time.broker_id == leader.0).map_or(0, |time| time.median_ms);
        Some(CopyTime {
            broker_id: leader.0,
            peers_median_ms: worst.median_ms.max(own_ms),
            peers_best_ms: worst.best_ms,
            ..*quickest
        })
    }

    pub(super) fn expire(&mut self, now: MonoTime) {
        self.0.retain(|_, findings| {
            findings.retain(|_, finding| now.since(finding.reported_at) <= FINDING_LIFETIME);
            !findings.is_empty()
        });
    }

    pub(super) fn forget(&mut self, id: NodeId) {
        self.0.remove(&id);
    }

    pub(super) fn brokers(&self) -> impl Iterator<Item = NodeId> {
        self.0.keys().copied()
    }

    /// The broker's worst time, if more witnesses keep finding it slow than leaders find it normal.
    ///
    /// `marked_ms` is the time for which it has a mark. Leaders that have never seen it quick then count while half of that remains.
    /// If `has_marked_peers`, a leader may have compared it with another slow broker, so only a short time counts as normal.
    pub(super) fn verdict(&self, id: NodeId, marked_ms: Option<u32>, has_marked_peers: bool) -> Option<CopyTime> {
        let (mut accusing, mut clearing_count, mut is_conclusive) = (Vec::new(), 0, marked_ms.is_some());
        for (witness, finding) in self.0.get(&id)? {
            let is_as_marked = marked_ms.is_some_and(|marked_ms| finding.time.median_ms >= marked_ms / 2);
            let is_excused = *witness != Witness::OwnDisk && is_distant(&finding.time) && !is_as_marked;
            if finding.report_count >= REPORTS_MIN && !is_excused {
                accusing.push(finding);
                // Followers share a leader's full link unevenly, so such a leader needs a second witness.
                is_conclusive |=
                    !matches!(witness, Witness::Leader(_)) || !are_peers_queued(&finding.time) || accusing.len() > 1;
            } else if finding.report_count == 0 && matches!(witness, Witness::Leader(_)) {
                clearing_count += usize::from(!has_marked_peers || !is_as_slow_as_peers(&finding.time));
            }
        }

        let sample_count: u64 = accusing.iter().map(|finding| u64::from(finding.sample_count)).sum();
        let worst = accusing.iter().map(|finding| finding.time).max_by_key(|time| time.median_ms);
        worst.filter(|_| is_conclusive && accusing.len() > clearing_count && sample_count >= SAMPLES_MIN)
    }
}

fn is_slow(time: &CopyTime) -> bool {
    time.median_ms >= FLOOR_MS.max(time.peers_median_ms.saturating_mul(PEER_FACTOR))
}

fn is_as_slow_as_peers(time: &CopyTime) -> bool {
    time.median_ms.min(time.peers_median_ms) >= FLOOR_MS
}

/// Whether records have never reached it about as quickly as its peers.
fn is_distant(time: &CopyTime) -> bool {
    time.best_ms > time.peers_best_ms.saturating_mul(2).saturating_add(NEAR_MS)
}

fn are_peers_queued(time: &CopyTime) -> bool {
    time.peers_median_ms > time.peers_best_ms.saturating_add(QUEUED_MS)
}

/// A copy time is slow if it is at least this, and `PEER_FACTOR` times that of the peers.
const FLOOR_MS: u32 = 100;
/// With less than this beyond their best time, the peers wait only for their syncs.
const QUEUED_MS: u32 = 25;
const PEER_FACTOR: u32 = 4;
/// Above the round trip between the zones of one region.
const NEAR_MS: u32 = 10;
const REPORTS_MIN: u32 = 3;
/// A few writes can be slow by chance.
const SAMPLES_MIN: u64 = 10;
const FINDING_LIFETIME: Duration = Duration::from_secs(10);
/// An older time may be from before all brokers became slow.
const COMPARED_AGE_MAX: Duration = Duration::from_secs(3);
