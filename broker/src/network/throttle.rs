//! Applies the quotas to one connection: a response leaves at once, and the next request is read after the pause (KIP-219).

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use parking_lot::{Mutex, MutexGuard};
use thalweg_model::quota::QuotaKey;
use thalweg_wire::Api;
use thalweg_world::send::Part;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use crate::api::data::replica_fetch;
use crate::api::quotas;
use crate::api::request::{Reply, RequestContext};
use crate::api::services::Services;
use crate::machine::api::quota::QuotaTable;
use crate::transport::frame_reader::{Frame, Input, InputError};
use crate::transport::socket::Socket;

/// A mute begins only between two frames, so a muted connection holds no share of the request memory for a partial one.
#[derive(Default)]
pub(super) struct Throttle {
    muted_until: Option<Instant>,
    /// The quotas that caused the mute.
    table: Weak<QuotaTable>,
    has_fetched: bool,
    /// The client closed the connection during a mute.
    has_left: bool,
    pub busy: Arc<BusyTime>,
}

/// The time that threads spend in a connection's task. Measured only while a request quota applies.
#[derive(Default)]
pub(super) struct BusyTime {
    is_measured: AtomicBool,
    stopwatch: Mutex<Stopwatch>,
}

#[derive(Default)]
struct Stopwatch {
    total: Duration,
    started: Option<Instant>,
}

impl Throttle {
    /// Counts a request that is not a fetch, before it is handled. Returns the end of the mute.
    pub(super) fn charge_request(
        &mut self,
        services: &Services,
        cx: &RequestContext,
        frame_bytes: usize,
    ) -> Option<Instant> {
        let is_produce = cx.header.api == Api::Produce;
        self.charge(services, cx, is_produce.then_some((QuotaKey::ProducerByteRate, frame_bytes as u64)))
    }

    /// Whether a Fetch gets no records, so that a consumer gains nothing by reconnecting. Later ones have waited for their turn,
    /// but records for a client that has left would only add to its user's debt.
    pub(super) fn defers_fetch(&mut self, services: &Services, cx: &RequestContext, body: &Bytes) -> bool {
        let is_first = !std::mem::replace(&mut self.has_fetched, true);
        (self.has_left || (is_first && quotas::fetch_debt(services, cx) > FIRST_FETCH_DEBT_MAX))
            && cx.decode(body).is_ok_and(|request| replica_fetch::follower(&request).is_none())
    }

    /// Counts a consumer's fetch, and writes the pause into its response.
    pub(super) fn charge_fetch(&mut self, services: &Services, cx: &RequestContext, reply: &mut Reply) {
        let (total_bytes, head) = match reply {
            Reply::Frame(frame) => (frame.len() as u64, frame),
            Reply::Parts(parts) => match (parts.iter().map(Part::len).sum::<u64>(), parts.first_mut()) {
                (total_bytes, Some(Part::Bytes(head))) => (total_bytes, head),
                (_, Some(Part::File(_)) | None) => return,
            },
        };
        let muted_until = self.charge(services, cx, Some((QuotaKey::ConsumerByteRate, total_bytes)));
        // Version 0 of Fetch has no field for it.
        if muted_until.is_some() && cx.version() > 0 {
            // The field follows the frame's size, the correlation id and the header's empty list of tags.
            let position = 8 + usize::from(cx.header.api.is_flexible(cx.version()));
            let mut bytes = BytesMut::from(std::mem::take(head));
            bytes[position..][..4].copy_from_slice(&quotas::throttle_time_ms(muted_until).to_be_bytes());
            *head = bytes.freeze();
        }
    }

    pub(super) fn is_muted(&self) -> bool {
        self.muted_until.is_some()
    }

    /// As [`Input::next`], after the mute. Cancellation loses nothing.
    pub(super) async fn next_frame(
        &mut self,
        services: &Services,
        input: &mut Input,
        socket: &Socket,
    ) -> Result<Option<Frame>, InputError> {
        if let Some(end) = self.muted_until {
            // Boxed, so that other connections do not carry its state.
            Box::pin(self.wait(services, input, socket, end)).await?;
            (self.muted_until, self.has_left) = (None, input.has_ended());
        }
        input.next(socket).await
    }

    /// Ends early if the client leaves or the quotas change. The bucket keeps the debt.
    async fn wait(&self, services: &Services, input: &mut Input, socket: &Socket, end: Instant) -> io::Result<()> {
        let arrived = Notify::new();
        while Instant::now() < end && !input.is_exhausted() && self.table.ptr_eq(&current_table(services)) {
            tokio::select! {
                biased;
                () = sleep_until(end.min(Instant::now() + RECHECK_INTERVAL)) => {}
                ended = input.end(socket, &arrived), if !input.has_ended() => ended?,
            }
        }
        Ok(())
    }

    fn charge(&mut self, services: &Services, cx: &RequestContext, bytes: Option<(QuotaKey, u64)>) -> Option<Instant> {
        let busy = self.busy.stop();
        self.table = Arc::downgrade(services.next_image().quotas.as_ref()?);
        let for_time = quotas::charge(services, cx, QuotaKey::RequestPercentage, busy.as_secs_f64());
        if for_time.is_some() {
            self.busy.start();
        }
        let for_bytes = bytes.and_then(|(key, count)| quotas::charge(services, cx, key, count as f64));
        self.muted_until = for_time.max(for_bytes).filter(|pause| !pause.is_zero()).map(|pause| Instant::now() + pause);
        self.muted_until
    }
}

impl BusyTime {
    pub(super) async fn measure<F: Future>(&self, mut task: Pin<&mut F>) -> F::Output {
        poll_fn(|context| {
            if let Some(mut stopwatch) = self.stopwatch() {
                stopwatch.started = Some(Instant::now());
            }
            let polled = task.as_mut().poll(context);
            if let Some(mut stopwatch) = self.stopwatch() {
                *stopwatch = Stopwatch { total: stopwatch.read(), started: None };
            }
            polled
        })
        .await
    }

    fn start(&self) {
        self.is_measured.store(true, Ordering::Relaxed);
        if let Some(mut stopwatch) = self.stopwatch() {
            *stopwatch = Stopwatch { total: Duration::ZERO, started: Some(Instant::now()) };
        }
    }

    fn stop(&self) -> Duration {
        let Some(stopwatch) = self.stopwatch() else { return Duration::ZERO };
        self.is_measured.store(false, Ordering::Relaxed);
        stopwatch.read()
    }

    fn stopwatch(&self) -> Option<MutexGuard<'_, Stopwatch>> {
        self.is_measured.load(Ordering::Relaxed).then(|| self.stopwatch.lock())
    }
}

impl Stopwatch {
    fn read(&self) -> Duration {
        self.total + self.started.map_or(Duration::ZERO, |started| started.elapsed())
    }
}

/// Whether the API's responses count toward `consumer_byte_rate`.
pub(super) fn is_fetch(key: Api) -> bool {
    matches!(key, Api::Fetch | Api::ShareFetch)
}

fn current_table(services: &Services) -> Weak<QuotaTable> {
    services.next_image().quotas.as_ref().map(Arc::downgrade).unwrap_or_default()
}

const FIRST_FETCH_DEBT_MAX: Duration = Duration::from_secs(1);
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);
