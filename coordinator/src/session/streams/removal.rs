//! Removes members of a streams group for an operator's LeaveGroup. Members themselves leave with a heartbeat.

use thalweg_model::MonoTime;
use thalweg_proto::v1::{LeaveRequest, LeaveResponse, LeftMember};

use super::group::Group;
use super::{Held, reply};
use crate::registry::ok;
use crate::registry::state::State;
use crate::session::events::Effect;
use crate::session::group::GroupCall;
use crate::session::journal::Departure;
use crate::session::{Session, Ticket};

impl Session {
    /// Returns the call unless it is a LeaveGroup for a streams group with members.
    pub(in crate::session) fn offer_to_streams(
        &mut self,
        now: MonoTime,
        state: &State,
        ticket: Ticket,
        call: GroupCall,
        out: &mut Vec<Effect>,
    ) -> Option<GroupCall> {
        let GroupCall::Leave(request) = &call else { return Some(call) };
        let id = &request.group_id;
        self.streams.refresh(now, state, id);
        let Some(live) = self.streams.copies.open(id) else { return Some(call) };
        let response = live.group.remove_members(request);
        out.extend(self.streams.copies.hold(id, Held::Leave(ticket, response)).map(reply));
        None
    }
}

impl Group {
    fn remove_members(&mut self, request: &LeaveRequest) -> LeaveResponse {
        let left = request.members.iter().cloned().map(|leaving| {
            let instance = leaving.instance_id.as_deref();
            // A static member may be named by its instance alone.
            let holder = instance.filter(|_| leaving.member_id.is_empty()).and_then(|name| self.instances.get(name));
            let id = holder.unwrap_or(&leaving.member_id).clone();
            let refused = self.member(&id, instance).err();
            if refused.is_none() {
                self.remove(&id, Departure::Left(leaving.reason));
            }
            LeftMember { member_id: leaving.member_id, instance_id: leaving.instance_id, error: refused.or(Some(ok())) }
        });
        LeaveResponse { error: Some(ok()), members: left.collect() }
    }
}
