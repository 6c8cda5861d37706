//! The deadlines of a classic group: its members' sessions and graces, its pending ids, and its phase.

use thalweg_model::MonoTime;

use super::{Cx, Group, Phase};
use crate::session::outages::Outage;

impl Group {
    /// The next time at which [`Group::tick`] has something to do.
    pub(crate) fn next_deadline(&self) -> Option<MonoTime> {
        if self.in_flight.is_some() {
            return None;
        }

        let phase = match self.phase {
            Phase::Empty => None,
            Phase::Preparing { deadline, .. } => Some(deadline),
            Phase::Completing { sync_deadline } => Some(sync_deadline),
            Phase::Stable { sync_deadline } => (!self.members.have_all_synced()).then_some(sync_deadline),
        };
        let member = self.members.next_expiry().map(|(deadline, _)| *deadline);
        [member, self.disconnects.next_removal(), self.pending.next_deadline(), phase].into_iter().flatten().min()
    }

    pub(crate) fn extend_timers(&mut self, outage: Outage) {
        let mut timeout_ms_max = 0;
        self.members.edit_all(|_, member| {
            let timeout_ms = u32::try_from(member.session_timeout_ms).unwrap_or(0);
            outage.extend(&mut member.deadline, &mut member.extension, timeout_ms);
            timeout_ms_max = timeout_ms.max(timeout_ms_max);
        });

        match &mut self.phase {
            Phase::Preparing { deadline, initial: None }
            | Phase::Completing { sync_deadline: deadline }
            | Phase::Stable { sync_deadline: deadline } => {
                outage.extend(deadline, &mut self.phase_extension, timeout_ms_max);
            }
            Phase::Empty | Phase::Preparing { initial: Some(_), .. } => {}
        }
    }

    /// Expires members and pending ids, and handles the deadlines of the barrier and of SyncGroup.
    pub(crate) fn tick(&mut self, cx: &mut Cx<'_>) {
        if self.in_flight.is_some() {
            return;
        }

        let now = cx.now;
        if self.pending.expire(now) {
            self.try_close(cx);
        }
        while self.in_flight.is_none() && self.remove_overdue(cx) {}

        if self.in_flight.is_some() {
            return;
        }
        match &self.phase {
            Phase::Preparing { deadline, .. } if *deadline <= now => self.barrier_due(cx),
            Phase::Completing { sync_deadline } | Phase::Stable { sync_deadline } if *sync_deadline <= now => {
                self.drop_unsynced(cx);
            }
            Phase::Empty | Phase::Preparing { .. } | Phase::Completing { .. } | Phase::Stable { .. } => {}
        }
    }
}
