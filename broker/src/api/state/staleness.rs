//! Keeps a broker whose metadata is far out of date from serving under old ACLs, or naming old leaders.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_inspect::Question;
use thalweg_inspect::health::MetadataLag;
use thalweg_wire::Api;
use thalweg_wire::messages::MetadataRequest;

use crate::api::request::{RequestContext, question_of};
use crate::cluster::context::ClusterContext;
use crate::machine::api::stale_answers::StaleAnswers;
use crate::machine::node::feed_lag::{FeedLag, FeedState};

pub(crate) struct SharedFeedLag {
    machine: Mutex<FeedLag>,
    /// A copy of the machine's state that requests read without the lock.
    has_stopped: AtomicBool,
}

impl SharedFeedLag {
    pub(crate) fn new(limit: Duration) -> SharedFeedLag {
        SharedFeedLag { machine: Mutex::new(FeedLag::new(limit)), has_stopped: AtomicBool::new(false) }
    }

    pub(crate) fn update<T>(&self, update: impl FnOnce(&mut FeedLag) -> T) -> T {
        let mut machine = self.machine.lock();
        let result = update(&mut machine);
        self.has_stopped.store(machine.state() == FeedState::Stopped, Ordering::Relaxed);
        result
    }

    pub(crate) fn has_stopped(&self) -> bool {
        self.has_stopped.load(Ordering::Relaxed)
    }

    pub(crate) fn report(&self) -> MetadataLag {
        let (lag, state) = self.update(|machine| (machine.lag(), machine.state()));
        let mut report = MetadataLag::default();
        report.lag_ms = u64::try_from(lag.as_millis()).unwrap_or(u64::MAX);
        report.is_behind = state != FeedState::Current;
        report.has_stopped = state == FeedState::Stopped;
        report
    }
}

/// Whether a broker that has stopped serving closes the connection. Clients then retry on another broker, while
/// an authorization error would stop them.
///
/// A client keeps asking a broker that answers Metadata, so only the command line gets that, in order to ask for the lag. Produce and
/// Fetch are refused for lack of a lease.
pub(crate) fn refuses(cx: &RequestContext, body: &Bytes) -> bool {
    let names_no_topic = |request: MetadataRequest| request.topics.is_none_or(|topics| topics.is_empty());
    !match cx.header.api {
        Api::ApiVersions | Api::SaslHandshake | Api::SaslAuthenticate => true,
        Api::Metadata => {
            cx.header.client_id.as_deref() == Some(OWN_CLIENT_ID) && cx.decode(body).is_ok_and(names_no_topic)
        }
        Api::Inspect => matches!(question_of(body), Some(Question::MetadataLag | Question::Obstacles)),
        _ => false,
    }
}

/// Whether the client of a Metadata request has to ask another broker. Our own client does so by itself.
pub(crate) fn sends_away(cluster: &ClusterContext, cx: &RequestContext, answers: &mut StaleAnswers) -> bool {
    let is_stale = !cluster.may_lead()
        && !cluster.are_all_cut_off()
        && cluster.image().brokers.keys().any(|id| *id != cluster.node_id());
    cx.client_id() != OWN_CLIENT_ID && answers.closes(cluster.clock.mono(), is_stale)
}

/// The default of the command line and the Rust client.
const OWN_CLIENT_ID: &str = "thalweg";
