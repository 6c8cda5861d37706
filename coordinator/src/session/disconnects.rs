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

#[derive(Clone, Default)]
pub(super) struct Disconnects {
    contacts: BTreeMap<String, Contact>,
    /// The longest heartbeat interval that any member has shown.
    group_interval: Option<Duration>,
    /// The members that have sent nothing since their connection closed, whether or not they are suspects.
    disconnected: BTreeSet<String>,
    suspects: BTreeMap<String, Suspect>,
    /// The close that ended the last time without suspects.
    suspected_since: MonoTime,
    /// The suspects that no surviving connection has confirmed, by the time of their close. Static members are left out.
    unconfirmed: BTreeSet<(MonoTime, String)>,
    removals: BTreeSet<(MonoTime, String)>,
    last_newcomer_at: MonoTime,
}

#[derive(Clone, Default)]
struct Contact {
    /// Zero for a member that is older than this leadership.
    arrived_at: MonoTime,
    /// The connection of the member's latest heartbeat or SyncGroup, and the time of that request.
    latest: Option<(u64, Signal, MonoTime)>,
    /// The last two times between heartbeats. One alone may be short, because clients send extra heartbeats.
    intervals: [Option<Duration>; 2],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Signal {
    Heartbeat,
    Sync,
}

#[derive(Clone)]
struct Suspect {
    closed_at: MonoTime,
    heard_at: MonoTime,
    grace: Duration,
    standing: Standing,
    /// From the close to the earliest removal that the witnesses allow. `None` without a witness.
    wait: Option<Duration>,
    removal_at: Option<MonoTime>,
}

/// The group's knowledge of a member whose connection has closed.
#[derive(Clone, Copy)]
pub(super) struct Standing {
    pub is_static: bool,
    /// It chooses its heartbeat interval, and does not state it. For other members, the broker's grace allows for the interval.
    pub is_classic: bool,
    pub session_timeout_ms: u32,
    pub member_count: usize,
    /// Another member's JoinGroup is open. That member sends no heartbeats, but its connection exists.
    pub has_waiting_peer: bool,
}

/// Whether a new process may take a static member's place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Succession {
    Refused,
    /// The member is disconnected, but may still return.
    Undecided,
    Admitted,
}

impl Disconnects {
    /// Call it for each heartbeat and SyncGroup of a member. A broker of release 0.5.0 names no connection.
    pub(super) fn heard(&mut self, now: MonoTime, id: &str, signal: Signal, connection: Option<MemberConnection>) {
        let Some(connection) = connection else { return self.unwatch(id) };
        self.restore(id);
        self.measure_interval(now, id, signal, connection.id);

        // The request confirms the closes that its connection has outlived.
        let age = Duration::from_millis(connection.age_ms);
        let outlived = self.unconfirmed.iter().rev().take_while(|(closed_at, _)| now.since(*closed_at) < age);
        let confirmed: Vec<_> = outlived.filter(|(closed_at, _)| now.since(*closed_at) >= TRANSIT).cloned().collect();
        for entry in confirmed {
            self.unconfirmed.remove(&entry);
            self.confirm(&entry.1, Duration::ZERO);
        }
    }

    fn measure_interval(&mut self, now: MonoTime, id: &str, signal: Signal, connection_id: u64) {
        let contact = match self.contacts.get_mut(id) {
            Some(contact) => contact,
            None => self.contacts.entry(id.to_owned()).or_default(),
        };
        let before = contact.latest.replace((connection_id, signal, now));
        let Some((same, Signal::Heartbeat, at)) = before.filter(|_| signal == Signal::Heartbeat) else { return };
        if same != connection_id {
            return;
        }
        contact.intervals = [Some(now.since(at)), contact.intervals[0]];

        let is_first = self.group_interval.is_none();
        self.group_interval = self.group_interval.max(contact.intervals[0]);
        if is_first {
            for (_, id) in self.removals.clone() {
                self.schedule(&id);
            }
        }
    }

    /// Call it when a new member or a static member's successor has joined.
    ///
    /// The path may have been down until now. A living suspect would then be in a back-off of up to the time since its close,
    /// because clients double their back-offs. So it gets that time again, or at most one more grace.
    pub(super) fn newcomer(&mut self, now: MonoTime, id: &str) {
        self.contacts.insert(id.to_owned(), Contact { arrived_at: now, ..Contact::default() });

        let since = std::mem::replace(&mut self.last_newcomer_at, now);
        let waiting: Vec<_> = self.unconfirmed.range((since, String::new())..).cloned().collect();
        for (closed_at, id) in waiting {
            let away = now.since(closed_at);
            let grace = self.suspects.get(&id).map_or(away, |suspect| suspect.grace);
            self.confirm(&id, away + away.min(grace));
        }
    }

    /// Returns a member to its full session.
    pub(super) fn restore(&mut self, id: &str) {
        self.disconnected.remove(id);
        let Some((id, suspect)) = self.suspects.remove_entry(id) else { return };
        if let Some(at) = suspect.removal_at {
            self.removals.remove(&(at, id.clone()));
        }
        self.unconfirmed.remove(&(suspect.closed_at, id));
    }

    /// Call it for a JoinGroup: clients send no heartbeats until they have their assignment.
    pub(super) fn unwatch(&mut self, id: &str) {
        self.restore(id);
        if let Some(contact) = self.contacts.get_mut(id) {
            contact.latest = None;
        }
    }

    /// Call it when a member is gone.
    pub(super) fn forget(&mut self, id: &str) {
        self.restore(id);
        self.contacts.remove(id);
    }

    /// A copy for a group that changes its type, and keeps only some members.
    pub(super) fn converted(&self, is_kept: impl Fn(&str) -> bool) -> Disconnects {
        let mut copy = self.clone();
        let dropped = self.contacts.keys().chain(&self.disconnected).filter(|id| !is_kept(id));
        dropped.for_each(|id| copy.forget(id));
        copy
    }

    /// Takes a broker's report. It is ignored unless it names the member's latest connection.
    pub(super) fn closed(&mut self, now: MonoTime, report: &ClosedConnection, standing: Standing) {
        let id = &report.member_id;
        let latest = self.contacts.get_mut(id).map(|contact| &mut contact.latest);
        let closed =
            latest.and_then(|latest| latest.take_if(|(connection_id, ..)| *connection_id == report.connection_id));
        let Some((_, _, heard_at)) = closed else { return };

        let is_alone = self.disconnect(id, standing.member_count);
        if !is_alone || report.grace_ms == 0 || standing.session_timeout_ms > USUAL_SESSION_TIMEOUT_MS {
            return;
        }

        if self.suspects.is_empty() {
            self.suspected_since = now;
        }
        let grace = Duration::from_millis(report.grace_ms.into());
        let suspect = Suspect { closed_at: now, heard_at, grace, standing, wait: None, removal_at: None };
        self.suspects.insert(id.clone(), suspect);
        if !standing.is_static {
            self.unconfirmed.insert((now, id.clone()));
            if standing.has_waiting_peer {
                self.confirm(id, Duration::ZERO);
            }
        }
    }

    /// Counts a member as disconnected. Returns `false` if most members now are, which excuses all suspects.
    ///
    /// A member that arrived after a suspect's close has not shared that fault, as when a successor crashes too. It is not counted.
    pub(super) fn disconnect(&mut self, id: &str, member_count: usize) -> bool {
        let is_later = self.contacts.get(id).is_some_and(|contact| contact.arrived_at > self.suspected_since);
        if is_later && !self.suspects.is_empty() {
            return true;
        }

        self.disconnected.insert(id.to_owned());
        let count = self.disconnected.len();
        let is_common = count > 1 && 2 * count > member_count;
        if is_common {
            self.excuse_all();
        }
        !is_common
    }

    /// Returns all suspects to their full sessions.
    pub(super) fn excuse_all(&mut self) {
        self.disconnected.extend(std::mem::take(&mut self.suspects).into_keys());
        self.unconfirmed.clear();
        self.removals.clear();
    }

    pub(super) fn next_removal(&self) -> Option<MonoTime> {
        self.removals.first().map(|(at, _)| *at)
    }

    /// A member that the group must remove now.
    pub(super) fn take_due(&mut self, now: MonoTime) -> Option<String> {
        let (_, id) = self.removals.first().filter(|(at, _)| *at <= now).cloned()?;
        self.forget(&id);
        Some(id)
    }

    /// The successor is the only evidence that a static member needs, because it claims the same instance id.
    pub(super) fn succession(&self, now: MonoTime, id: &str) -> Succession {
        match self.suspects.get(id) {
            Some(suspect) if now.since(suspect.closed_at) >= suspect.grace => Succession::Admitted,
            Some(_) => Succession::Undecided,
            None if self.disconnected.contains(id) => Succession::Undecided,
            None => Succession::Refused,
        }
    }

    /// Takes a witness that allows a suspect's removal from `wait` after its close.
    fn confirm(&mut self, id: &str, wait: Duration) {
        let Some(suspect) = self.suspects.get_mut(id) else { return };
        suspect.wait = Some(suspect.wait.map_or(wait, |known| known.min(wait)));
        self.schedule(id);
    }

    /// A living client may not reconnect before its next heartbeat, so the removal also waits until that is overdue.
    ///
    /// A member that has not shown its interval is taken to have that of its group. Failing that, it has a third of its session,
    /// which is the longest that Kafka advises.
    fn schedule(&mut self, id: &str) {
        let Some(suspect) = self.suspects.get_mut(id) else { return };
        let mut at = suspect.closed_at.plus(suspect.grace.max(suspect.wait.unwrap_or_default()));
        if suspect.standing.is_classic {
            let own = self.contacts.get(id).and_then(|contact| contact.intervals.into_iter().flatten().max());
            let advised = Duration::from_millis((suspect.standing.session_timeout_ms / 3).into());
            let interval = own.or(self.group_interval).unwrap_or(advised);
            at = at.max(suspect.heard_at.plus(interval + OVERDUE_MAX.min(suspect.grace / 3)));
        }

        if let Some(before) = suspect.removal_at.replace(at) {
            self.removals.remove(&(before, id.to_owned()));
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

/// The default of Kafka's clients. A member with a longer session has asked for a longer wait.
const USUAL_SESSION_TIMEOUT_MS: u32 = 45_000;
/// A heartbeat that arrives sooner after a close may have been sent before it.
const TRANSIT: Duration = Duration::from_millis(200);
/// How long a heartbeat is overdue before a removal, unless the grace is short.
const OVERDUE_MAX: Duration = Duration::from_secs(2);
