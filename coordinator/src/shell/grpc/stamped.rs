//! Makes the stamp of a forwarded request known to its handler, whatever the service (REPLICATION B11).

use std::task::{Context, Poll};

use thalweg_proto::stamp::{Stamp, write_fencing_index};
use tokio::task::futures::TaskLocalFuture;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};

use crate::registry::stamps::Standing;

#[derive(Clone)]
pub(super) struct Stamped<S>(pub S);

impl<S: Service<http::Request<Body>>> Service<http::Request<Body>> for Stamped<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = TaskLocalFuture<Option<Stamp>, S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        STAMP.scope(Stamp::read(request.headers()), self.0.call(request))
    }
}

/// The stamp of the request that this task handles.
pub(super) fn current() -> Option<Stamp> {
    STAMP.try_with(|stamp| *stamp).ok().flatten()
}

/// The request has had no effect.
pub(super) fn refusal(standing: Standing) -> Status {
    let mut status = Status::aborted("the broker that forwarded the request was fenced; connect again and retry");
    write_fencing_index(status.metadata_mut(), standing.fencing_index.unwrap_or(0));
    status
}

tokio::task_local! {
    static STAMP: Option<Stamp>;
}
