//! Carries a client connection's stamp to the coordinators, which refuse it after this broker's next fencing
//! (REPLICATION B11).
//!
//! The stamp belongs to the connection's task, so a handler cannot forget it. Code that moves a client's change to another task
//! passes it on with [`current`] and [`scope`].

use std::task::{Context, Poll};

use thalweg_proto::stamp::{Stamp, read_fencing_index};
use tokio::sync::watch;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;

/// This broker's fencing index, as the coordinators last reported it. Never falls.
#[derive(Debug, Default)]
pub(crate) struct FencingIndex(watch::Sender<u64>);

impl FencingIndex {
    pub(crate) fn latest(&self) -> u64 {
        *self.0.borrow()
    }

    pub(crate) fn is_past(&self, stamp: Stamp) -> bool {
        self.latest() > stamp.fencing_index
    }

    pub(crate) async fn until_past(&self, stamp: Stamp) {
        // The sender lives as long as `self`.
        let _ = self.0.subscribe().wait_for(|index| *index > stamp.fencing_index).await;
    }

    /// Takes the index from a coordinator's response or refusal, if it has one.
    pub(super) fn learn(&self, metadata: &MetadataMap) {
        if let Some(reported) = read_fencing_index(metadata) {
            self.0.send_if_modified(|index| std::mem::replace(index, reported.max(*index)) < reported);
        }
    }
}

/// A channel that adds the calling task's stamp to each request.
#[derive(Clone)]
pub(crate) struct StampedChannel(pub(super) Channel);

impl Service<http::Request<Body>> for StampedChannel {
    type Response = http::Response<Body>;
    type Error = tonic::transport::Error;
    type Future = tonic::transport::channel::ResponseFuture;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        if let Some(stamp) = current() {
            stamp.write(request.headers_mut());
        }
        self.0.call(request)
    }
}

/// `None` in a task that serves no client.
pub(crate) fn current() -> Option<Stamp> {
    STAMP.try_with(|stamp| *stamp).ok().flatten()
}

/// Gives `stamp` to the calls that `future` makes.
pub(crate) fn scope<F: Future>(stamp: Option<Stamp>, future: F) -> impl Future<Output = F::Output> {
    STAMP.scope(stamp, future)
}

tokio::task_local! {
    static STAMP: Option<Stamp>;
}
