//! The in-flight requests of one connection.

use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;
use thalweg_wire::Api;
use tokio::time::Instant;

use crate::api::data::produce::PendingProduce;
use crate::api::request::{CloseReason, Reply};
use crate::api::services::Services;
use crate::machine::replication::timed_size::TimedSize;
use crate::transport::request_budget::BudgetShare;

/// The pipelined requests in the order of arrival, which is also the order of the responses.
///
/// All have the same API, so that one kind never overtakes another: a commit refers to earlier records, and a heartbeat
/// confirms that earlier work is done.
#[derive(Default)]
pub(crate) struct Pending {
    requests: VecDeque<Request>,
    produce_bytes: usize,
    /// The limit of `produce_bytes`. Without it, a producer that outruns the followers gets its requests stored, times out on them, and
    /// sends them again.
    window: TimedSize<WINDOW_BYTES_MIN>,
}

struct Request {
    work: Work,
    started: Instant,
    /// The bytes of the produce requests that were in flight when this one began, including its own.
    queued_bytes: usize,
}

enum Work {
    /// The batches are ordered, and the request waits for their outcomes.
    Produce(PendingProduce),
    /// The call is queued for the coordinators, and that queue keeps the order.
    Call(Call),
}

/// An offset commit or a heartbeat.
struct Call {
    key: Api,
    answer: Answer,
    reply: Option<Result<Reply, CloseReason>>,
    /// The frame's memory counts against the request budget until the request is answered.
    _share: BudgetShare,
}

pub(crate) type Answer = Pin<Box<dyn Future<Output = Result<Reply, CloseReason>> + Send>>;

impl Pending {
    pub(crate) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    /// Whether another request may start before the oldest is answered.
    pub(crate) fn has_room(&self) -> bool {
        self.requests.len() < REQUESTS_MAX && self.produce_bytes < self.window.bytes()
    }

    /// Whether a request with this API can be pipelined behind the pending ones.
    pub(crate) fn admits(&self, key: Option<Api>) -> bool {
        match self.requests.front().map(|request| &request.work) {
            None => {
                matches!(key, Some(Api::Produce | Api::OffsetCommit | Api::Heartbeat | Api::ConsumerGroupHeartbeat))
            }
            Some(Work::Produce(_)) => key == Some(Api::Produce),
            // While it resolves a topic pattern, the next heartbeat could overtake it.
            Some(Work::Call(call)) if call.key == Api::ConsumerGroupHeartbeat => false,
            Some(Work::Call(call)) => key == Some(call.key),
        }
    }

    /// Whether the pending requests are heartbeats.
    pub(crate) fn are_heartbeats(&self) -> bool {
        let is_heartbeat = |key| matches!(key, Api::Heartbeat | Api::ConsumerGroupHeartbeat);
        matches!(self.requests.front(), Some(Request { work: Work::Call(call), .. }) if is_heartbeat(call.key))
    }

    pub(crate) fn push_produce(&mut self, produce: PendingProduce, started: Instant) {
        self.produce_bytes += produce.body_bytes;
        self.requests.push_back(Request { work: Work::Produce(produce), started, queued_bytes: self.produce_bytes });
    }

    pub(super) fn last_produce(&self) -> Option<&PendingProduce> {
        match &self.requests.back()?.work {
            Work::Produce(produce) => Some(produce),
            Work::Call(_) => None,
        }
    }

    /// Polls `answer` once, which fixes the order of the commit or heartbeat among the calls to the coordinators.
    pub(crate) fn begin_call(&mut self, key: Api, answer: Answer, started: Instant, share: BudgetShare) {
        let mut call = Call { key, answer, reply: None, _share: share };
        call.try_finish();
        self.requests.push_back(Request { work: Work::Call(call), started, queued_bytes: 0 });
    }

    pub(super) fn is_front_done(&mut self) -> bool {
        self.requests.front_mut().is_some_and(|front| front.work.is_done())
    }

    /// Resolves when the first request is done; never if there is none.
    pub(crate) async fn front_done(&mut self) {
        poll_fn(|context| match self.requests.front_mut() {
            Some(front) => front.work.poll_done(context),
            None => Poll::Pending,
        })
        .await;
    }

    /// Waits for the pending commits and heartbeats, and discards their responses.
    pub(super) async fn finish_calls(&mut self) {
        while let Some(Request { work: Work::Call(_), .. }) = self.requests.front() {
            self.front_done().await;
            self.requests.pop_front();
        }
    }

    /// The first request's own time limit, if it has one.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        match &self.requests.front()?.work {
            Work::Produce(produce) => Some(produce.deadline()),
            Work::Call(_) => None,
        }
    }

    /// Times out the oldest request.
    pub(crate) fn expire(&mut self) {
        if let Some(Request { work: Work::Produce(produce), .. }) = self.requests.front_mut() {
            produce.expire();
        }
    }

    /// Removes the finished requests at the front, and returns their response frames in order.
    ///
    /// # Errors
    /// The connection must end; see [`CloseReason`].
    pub(crate) fn take_answers(&mut self, services: &Services) -> Result<Bytes, CloseReason> {
        let mut out = BytesMut::new();
        while self.is_front_done() {
            let Some(Request { work, started, queued_bytes }) = self.requests.pop_front() else { break };
            match work {
                Work::Produce(produce) => {
                    let took = started.elapsed();
                    self.produce_bytes -= produce.body_bytes;
                    self.window.observe(queued_bytes, took, WINDOW_TIME);
                    produce.write_answer(services, &mut out)?;
                    crate::metrics::observe(&services.metrics.produce_seconds, took);
                    services.produce_latency.add(took);
                }
                Work::Call(call) => call.finish(&mut out)?,
            }
        }
        Ok(out.freeze())
    }
}

impl Work {
    fn is_done(&mut self) -> bool {
        match self {
            Work::Produce(produce) => produce.is_done(),
            Work::Call(call) => call.try_finish(),
        }
    }

    fn poll_done(&mut self, context: &mut Context<'_>) -> Poll<()> {
        match self {
            Work::Produce(produce) => produce.poll_done(context),
            Work::Call(call) => call.poll_done(context),
        }
    }
}

impl Call {
    /// Polls the handler once. Returns whether it has finished.
    fn try_finish(&mut self) -> bool {
        if self.reply.is_none() {
            self.reply = self.answer.as_mut().now_or_never();
        }
        self.reply.is_some()
    }

    fn poll_done(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if self.reply.is_none() {
            let Poll::Ready(reply) = self.answer.as_mut().poll(context) else { return Poll::Pending };
            self.reply = Some(reply);
        }
        Poll::Ready(())
    }

    fn finish(self, out: &mut BytesMut) -> Result<(), CloseReason> {
        if let Some(Reply::Frame(frame)) = self.reply.transpose()? {
            out.extend_from_slice(&frame);
        }
        Ok(())
    }
}

/// The most requests in flight on a connection. Clients usually keep 5 produce requests in flight.
const REQUESTS_MAX: usize = 64;
const WINDOW_BYTES_MIN: usize = 512 << 10;
/// Well below `replica.lag.time.max.ms` and the timeouts of clients.
const WINDOW_TIME: Duration = Duration::from_secs(2);
