//! Records a group member's request with its connection, so that the connection's close can be judged.

use std::sync::Arc;

use thalweg_model::MonoTime;
use thalweg_proto::v1::MemberConnection;

use crate::api::caller::Caller;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::machine::network::heartbeats::Beat;

pub(super) struct MemberRequest<'a> {
    services: &'a Services,
    caller: Arc<Caller>,
    began: MonoTime,
}

impl<'a> MemberRequest<'a> {
    pub(super) fn begin(services: &'a Services, cx: &RequestContext) -> MemberRequest<'a> {
        MemberRequest { services, caller: cx.caller(), began: services.clock.mono() }
    }

    pub(super) fn connection(&self) -> Option<MemberConnection> {
        self.caller.heartbeats.lock().connection(self.began)
    }

    pub(super) fn answered(self, group_id: String, member_id: String, beat: Beat) {
        self.caller.heartbeats.lock().answered(self.services.clock.mono(), self.began, group_id, member_id, beat);
    }

    pub(super) fn committed(self, has_error: bool) {
        self.caller.heartbeats.lock().committed(self.services.clock.mono(), self.began, has_error);
    }
}
