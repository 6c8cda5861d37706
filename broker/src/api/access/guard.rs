//! Runs the authorization and the audit around a handler.

use std::ops::ControlFlow::{self, Break, Continue};

use thalweg_model::ErrorCode;
use thalweg_wire::Request;
use thalweg_wire::messages::{
    ApiVersionsRequest, DescribeTopicPartitionsRequest, MetadataRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
};

use super::Access;
use super::audit::{Audited, Author};
use crate::api::request::RequestContext;
use crate::api::services::Services;

/// A request type cannot have a handler without this trait.
pub(crate) trait Guarded: Request {
    /// Removes the parts of the request that are denied.
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response>;

    /// Adds the results of the denied parts to the handler's response, and removes what the caller may not see.
    fn complete(_access: &Access<'_>, _response: &mut Self::Response, _denied: Self::Response) {}
}

/// `Break` holds the whole response, and the handler does not run. `Continue` holds the results of the denied parts.
pub(crate) type Admission<R> = ControlFlow<R, R>;

/// An admitted request while its handler runs.
pub(crate) struct Admitted<R: Request> {
    /// `None` where nothing is authorized.
    denied: Option<R::Response>,
    is_audited: bool,
}

/// `Break` holds the response to a denied request.
pub(crate) fn begin<R: Guarded + Audited>(
    services: &Services,
    cx: &RequestContext,
    request: &mut R,
) -> ControlFlow<R::Response, Option<Box<Admitted<R>>>> {
    let denied = match Access::of(services, cx) {
        Some(access) => Some(request.admit(&access)?),
        None => None,
    };
    // Logged first, because a client that disconnects cancels the handler but not the change.
    let changes = request.changes(services);
    let is_audited = !changes.lines.is_empty();
    if is_audited {
        Author::of(cx).log(&changes);
    }
    Continue((is_audited || denied.is_some()).then(|| Box::new(Admitted { denied, is_audited })))
}

pub(crate) fn finish<R: Guarded + Audited>(
    services: &Services,
    cx: &RequestContext,
    admitted: Option<Box<Admitted<R>>>,
    response: &mut R::Response,
) {
    let Some(admitted) = admitted else { return };
    if admitted.is_audited {
        let author = Author::of(cx);
        author.log(&R::effects(response));
        author.log_result(&R::error_codes(response));
    }
    if let Some((denied, access)) = admitted.denied.zip(Access::of(services, cx)) {
        R::complete(&access, response, denied);
    }
}

/// Admits or refuses a request as a whole. `refuse` gets the error code.
pub(super) fn whole<R: Default>(denial: Option<ErrorCode>, refuse: impl FnOnce(i16) -> R) -> Admission<R> {
    denial.map_or_else(|| Continue(R::default()), |code| Break(refuse(code.code())))
}

/// Removes each item for which `refuse` gives a result, and builds a response of those results.
pub(super) fn each<T, D, R>(
    items: &mut Vec<T>,
    mut refuse: impl FnMut(&T) -> Option<D>,
    respond: impl FnOnce(Vec<D>) -> R,
) -> Admission<R> {
    let mut denied = Vec::new();
    items.retain(|item| {
        let Some(result) = refuse(item) else { return true };
        denied.push(result);
        false
    });
    if items.is_empty() && !denied.is_empty() { Break(respond(denied)) } else { Continue(respond(denied)) }
}

/// Guards requests that need one permission and have one error code. The closure gives the resource's name.
macro_rules! guard_whole {
    ($($request:ident => $response:ident $(+ $message:ident)?: $resource_type:expr, |$this:pat_param| $name:expr;)+) => {$(
        impl Guarded for thalweg_wire::messages::$request {
            fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
                let $this = self;
                whole(access.denial($resource_type, $name), |error_code| thalweg_wire::messages::$response {
                    error_code,
                    $($message: access.message($resource_type),)?
                    ..Default::default()
                })
            }
        }
    )+};
}
pub(super) use guard_whole;

macro_rules! admit_all {
    ($($request:ident),+) => {$(
        impl Guarded for $request {
            fn admit(&mut self, _: &Access<'_>) -> Admission<Self::Response> {
                Continue(Default::default())
            }
        }
    )+};
}

// These need no permission.
admit_all!(ApiVersionsRequest, SaslHandshakeRequest, SaslAuthenticateRequest);
// Their handlers authorize each topic, because an emptied list would ask for all topics.
admit_all!(MetadataRequest, DescribeTopicPartitionsRequest);
