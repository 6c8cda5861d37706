//! Removes the members of a classic group that leave or time out.

use thalweg_proto::v1::{LeaveRequest, LeaveResponse, LeftMember};

use super::member::Waiter;
use super::{Cx, Group, Phase, refused_join, refused_sync};
use crate::registry::ok;
use crate::session::Ticket;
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

    pub(super) fn expire(&mut self, cx: &mut Cx<'_>, id: &str) {
        self.take_out(cx, id, Departure::SessionExpired);
        self.after_removal(cx);
    }

    pub(super) fn take_out(&mut self, cx: &mut Cx<'_>, id: &str, why: Departure) {
        let Some(member) = self.members.remove(id) else { return };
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
