//! Decides whether the close of a connection is evidence that the group members on it have died (REPLICATION Q10).
//!
//! The broker knows the client's library and the errors that it got. The coordinator adds what it knows of the group.

use std::time::Duration;

use thalweg_model::MonoTime;
use thalweg_proto::v1::{ClosedConnection, MemberConnection};

/// The members that have sent heartbeats on one connection.
#[derive(Debug, Default)]
pub(crate) struct Heartbeats {
    /// 0 for requests from outside a connection.
    connection_id: u64,
    opened_at: MonoTime,
    /// The most recent is last.
    members: Vec<Member>,
    /// A request has failed or was slow since the last good heartbeat. Healthy clients close their connection after
    /// that.
    has_failed: bool,
}

#[derive(Debug)]
struct Member {
    group_id: String,
    member_id: String,
    /// When its next heartbeat is due. Only the coordinator can tell that of a classic member, which chooses its own interval.
    due_at: Option<MonoTime>,
}

/// The outcome of a heartbeat or a SyncGroup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Beat {
    Classic,
    /// The broker has sent the member its heartbeat interval.
    Consumer {
        interval: Duration,
    },
    Failed,
}

impl Heartbeats {
    pub(crate) fn new(connection_id: u64, now: MonoTime) -> Heartbeats {
        Heartbeats { connection_id, opened_at: now, members: Vec::new(), has_failed: false }
    }

    pub(crate) fn has_members(&self) -> bool {
        !self.members.is_empty()
    }

    pub(crate) fn connection(&self, now: MonoTime) -> Option<MemberConnection> {
        let age_ms = u64::try_from(now.since(self.opened_at).as_millis()).unwrap_or(u64::MAX);
        (self.connection_id != 0).then_some(MemberConnection { id: self.connection_id, age_ms })
    }

    /// Records a request that arrived at `began` and is answered `now`.
    pub(crate) fn answered(&mut self, now: MonoTime, began: MonoTime, group_id: String, member_id: String, beat: Beat) {
        self.has_failed = beat == Beat::Failed || now.since(began) >= SLOW_ANSWER;

        self.members.retain(|one| one.member_id != member_id || one.group_id != group_id);
        let due_at = match beat {
            Beat::Consumer { interval } => Some(now.plus(interval)),
            Beat::Classic | Beat::Failed => None,
        };
        let member = Member { group_id, member_id, due_at };
        if member.group_id.len() + member.member_id.len() <= NAMES_BYTES_MAX {
            if self.members.len() == MEMBERS_MAX {
                self.members.remove(0);
            }
            self.members.push(member);
        }
    }

    /// Records an offset commit that arrived at `began` and is answered `now`.
    pub(crate) fn committed(&mut self, now: MonoTime, began: MonoTime, has_error: bool) {
        self.has_failed |= has_error || now.since(began) >= SLOW_ANSWER;
    }

    /// The reports for the coordinator, after the peer has closed the connection. `grace_of` gives a group's configured grace.
    ///
    /// A close that is no evidence is reported without a grace, so that the coordinator sees when most members lose their connections.
    pub(crate) fn closed(
        &mut self,
        now: MonoTime,
        may_be_evidence: bool,
        grace_of: impl Fn(&str) -> Duration,
    ) -> Vec<ClosedConnection> {
        let (connection_id, is_evidence) = (self.connection_id, may_be_evidence && !self.has_failed);
        let report = |member: Member| {
            let configured = Some(grace_of(&member.group_id)).filter(|grace| !grace.is_zero())?;
            let grace = if is_evidence { member.grace(now, configured) } else { Duration::ZERO };
            let grace_ms = u32::try_from(grace.as_millis()).unwrap_or(u32::MAX);
            Some(ClosedConnection { group_id: member.group_id, member_id: member.member_id, connection_id, grace_ms })
        };
        self.members.drain(..).filter_map(report).collect()
    }
}

impl Member {
    /// A healthy client may not reconnect before its next heartbeat, so the grace lasts until that is overdue.
    fn grace(&self, now: MonoTime, configured: Duration) -> Duration {
        let overdue_at = self.due_at.map_or(now, |due_at| due_at.plus(SLOW_ANSWER.min(configured / 3)));
        configured.max(overdue_at.since(now))
    }
}

/// A client with short timeouts may give up on a connection after this long.
pub(crate) const SLOW_ANSWER: Duration = Duration::from_secs(2);
/// sarama shares a connection among groups. Beyond these limits, members keep their full sessions.
const MEMBERS_MAX: usize = 16;
const NAMES_BYTES_MAX: usize = 2 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> MonoTime {
        MonoTime::ZERO.plus_ms(ms)
    }

    fn after(beats: &[(u64, Beat)]) -> Heartbeats {
        let mut heartbeats = Heartbeats::new(7, at(0));
        for &(ms, beat) in beats {
            heartbeats.answered(at(ms), at(ms), "g".into(), "m".into(), beat);
        }
        heartbeats
    }

    fn graces(mut heartbeats: Heartbeats, now_ms: u64, grace_ms: u64) -> Vec<u32> {
        let reports = heartbeats.closed(at(now_ms), true, |_| Duration::from_millis(grace_ms));
        reports.iter().map(|report| report.grace_ms).collect()
    }

    #[test]
    fn the_grace_outlasts_the_next_heartbeat() {
        let with_interval = Beat::Consumer { interval: Duration::from_secs(5) };
        assert_eq!(graces(after(&[(0, with_interval)]), 0, 12_000), [12_000]);
        assert_eq!(graces(after(&[(0, with_interval)]), 1_000, 3_000), [5_000]);

        let rare = Beat::Consumer { interval: Duration::from_secs(15) };
        assert_eq!(graces(after(&[(0, rare)]), 1_000, 12_000), [16_000]);
    }

    #[test]
    fn a_close_after_an_error_or_a_slow_answer_has_no_grace() {
        let good = [(0, Beat::Classic), (3_000, Beat::Classic)];
        assert_eq!(graces(after(&[good[0], (3_000, Beat::Failed)]), 3_000, 12_000), [0]);

        for (answered_ms, has_error, grace_ms) in [(3_100, false, 12_000), (3_100, true, 0), (5_000, false, 0)] {
            let mut heartbeats = after(&good);
            heartbeats.committed(at(answered_ms), at(3_000), has_error);
            assert_eq!(graces(heartbeats, 5_000, 12_000), [grace_ms]);
        }

        let mut heartbeats = after(&good);
        heartbeats.answered(at(8_000), at(6_000), "g".into(), "m".into(), Beat::Classic);
        assert_eq!(graces(heartbeats, 8_000, 12_000), [0]);

        let mut heartbeats = after(&good);
        heartbeats.committed(at(4_000), at(4_000), true);
        heartbeats.answered(at(6_000), at(6_000), "g".into(), "m".into(), Beat::Classic);
        assert_eq!(graces(heartbeats, 6_000, 12_000), [12_000], "the client has stayed after the error");
    }

    #[test]
    fn a_group_without_a_grace_is_not_reported() {
        assert_eq!(graces(after(&[(0, Beat::Classic)]), 0, 0), [0_u32; 0]);
    }

    #[test]
    fn a_connection_remembers_a_bounded_number_of_members() {
        let mut heartbeats = after(&[]);
        for index in 0..100 {
            heartbeats.answered(at(0), at(0), "g".into(), index.to_string(), Beat::Failed);
        }
        heartbeats.answered(at(0), at(0), "g".into(), "x".repeat(NAMES_BYTES_MAX), Beat::Failed);

        let reports = heartbeats.closed(at(0), true, |_| Duration::from_secs(12));
        assert_eq!((reports.len(), reports[MEMBERS_MAX - 1].member_id.as_str()), (MEMBERS_MAX, "99"));
    }
}
