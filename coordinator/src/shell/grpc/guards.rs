//! The checks that every call passes before a service sees it.

use std::future::{Ready, ready};
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::Either;
use thalweg_model::TopicId;
use thalweg_proto::headers;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};

use super::audit::Refusals;
use super::{access, private};
use crate::shell::raft::callers::Caller;
use crate::shell::raft::identity::Identity;
use crate::shell::raft::state_machine::Shared;

#[derive(Clone)]
pub(super) struct Guarded<S> {
    pub inner: S,
    pub guards: Arc<Guards>,
}

pub(super) struct Guards {
    pub me: Arc<Identity>,
    pub shared: Arc<Shared>,
    /// `None` if the port is not private.
    pub private_refusals: Option<Refusals>,
}

impl<S: Service<http::Request<Body>, Response = http::Response<Body>>> Service<http::Request<Body>> for Guarded<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = Either<S::Future, Ready<Result<S::Response, S::Error>>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        match self.guards.check(&request) {
            Ok(()) => Either::Left(self.inner.call(request)),
            Err(status) => Either::Right(ready(Ok(status.into_http()))),
        }
    }
}

impl Guards {
    fn check(&self, request: &http::Request<Body>) -> Result<(), Status> {
        access::check(request, &self.shared)?;
        // Before the private port's refusal, because this check must see the calls of a cluster that has lost this node.
        self.check_cluster(request)?;
        let refusal = self.private_refusals.as_ref().and_then(|refusals| private::refusal(request, &self.me, refusals));
        refusal.map_or(Ok(()), Err)
    }

    /// Refuses every call of a broker that belongs to another cluster.
    fn check_cluster(&self, request: &http::Request<Body>) -> Result<(), Status> {
        let user_agent = request.headers().get(http::header::USER_AGENT).and_then(|value| value.to_str().ok());
        // Enroll needs no certificate, so its caller must not hold back a founding.
        let named = user_agent.and_then(headers::cluster_of).filter(|_| !request.uri().path().ends_with("/Enroll"));
        let Some(theirs) = named else { return Ok(()) };
        let id = TopicId::from_base64(theirs);
        match self.me.cluster_id() {
            Some(ours) if Some(ours) != id => {
                return Err(Status::failed_precondition(headers::other_cluster(theirs, &ours.to_base64())));
            }
            Some(_) => {}
            None => id.into_iter().for_each(|id| self.me.callers.note(Caller::Cluster(id))),
        }
        Ok(())
    }
}
