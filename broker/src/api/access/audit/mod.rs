//! The audit log of denials and administrative changes. It holds no secret.

pub(crate) mod offsets;
mod requests;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

use thalweg_inspect::obstacles::RefusalCause;
use thalweg_model::ErrorCode;
use thalweg_model::acl::ResourceType;
use thalweg_model::audit::{Change, Changes, joined, shortened};
use thalweg_wire::{Api, Request};
use tracing::{field, info};

use super::Access;
use crate::api::caller::Caller;
use crate::api::request::{ConnectionInfo, RequestContext};
use crate::api::services::Services;

/// A request type cannot have a handler without this trait.
pub(crate) trait Audited: Request {
    /// The administrative changes that the request asks for.
    fn changes(&self, _services: &Services) -> Changes {
        Changes::default()
    }

    /// The effects of those changes, which only the response shows.
    fn effects(_response: &Self::Response) -> Changes {
        Changes::default()
    }

    fn error_codes(_response: &Self::Response) -> Vec<i16> {
        Vec::new()
    }
}

/// Who sent a request.
pub(crate) struct Author {
    caller: Arc<Caller>,
    connection: Arc<ConnectionInfo>,
    api: Api,
}

macro_rules! audit {
    ($author:ident, $event:literal, $($fields:tt)+) => {
        info!(
            target: "audit",
            event = $event,
            principal = &*$author.caller.principal,
            peer = %$author.connection.peer,
            listener = %$author.connection.listener.name,
            api = %$author.api,
            $($fields)+
        )
    };
}

impl Author {
    /// Call it in the connection's task.
    pub(crate) fn of(cx: &RequestContext) -> Author {
        Author { caller: cx.caller(), connection: Arc::clone(&cx.connection), api: cx.header.api }
    }

    pub(crate) fn log(&self, changes: &Changes) {
        for Change { what, before, after } in &changes.lines {
            audit!(self, "admin", change = what.as_str(), before = before.as_deref(), after = after.as_deref());
        }
        if changes.skipped_count > 0 {
            audit!(self, "admin", skipped_count = changes.skipped_count);
        }
    }

    pub(super) fn log_result(&self, error_codes: &[i16]) {
        let mut errors: BTreeMap<&str, usize> = BTreeMap::new();
        for code in error_codes.iter().filter_map(|code| ErrorCode::from_code(*code)).filter(|code| code.is_error()) {
            *errors.entry(code.name()).or_default() += 1;
        }
        // A JSON object, such as {"TOPIC_ALREADY_EXISTS": 1}.
        let counts = joined(errors.iter().map(|(name, count)| format!("\"{name}\": {count}")), ", ");
        audit!(self, "admin_result", errors = %format!("{{{counts}}}"));
    }
}

pub(super) fn denied(access: &Access<'_>, resource_type: ResourceType, name: &str, reason: impl Display) {
    let services = access.services;
    services.metrics.authorization_denials.inc();

    // Tools, `doctor` among them, send these for every topic that they see, and tolerate a denial.
    let api = access.cx.header.api;
    if !matches!(api, Api::DescribeConfigs | Api::DescribeProducers) {
        let topic = if resource_type == ResourceType::Topic { name } else { "" };
        let denial = format!("{api} is denied on a {resource_type}");
        services.note_refusal(RefusalCause::Denied, topic, &access.cx.client_name(), &denial);
    }

    let Some(skipped_count) = services.denial_limit.admit(services.clock.mono()) else { return };
    let (operation, client_id) =
        (access.operation(resource_type).map(field::display), shortened(access.cx.client_id()));
    let (resource, reason) = (shortened(name), reason.to_string());
    let author = Author { caller: Arc::clone(&access.caller), ..Author::of(access.cx) };
    audit!(author, "denied", operation, %resource_type, resource, reason, skipped_count, client_id);
}
