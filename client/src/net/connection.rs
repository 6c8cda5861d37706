//! One TCP connection: requests leave in order, answers come back in the same order.

mod reader;
mod writer;

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use parking_lot::{Mutex, MutexGuard};
use thalweg_model::ErrorCode;
use thalweg_wire::api::Api;
use thalweg_wire::codec::{Message, Reader, Request, Structure};
use thalweg_wire::header::encode_request;
use thalweg_wire::messages::{ApiVersionsRequest, ApiVersionsResponse};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::Instant;
use tracing::debug;

use self::reader::read_answers;
use self::writer::Writer;
use super::stream::{self, SocketHandle};
use super::versions::OfferedVersions;
use crate::cause::ConnectionError;
use crate::error::{ClientError, Result};
use crate::security::Security;

/// A connection that has agreed on versions. Clones share it; it closes when the last is dropped, and never reconnects.
#[derive(Clone, Debug)]
pub struct Connection {
    shared: Arc<Shared>,
}

/// What a connection needs of the client's settings, from [`crate::Client::connection_config`].
#[derive(Clone, Debug)]
pub struct ConnectionConfig {
    pub(crate) client_id: String,
    pub(crate) connect_timeout: Duration,
    pub(crate) request_timeout: Duration,
    pub(crate) in_flight_max: usize,
    pub(crate) response_bytes_max: usize,
    pub(crate) security: Security,
}

/// A request that was queued; its answer comes later.
#[derive(Debug)]
pub(crate) struct Answer<R: Request> {
    connection: Connection,
    version: i16,
    timeout: Duration,
    receiver: oneshot::Receiver<Result<Bytes>>,
    request: std::marker::PhantomData<fn() -> R>,
}

#[derive(Debug)]
struct Shared {
    address: String,
    config: ConnectionConfig,
    offered: OfferedVersions,
    correlation_ids: AtomicI32,
    outgoing: mpsc::Sender<Outgoing>,
    permits: Arc<Semaphore>,
    pending: Arc<Mutex<Pending>>,
    socket: SocketHandle,
    tasks: [AbortHandle; 2],
}

/// Requests whose answer is due, oldest first.
#[derive(Debug, Default)]
struct Pending {
    waiting: VecDeque<Waiting>,
    /// Set once; nothing is added after it.
    closed: Option<ClientError>,
    /// The broker reads no request before this time, so none is written (KIP-219).
    throttled_until: Option<Instant>,
    on_close: Option<Arc<Notify>>,
}

#[derive(Debug)]
struct Waiting {
    correlation_id: i32,
    key: Api,
    version: i16,
    reply: oneshot::Sender<Result<Bytes>>,
    /// When the request was queued, and how long its answer may take.
    queued_at: Instant,
    timeout: Duration,
    /// `None` for the requests of a login.
    _permit: Option<OwnedSemaphorePermit>,
}

#[derive(Debug)]
struct Outgoing {
    frame: Bytes,
    completion: Completion,
}

/// What the sender of a request waits for.
#[derive(Debug)]
enum Completion {
    Answered(Waiting),
    /// The socket has taken the whole request. No answer comes (acks=0).
    Written(oneshot::Sender<()>),
}

impl Connection {
    /// Connects and agrees on versions.
    ///
    /// # Errors
    /// [`ClientError::Disconnected`], [`ClientError::TimedOut`], [`ClientError::Malformed`].
    pub async fn open(address: &str, config: ConnectionConfig) -> Result<Connection> {
        let connecting =
            tokio::time::timeout(config.connect_timeout, stream::connect(address, config.security.tls.as_ref())).await;
        let (read, write, socket) = match connecting {
            Ok(Ok(stream)) => stream,
            Ok(Err(cause)) => return Err(disconnected(address, cause)),
            Err(_) => {
                let after = config.connect_timeout;
                return Err(ClientError::TimedOut { what: "connecting", address: address.to_owned(), after });
            }
        };
        let (outgoing, queue) = mpsc::channel(config.in_flight_max + 1);
        let pending = Arc::new(Mutex::new(Pending::default()));
        let writer = Writer {
            stream: write,
            pending: Arc::clone(&pending),
            address: address.to_owned(),
            client_id: config.client_id.clone(),
            request_timeout: config.request_timeout,
        };
        let writer = tokio::spawn(writer.run(queue, config.security.sasl.clone()));
        let reader =
            tokio::spawn(read_answers(read, Arc::clone(&pending), address.to_owned(), config.response_bytes_max));
        let mut shared = Shared {
            address: address.to_owned(),
            permits: Arc::new(Semaphore::new(config.in_flight_max)),
            config,
            offered: OfferedVersions::default(),
            correlation_ids: AtomicI32::new(0),
            outgoing,
            pending,
            socket,
            tasks: [writer.abort_handle(), reader.abort_handle()],
        };
        shared.offered = negotiate(&shared).await?;
        Ok(Connection { shared: Arc::new(shared) })
    }

    pub(crate) fn address(&self) -> &str {
        &self.shared.address
    }

    /// Also applies the timeout of a request whose caller has gone. Else callers that always give up early would keep
    /// a connection that never answers.
    pub(crate) fn is_closed(&self) -> bool {
        let overdue = lock(&self.shared.pending).overdue();
        if let Some((api, after)) = overdue {
            self.time_out(api.name(), after);
        }
        // The writer also ends with its runtime.
        lock(&self.shared.pending).closed.is_some() || self.shared.outgoing.is_closed()
    }

    /// Notifies when the connection breaks or times out, but not when it is dropped.
    pub(crate) fn notify_on_close(&self, notify: Arc<Notify>) {
        lock(&self.shared.pending).on_close = Some(notify);
    }

    /// The version that a request would be sent in, at most `version_max`.
    pub fn version_of<R: Request>(&self, version_max: i16) -> Result<i16> {
        let ours = R::API.oldest_in_kafka_4()..=version_max.min(*R::VERSIONS.end());
        self.shared.version::<R>(&ours)
    }

    /// The highest version in `ours` that the broker offers.
    pub(crate) fn version_in<R: Request>(&self, ours: &RangeInclusive<i16>) -> Result<i16> {
        self.shared.version::<R>(ours)
    }

    /// The cluster's `transaction.version` when the connection was opened.
    pub(crate) fn transaction_version(&self) -> i16 {
        self.shared.offered.transaction_version
    }

    /// Sends a request and waits for its answer; `extra` is how long the broker may hold it back.
    pub async fn call<R: Request>(&self, request: &R, extra: Duration) -> Result<R::Response> {
        self.call_at_most(request, i16::MAX, extra).await
    }

    /// As [`Connection::call`], in a version of at most `version_max`.
    pub async fn call_at_most<R: Request>(
        &self,
        request: &R,
        version_max: i16,
        extra: Duration,
    ) -> Result<R::Response> {
        let version = self.version_of::<R>(version_max)?;
        self.submit(request, version, extra).await?.wait().await
    }

    /// What is left of the pause that a quota has imposed.
    pub(crate) fn pause(&self) -> Duration {
        let end = throttled_until(&self.shared.pending);
        end.map_or(Duration::ZERO, |end| end.saturating_duration_since(Instant::now()))
    }

    /// Queues a request. Requests of one caller leave in the order of their calls; waits while too many are in flight.
    pub(crate) async fn submit<R: Request>(&self, request: &R, version: i16, extra: Duration) -> Result<Answer<R>> {
        self.submit_sized(request, version, extra, 0).await
    }

    /// As [`Connection::submit`], for a request of about `size_hint` bytes. After an error nothing has been sent.
    pub(crate) async fn submit_sized<R: Request>(
        &self,
        request: &R,
        version: i16,
        extra: Duration,
        size_hint: usize,
    ) -> Result<Answer<R>> {
        let timeout = self.shared.config.request_timeout.saturating_add(extra);
        let queuing =
            timeout_unthrottled(&self.shared.pending, timeout, self.shared.send(request, version, timeout, size_hint));
        // Boxed, because the future of every call would carry a second timer.
        let receiver = Box::pin(queuing).await.ok_or_else(|| self.time_out(R::api_name(), timeout))??;
        Ok(Answer { connection: self.clone(), version, timeout, receiver, request: std::marker::PhantomData })
    }

    /// Sends a request that gets no answer (Produce with acks=0), and waits until the socket has taken it.
    pub(crate) async fn write_unanswered<R: Request>(&self, request: &R, version: i16, size_hint: usize) -> Result<()> {
        let (frame, _) = self.shared.frame(request, version, size_hint)?;
        let (reply, written) = oneshot::channel();
        let writing = async {
            self.shared.outgoing.send(Outgoing { frame, completion: Completion::Written(reply) }).await.ok()?;
            written.await.ok()
        };
        let timeout = self.shared.config.request_timeout;
        let written = timeout_unthrottled(&self.shared.pending, timeout, writing).await;
        written.ok_or_else(|| self.time_out(R::api_name(), timeout))?.ok_or_else(|| self.shared.closed_error())
    }

    /// Closes the connection and returns the error.
    fn time_out(&self, what: &'static str, after: Duration) -> ClientError {
        let error = ClientError::TimedOut { what, address: self.address().to_owned(), after };
        self.close(error.clone());
        error
    }

    /// Closes at once. The waiting requests fail with `error`.
    pub(crate) fn close(&self, error: ClientError) {
        close(&self.shared.pending, error);
        for task in &self.shared.tasks {
            task.abort();
        }
    }
}

impl<R: Request> Answer<R> {
    /// # Errors
    /// As the connection's calls. After a timeout the connection is closed: what comes later on it could not be
    /// told apart from the answer that is missing.
    pub(crate) async fn wait(self) -> Result<R::Response> {
        let address = self.connection.address().to_owned();
        let shared = &self.connection.shared;
        match timeout_unthrottled(&shared.pending, self.timeout, self.receiver).await {
            Some(Ok(body)) => {
                let mut response = decode::<R::Response>(&body?, self.version, R::api_name(), &address)?;
                if let Some(ms @ 1..) = response.throttle_time_ms_mut().copied() {
                    shared.throttle(Duration::from_millis(ms.unsigned_abs().into()));
                }
                Ok(response)
            }
            Some(Err(_)) => Err(shared.closed_error()),
            None => Err(self.connection.time_out(R::api_name(), self.timeout)),
        }
    }
}

impl Pending {
    /// The API and timeout of the oldest request, if its time is over and no caller waits for it.
    fn overdue(&self) -> Option<(Api, Duration)> {
        let oldest = self.waiting.front().filter(|oldest| oldest.reply.is_closed())?;
        let since = self.throttled_until.map_or(oldest.queued_at, |end| end.max(oldest.queued_at));
        (since.elapsed() >= oldest.timeout).then_some((oldest.key, oldest.timeout))
    }
}

impl Shared {
    fn throttle(&self, time: Duration) {
        debug!(address = self.address, ?time, "throttled by a quota");
        self.socket.allow_stall(time * u32::try_from(self.config.in_flight_max).unwrap_or(u32::MAX));
        let mut pending = lock(&self.pending);
        pending.throttled_until = pending.throttled_until.max(Some(Instant::now() + time));
    }

    fn version<R: Request>(&self, ours: &RangeInclusive<i16>) -> Result<i16> {
        self.offered.highest_common(R::api_code(), ours).ok_or_else(|| ClientError::UnsupportedApi {
            api: R::api_name(),
            ours_min: *ours.start(),
            ours_max: *ours.end(),
            theirs: self.offered.describe(R::api_code()),
            address: self.address.clone(),
        })
    }

    async fn send<R: Request>(
        &self,
        request: &R,
        version: i16,
        timeout: Duration,
        size_hint: usize,
    ) -> Result<oneshot::Receiver<Result<Bytes>>> {
        let Ok(permit) = Arc::clone(&self.permits).acquire_owned().await else {
            return Err(self.closed_error());
        };
        let (frame, correlation_id) = self.frame(request, version, size_hint)?;
        let (reply, receiver) = oneshot::channel();
        let waiting = Waiting {
            correlation_id,
            key: R::API,
            version,
            reply,
            queued_at: Instant::now(),
            timeout,
            _permit: Some(permit),
        };
        let sent = self.outgoing.send(Outgoing { frame, completion: Completion::Answered(waiting) }).await;
        sent.map_err(|_| self.closed_error())?;
        Ok(receiver)
    }

    fn frame<R: Request>(&self, request: &R, version: i16, size_hint: usize) -> Result<(Bytes, i32)> {
        let correlation_id = self.correlation_ids.fetch_add(1, Ordering::Relaxed) & i32::MAX;
        Ok((encode(request, version, correlation_id, &self.config.client_id, size_hint)?, correlation_id))
    }

    fn closed_error(&self) -> ClientError {
        let closed = lock(&self.pending).closed.clone();
        closed.unwrap_or_else(|| disconnected(&self.address, ConnectionError::closed_here()))
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
    }
}

/// A timeout that starts again at the end of a throttle. `None` if it expires.
async fn timeout_unthrottled<F: Future>(pending: &Mutex<Pending>, limit: Duration, future: F) -> Option<F::Output> {
    let (mut future, mut remaining) = (std::pin::pin!(future), limit);
    loop {
        if let Ok(output) = tokio::time::timeout(remaining, &mut future).await {
            return Some(output);
        }
        remaining = throttled_until(pending)?.checked_add(limit)?.checked_duration_since(Instant::now())?;
    }
}

fn throttled_until(pending: &Mutex<Pending>) -> Option<Instant> {
    lock(pending).throttled_until
}

/// Asks for the versions; a broker that does not know ours answers in version 0 and says which it knows (KIP-511).
async fn negotiate(shared: &Shared) -> Result<OfferedVersions> {
    let name = "ApiVersions";
    let mut version = API_VERSIONS_FIRST;
    for _ in 0..2 {
        let request = ApiVersionsRequest {
            client_software_name: "thalweg".to_owned(),
            client_software_version: env!("CARGO_PKG_VERSION").to_owned(),
            ..ApiVersionsRequest::default()
        };
        let timeout = shared.config.request_timeout.min(shared.config.connect_timeout);
        let receiver = shared.send(&request, version, timeout, 0).await?;
        let body = match tokio::time::timeout(timeout, receiver).await {
            Ok(Ok(body)) => body?,
            Ok(Err(_)) => return Err(shared.closed_error()),
            Err(_) => {
                return Err(ClientError::TimedOut { what: name, address: shared.address.clone(), after: timeout });
            }
        };
        let unsupported = body.starts_with(&(ErrorCode::UnsupportedVersion as i16).to_be_bytes());
        let answer: ApiVersionsResponse = decode(&body, if unsupported { 0 } else { version }, name, &shared.address)?;
        if !unsupported {
            ClientError::check(answer.error_code, || format!("{name} at {}", shared.address), None)?;
            return Ok(OfferedVersions::from_answer(&answer));
        }
        let offered = OfferedVersions::from_answer(&answer);
        version = offered.highest_common(Api::ApiVersions.code(), &(0..=API_VERSIONS_FIRST)).unwrap_or(0);
    }
    let offered = OfferedVersions::default();
    let ours = ApiVersionsRequest::VERSIONS;
    Err(ClientError::UnsupportedApi {
        api: name,
        ours_min: *ours.start(),
        ours_max: *ours.end(),
        theirs: offered.describe(Api::ApiVersions.code()),
        address: shared.address.clone(),
    })
}

fn encode<R: Request>(
    request: &R,
    version: i16,
    correlation_id: i32,
    client_id: &str,
    size_hint: usize,
) -> Result<Bytes> {
    let mut frame = BytesMut::with_capacity(size_hint);
    encode_request(&mut frame, version, correlation_id, Some(client_id), request).map_err(|error| {
        ClientError::InvalidUse {
            what: format!("{} cannot be written: {error}", R::api_name()),
            remedy: "shorten its names or send less at once".to_owned(),
        }
    })?;
    Ok(frame.freeze())
}

fn decode<M: Message>(body: &Bytes, version: i16, what: &'static str, address: &str) -> Result<M> {
    // Larger than a server would allow a client: lists of small structs take many times their size on the wire.
    let memory_max = body.len().saturating_mul(32).saturating_add(1 << 20);
    let mut reader = Reader::with_memory_limit(body.clone(), memory_max);
    M::decode(&mut reader, version).map_err(|error| malformed(what, address, error.to_string()))
}

fn close(pending: &Mutex<Pending>, error: ClientError) {
    let waiting = {
        let mut pending = lock(pending);
        if pending.closed.is_none() {
            debug!(%error, "connection closed");
            pending.closed = Some(error.clone());
        }
        if let Some(notify) = pending.on_close.take() {
            notify.notify_one();
        }
        std::mem::take(&mut pending.waiting)
    };
    for waiting in waiting {
        let _ = waiting.reply.send(Err(error.clone()));
    }
}

fn lock(pending: &Mutex<Pending>) -> MutexGuard<'_, Pending> {
    pending.lock()
}

fn disconnected(address: &str, cause: ConnectionError) -> ClientError {
    ClientError::Disconnected { address: address.to_owned(), cause }
}

fn malformed(what: &'static str, address: &str, detail: impl Into<String>) -> ClientError {
    ClientError::Malformed { what, address: address.to_owned(), detail: detail.into() }
}

/// Version 5 only adds the cluster and node that we expect, which we do not know when we connect.
const API_VERSIONS_FIRST: i16 = 4;
