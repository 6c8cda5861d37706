//! Refuses every call of a broker that belongs to another cluster, before any service sees it.

use std::future::{Ready, ready};
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::Either;
use thalweg_model::TopicId;
use thalweg_proto::headers;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};

use crate::shell::raft::callers::Caller;
use crate::shell::raft::identity::Identity;

#[derive(Clone)]
pub struct SameCluster<S> {
    pub inner: S,
    pub me: Arc<Identity>,
}

impl<S: Service<http::Request<Body>, Response = http::Response<Body>>> Service<http::Request<Body>> for SameCluster<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = Either<S::Future, Ready<Result<S::Response, S::Error>>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let user_agent = request.headers().get(http::header::USER_AGENT).and_then(|value| value.to_str().ok());
        // Enroll needs no certificate, so its caller must not hold back a founding.
        let named = user_agent.and_then(headers::cluster_of).filter(|_| !request.uri().path().ends_with("/Enroll"));
        if let Some(theirs) = named {
            let id = TopicId::from_base64(theirs);
            match self.me.cluster_id() {
                Some(ours) if Some(ours) != id => {
                    let status = Status::failed_precondition(headers::other_cluster(theirs, &ours.to_base64()));
                    return Either::Right(ready(Ok(status.into_http())));
                }
                Some(_) => {}
                None => id.into_iter().for_each(|id| self.me.callers.note(Caller::Cluster(id))),
            }
        }
        Either::Left(self.inner.call(request))
    }
}
