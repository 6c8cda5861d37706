//! Decides whether a closed connection shows that a member of one group is dead (REPLICATION Q10).
//!
//! The kernel closes a killed process's connections at once, long before its session expires. But a proxy or a network fault closes
//! those of living members too, and removing such a member gives its partitions two readers. So a member is removed only if it
//! stays silent for a *grace*, while another member shows that the group can still reach the cluster.
//!
//! ```text
//!             close with a grace               another member is heard                the grace ends
//! connected ─────────────────────► suspected ─────────────────────────► confirmed ────────────────► removed
//!     ▲                                │                                    │
//!     └──────── its next request ──────┴────────────────────────────────────┘
//! ```
//! When most members are disconnected, or a broker fails, all suspects return to their full sessions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use thalweg_model::MonoTime;
use thalweg_proto::v1::{ClosedConnection, GroupCommit, MemberConnection};

use super::Session;

#[derive(Default)]
pub(super) struct Disconnects {
    /// The connection of each member's latest heartbeat or SyncGroup.
    connections: BTreeMap<String, u64>,
    /// The members that have sent nothing since their connection closed, whether or not they are suspects.
    disconnected: BTreeSet<String>,
    suspects: BTreeMap<String, Suspect>,
    /// The suspects that no surviving connection has confirmed, by the time of their close. Static members are left out.
    unconfirmed: BTreeSet<(MonoTime, String)>,
    removals: BTreeSet<(MonoTime, String)>,
    last_newcomer_at: MonoTime,
}

struct Suspect {
    closed_at: MonoTime,
    grace: Duration,
    removal_at: Option<MonoTime>,
}

/// The group's knowledge of a member whose connection has closed.
#[derive(Clone, Copy)]
pub(super) struct Standing {
    pub is_static: bool,
    pub session_timeout_ms: u32,
    pub member_count: usize,
    /// Another member's JoinGroup is open. That member sends no heartbeats, but its connection exists.
    pub has_waiting_peer: bool,
}

/// Whether a new process may take a static member's place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Succession {
    Refused,
    AfterGrace,
    Admitted,
}

impl Disconnects {
    /// Call it for each heartbeat and SyncGroup of a member. A broker of release 0.5.0 names no connection.
    pub fn heartbeat(&mut self, now: MonoTime, id: &str, connection: Option<MemberConnection>) {
        let Some(connection) = connection else { return self.forget(id) };
        self.restore(id);
        match self.connections.get_mut(id) {
            Some(known) => *known = connection.id,
            None => drop(self.connections.insert(id.to_owned(), connection.id)),
        }

        // The heartbeat confirms the closes that its connection has outlived.
        let age = Duration::from_millis(connection.age_ms);
        let is_outlived = |closed_at: MonoTime| now.since(closed_at) < age;
        let outlived = self.unconfirmed.iter().rev().take_while(|(closed_at, _)| is_outlived(*closed_at));
        let confirmed: Vec<_> = outlived.filter(|(closed_at, _)| now.since(*closed_at) >= TRANSIT).cloned().collect();
        for entry in confirmed {
            self.unconfirmed.remove(&entry);
            self.confirm(&entry.1, Duration::ZERO);
        }
    }

    /// Call it when a new member or a static member's successor has joined.
    ///
    /// The path may have been down until now. A living suspect would then be in a back-off of up to the time since its close,
    /// because clients double their back-offs. So it gets that time again, or at most one more grace.
    pub fn newcomer(&mut self, now: MonoTime) {
        let since = std::mem::replace(&mut self.last_newcomer_at, now);
        let waiting: Vec<_> = self.unconfirmed.range((since, String::new())..).cloned().collect();
        for (closed_at, id) in waiting {
            let away = now.since(closed_at);
            let grace = self.suspects.get(&id).map_or(away, |suspect| suspect.grace);
            self.confirm(&id, away + away.min(grace));
        }
    }

    /// Returns a member to its full session.
    pub fn restore(&mut self, id: &str) {
        if !self.disconnected.remove(id) {
            return;
        }
        let Some((id, suspect)) = self.suspects.remove_entry(id) else { return };
        if let Some(at) = suspect.removal_at {
            self.removals.remove(&(at, id.clone()));
        }
        self.unconfirmed.remove(&(suspect.closed_at, id));
    }

    /// Call it when a member is gone, and for its JoinGroup: clients send no heartbeats until they have their assignment.
    pub fn forget(&mut self, id: &str) {
        self.restore(id);
        self.connections.remove(id);
    }

    /// Takes a broker's report. It is ignored unless it names the member's latest connection.
    pub fn closed(&mut self, now: MonoTime, report: &ClosedConnection, standing: Standing) {
        let id = &report.member_id;
        if self.connections.get(id) != Some(&report.connection_id) {
            return;
        }

        self.connections.remove(id);
        let is_alone = self.disconnect(id, standing.member_count);
        if !is_alone || report.grace_ms == 0 || standing.session_timeout_ms > USUAL_SESSION_TIMEOUT_MS {
            return;
        }

        let grace = Duration::from_millis(report.grace_ms.into());
        self.suspects.insert(id.clone(), Suspect { closed_at: now, grace, removal_at: None });
        if !standing.is_static {
            self.unconfirmed.insert((now, id.clone()));
            if standing.has_waiting_peer {
                self.confirm(id, Duration::ZERO);
            }
        }
    }

    /// Counts a member as disconnected. Returns `false` if most members now are, which excuses all suspects.
    pub fn disconnect(&mut self, id: &str, member_count: usize) -> bool {
        self.disconnected.insert(id.to_owned());
        let count = self.disconnected.len();
        let is_common = count > 1 && 2 * count > member_count;
        if is_common {
            self.excuse_all();
        }
        !is_common
    }

    /// Returns all suspects to their full sessions.
    pub fn excuse_all(&mut self) {
        self.suspects.clear();
        self.unconfirmed.clear();
        self.removals.clear();
    }

    pub fn next_removal(&self) -> Option<MonoTime> {
        self.removals.first().map(|(at, _)| *at)
    }

    /// A member that the group must remove now.
    pub fn take_due(&mut self, now: MonoTime) -> Option<String> {
        let (_, id) = self.removals.first().filter(|(at, _)| *at <= now).cloned()?;
        self.forget(&id);
        Some(id)
    }

    /// The successor is the only evidence that a static member needs, because it claims the same instance id.
    pub fn succession(&self, now: MonoTime, id: &str) -> Succession {
        match self.suspects.get(id) {
            Some(suspect) if now.since(suspect.closed_at) >= suspect.grace => Succession::Admitted,
            Some(_) => Succession::AfterGrace,
            None => Succession::Refused,
        }
    }

    /// Schedules a suspect's removal for the end of its grace, but at least `wait` after its close.
    fn confirm(&mut self, id: &str, wait: Duration) {
        let Some(suspect) = self.suspects.get_mut(id) else { return };
        let at = suspect.closed_at.plus(suspect.grace.max(wait));
        if suspect.removal_at.is_some_and(|earlier| earlier <= at) {
            return;
        }
        if let Some(later) = suspect.removal_at.replace(at) {
            self.removals.remove(&(later, id.to_owned()));
        }
        self.removals.insert((at, id.to_owned()));
    }
}

impl Session {
    pub(super) fn connection_closed(&mut self, now: MonoTime, mut report: ClosedConnection) {
        if self.outages.excuses_closes(now) {
            report.grace_ms = 0;
        }
        self.consumers.connection_closed(now, &report);
        self.groups.connection_closed(now, &report);
    }

    /// A commit shows that its member is alive, even if it is refused.
    pub(super) fn restore_committer(&mut self, commit: &GroupCommit) {
        let id = &commit.group_id;
        if let Some(disconnects) = self.consumers.disconnects_mut(id).or_else(|| self.groups.disconnects_mut(id)) {
            disconnects.restore(&commit.member_id);
        }
    }
}

/// The default of Kafka's clients. A member with a longer session has asked for patience.
const USUAL_SESSION_TIMEOUT_MS: u32 = 45_000;
/// A heartbeat that arrives sooner after a close may have been sent before it.
const TRANSIT: Duration = Duration::from_millis(200);
