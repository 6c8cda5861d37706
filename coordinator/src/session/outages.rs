//! Keeps group members while a silent broker may be holding back their heartbeats.
//!
//! Clients are sent to a dead machine until its lease ends. So the members' timers are held from the broker's first missed
//! heartbeat, and restart when it is fenced. Any broker can forward for any member, so this applies to all groups.

use std::collections::BTreeMap;

use thalweg_model::{MonoTime, NodeId};

use super::Session;
use crate::registry::state::State;

#[derive(Default)]
pub(super) struct Outages {
    /// The last outage of each broker that the timers were extended for.
    extended: BTreeMap<NodeId, Outage>,
    /// Until then, clients may be closing connections because a broker has stopped or failed.
    unsettled_until: MonoTime,
}

#[derive(Clone, Copy)]
pub(super) struct Outage {
    /// The broker's last heartbeat.
    began: MonoTime,
    stage: Stage,
}

#[derive(Clone, Copy)]
enum Stage {
    Silent { lease_end: MonoTime },
    Fenced { at: MonoTime },
}

/// How outages have moved one deadline. It no longer applies once the deadline is set to another time than `to`.
#[derive(Clone, Copy, Default)]
pub(super) struct Extension {
    from: MonoTime,
    to: MonoTime,
}

impl Session {
    /// Must run before the timers of brokers and groups. It then needs no timer of its own.
    pub(super) fn extend_for_outages(&mut self, now: MonoTime, state: &State) {
        let overdue_ms = u64::from(self.settings.broker_heartbeat_interval_ms) * 3 / 2;
        for (id, lease) in self.brokers.leases().filter(|(_, lease)| lease.start.plus_ms(overdue_ms) <= now) {
            let settled_at = lease.end.plus_ms(RECONNECTING_MS);
            if settled_at > self.outages.unsettled_until {
                self.outages.unsettled_until = settled_at;
                self.groups.excuse_suspects();
                self.consumers.excuse_suspects();
            }

            let is_fenced = state.broker(id).is_none_or(|broker| broker.fenced);
            let has_successor = || state.brokers().any(|(other, broker)| other != id && !broker.fenced);
            let known = self.outages.extended.get(&id).filter(|known| known.began == lease.start);
            let stage = match known.map(|known| known.stage) {
                // Either its clients have moved at once, or they have nowhere to go.
                None if is_fenced || !has_successor() => continue,
                None | Some(Stage::Silent { .. }) if is_fenced || lease.end <= now => Stage::Fenced { at: now },
                None => Stage::Silent { lease_end: lease.end },
                Some(Stage::Silent { .. } | Stage::Fenced { .. }) => continue,
            };

            let outage = Outage { began: lease.start, stage };
            self.outages.extended.insert(id, outage);
            self.groups.extend_timers(outage);
            self.consumers.extend_timers(outage);
            self.streams.extend_timers(outage);
            self.shares.extend_timers(state, outage);
        }
    }
}

impl Outages {
    /// Whether a closed connection says nothing about its member (REPLICATION Q10).
    pub(super) fn excuses_closes(&self, now: MonoTime) -> bool {
        now < self.unsettled_until
    }
}

impl Outage {
    /// Postpones a deadline that a member must meet.
    ///
    /// A deadline that was first due before this outage stays. Else a broker that fails again and again would keep dead
    /// members for ever.
    pub(super) fn extend(self, deadline: &mut MonoTime, extension: &mut Extension, session_timeout_ms: u32) {
        let from = if *deadline == extension.to { extension.from } else { *deadline };
        let to = self.earliest_deadline(session_timeout_ms);
        if from > self.began && to > *deadline {
            (*deadline, *extension) = (to, Extension { from, to });
        }
    }

    fn earliest_deadline(self, session_timeout_ms: u32) -> MonoTime {
        match self.stage {
            Stage::Silent { lease_end } => lease_end.plus_ms(FORWARDING_MS),
            Stage::Fenced { at } => at.plus_ms(session_timeout_ms.into()),
        }
    }
}

/// For a broker that returns at the end of its lease, and still has the members' heartbeats to forward.
const FORWARDING_MS: u64 = 1_000;
/// The longest back-off of librdkafka.
const RECONNECTING_MS: u64 = 10_000;
