//! Removes the members of a classic group that leave, time out or lose their connection.

use thalweg_model::MonoTime;
use thalweg_proto::v1::{ClosedConnection, LeaveRequest, LeaveResponse, LeftMember, MemberConnection};

use super::member::{Member, Waiter};
use super::{Cx, Group, Phase, refused_join, refused_sync};
use crate::registry::ok;
use crate::session::Ticket;
use crate::session::disconnects::{Signal, Standing};
use crate::session::events::Reply;
use crate::session::journal::{Departure, Note};

impl Group {
    pub(super) fn leave(&mut self, cx: &mut Cx<'_>, ticket: Ticket, request: &LeaveRequest) {
        let mut left = Vec::with_capacity(request.members.len());
        let mut leaving = Vec::new();
        for member in &request.members {
            let instance = member.instance_id.as_deref();
            // A static member may be named by its instance alone.
            let id = match instance.filter(|_| member.member_id.is_empty()) {
                Some(instance) => self.instances.get(instance).cloned().unwrap_or_default(),
                None => member.member_id.clone(),
            };
            let outcome = if instance.is_none() && self.pending.remove(&id) {
                ok()
            } else {
                match self.check(&id, instance, None) {
                    Ok(()) => {
                        leaving.push((id, member.reason.clone()));
                        ok()
                    }
                    Err(refused) => refused,
                }
            };
            left.push(LeftMember {
                member_id: member.member_id.clone(),
                instance_id: member.instance_id.clone(),
                error: Some(outcome),
            });
        }

        cx.reply(ticket, Reply::Leave(LeaveResponse { error: Some(ok()), members: left }));
        let has_no_leavers = leaving.is_empty();
        for (id, reason) in leaving {
            self.take_out(cx, &id, Departure::Left(reason));
        }
        if has_no_leavers {
            // At most pending ids were removed, and the barrier waits for those too.
            self.try_close(cx);
        } else {
            self.after_removal(cx);
        }
    }

    /// Removes one member whose grace or session has ended. Returns whether there was one.
    pub(super) fn remove_overdue(&mut self, cx: &mut Cx<'_>) -> bool {
        if let Some(id) = self.disconnects.take_due(cx.now) {
            self.take_out(cx, &id, Departure::Disconnected);
            self.drop_abandoned_joins(cx);
        } else if let Some((_, id)) = self.members.next_expiry().filter(|(due, _)| *due <= cx.now).cloned() {
            self.take_out(cx, &id, Departure::SessionExpired);
        } else {
            return false;
        }
        self.after_removal(cx);
        true
    }

    /// A successor that died in its JoinGroup would hold the barrier for a whole session. It has no partitions, so its
    /// removal is harmless even if it is alive.
    fn drop_abandoned_joins(&mut self, cx: &mut Cx<'_>) {
        let is_abandoned = |member: &Member| member.is_new && member.joining.is_none() && member.instance_id.is_none();
        let abandoned = self.members.iter().filter(|(_, member)| is_abandoned(member));
        for id in abandoned.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.take_out(cx, &id, Departure::Disconnected);
        }
    }

    /// A heartbeat or SyncGroup shows that its member is alive, even if it is refused.
    pub(super) fn note_connection(
        &mut self,
        now: MonoTime,
        id: &str,
        signal: Signal,
        connection: Option<MemberConnection>,
    ) {
        if self.members.get(id).is_some_and(|member| member.joining.is_none()) {
            self.disconnects.heard(now, id, signal, connection);
        }
    }

    pub(crate) fn connection_closed(&mut self, now: MonoTime, report: &ClosedConnection) {
        // A request that waits has its own connection, and is withdrawn if that closes.
        let member = self.members.get(&report.member_id).filter(|member| member.tickets().next().is_none());
        let Some(member) = member else { return };
        let standing = Standing {
            is_static: member.instance_id.is_some(),
            is_classic: true,
            session_timeout_ms: member.session_timeout_ms.unsigned_abs(),
            member_count: self.members.len(),
            has_waiting_peer: self.members.joining_count() > 0,
        };
        self.disconnects.closed(now, report, standing);
    }

    pub(super) fn take_out(&mut self, cx: &mut Cx<'_>, id: &str, why: Departure) {
        let Some(member) = self.members.remove(id) else { return };
        self.disconnects.forget(id);
        self.notes.push(Note::Left(member.who(id), why));
        self.notes.extend(self.members.is_empty().then_some(Note::Emptied));

        if let Some(instance) = &member.instance_id {
            self.instances.remove(instance);
        }
        if let Some(Waiter(ticket)) = member.joining {
            let refused = self.unknown(id);
            cx.reply(ticket, refused_join("", refused));
        }
        if let Some(ticket) = member.syncing {
            let refused = self.unknown(id);
            cx.reply(ticket, refused_sync(refused));
        }

        if self.leader.as_deref() == Some(id) {
            self.leader = self.members.keys().next().cloned();
        }
    }

    pub(super) fn after_removal(&mut self, cx: &mut Cx<'_>) {
        match self.phase {
            Phase::Empty => {}
            Phase::Preparing { .. } => self.try_close(cx),
            Phase::Completing { .. } | Phase::Stable { .. } => self.prepare(cx),
        }
    }
}
