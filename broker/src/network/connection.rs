//! Reads the requests of one client connection, and sends their responses in the same order.
//!
//! Produce requests are pipelined. The first phase (decode, validate, enqueue) runs in the order of arrival and fixes the
//! order of the records. The second waits for the log, and meanwhile the connection may start the next produce request.
//! Offset commits and heartbeats are pipelined too, and the calls to the coordinators keep their order.
//!
//! Any other request runs alone: it starts after all earlier responses, and no later request starts before its response
//! is sent.

mod alone;
mod fencing;
mod members;
mod password;

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::OptionFuture;
use parking_lot::Mutex;
use thalweg_model::NodeId;
use thalweg_model::limits::prefix;
use thalweg_proto::stamp::Stamp;
use thalweg_security::subject::Subject;
use thalweg_wire::Api;
use thalweg_wire::header::{self, Header};
use thalweg_world::send::{Part, Sent};
use tokio::net::TcpStream;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::authenticator::Authenticator;
use super::ended::Ended;
use super::in_flight::Pending;
use super::login::{Login, Renewal, Session};
use super::node_login::NodeLogin;
use super::push_back::{self, Delayed};
use super::throttle::Throttle;
use crate::api::caller::Caller;
use crate::api::data::produce;
use crate::api::data::replica_fetch::FollowerConnection;
use crate::api::dispatch;
use crate::api::request::{ConnectionInfo, Reply, RequestContext};
use crate::api::services::Services;
use crate::api::state::codec_pool::CodecHistory;
use crate::api::tally::Tally;
use crate::cluster::{stamp, unreachable};
use crate::config::keys;
use crate::machine::api::stale_answers::StaleAnswers;
use crate::machine::cluster::failovers::Prompts;
use crate::machine::network::heartbeats::Heartbeats;
use crate::machine::network::libraries::Library;
use crate::machine::network::password_login::PasswordLogin;
use crate::machine::partition::sync_budget::RecentBytes;
use crate::partition::worker::{Append, RequiredAcks};
use crate::transport::frame_reader::{Frame, Input, broken};
use crate::transport::on_wake::OnWake;
use crate::transport::request_budget::ByteBudget;
use crate::transport::socket::{ByteSource, Socket, abandoned};

/// Serves one connection until either side ends it.
pub(crate) struct Connection {
    stream: Socket,
    /// Set by the listener, before the first request.
    pub(super) stamp: Option<Stamp>,
    /// `None` on a PLAINTEXT listener.
    session: Option<Box<Session>>,
    /// The newest login, if it used a stored password.
    password_login: Option<watch::Sender<PasswordLogin>>,
    /// The subject of the peer's node certificate, which replaces a session.
    broker: Option<Box<Subject>>,
    services: Arc<Services>,
    info: Arc<ConnectionInfo>,
    /// The client id of the first request. Names the client if a later request cannot be read.
    client_id: Option<Box<str>>,
    input: Input,
    pending: Pending,
    throttle: Throttle,
    recent_bytes: RecentBytes,
    stale: StaleAnswers,
    codecs: CodecHistory,
    /// The next request, which must wait until `pending` is empty.
    held: Option<Frame>,
    /// Set if the client is a follower's replica fetcher.
    follower: Option<Box<FollowerConnection>>,
    prompts: Prompts,
    /// Shared with the [`Caller`].
    library: Arc<Mutex<Library>>,
    /// Shared with the [`Caller`].
    tally: Arc<Tally>,
    last_active: Instant,
    idle_max: Duration,
}

impl Connection {
    pub(crate) fn new(stream: TcpStream, services: Arc<Services>, info: ConnectionInfo, input: Input) -> Connection {
        let idle_max = services.config.properties.read(keys::CONNECTIONS_MAX_IDLE_MS);
        Connection {
            stream: Socket::new(stream),
            stamp: None,
            session: None,
            password_login: None,
            broker: None,
            services,
            info: Arc::new(info),
            client_id: None,
            input,
            pending: Pending::default(),
            throttle: Throttle::default(),
            recent_bytes: RecentBytes::default(),
            stale: StaleAnswers::default(),
            codecs: CodecHistory::default(),
            held: None,
            follower: None,
            prompts: Prompts::default(),
            library: Arc::default(),
            tally: Arc::default(),
            last_active: Instant::now(),
            idle_max,
        }
    }

    pub(super) fn tcp(&self) -> &TcpStream {
        self.stream.tcp()
    }

    /// Call it before the first request.
    pub(super) fn use_budget(&mut self, budget: ByteBudget) {
        self.input.replace_limits(self.services.config.properties.read(keys::SOCKET_REQUEST_MAX_BYTES), budget);
    }

    /// As [`Connection::log_in`], for a peer that offers a broker's certificate.
    pub(super) async fn log_in_broker(&mut self, login: &NodeLogin) -> bool {
        self.broker = login.run(&mut self.stream, &self.services, &self.info).await.ok().map(Box::new);
        self.broker.is_some()
    }

    /// Runs the login. Returns whether it succeeded; if not, the connection must end.
    pub(super) async fn log_in(
        &mut self,
        authenticator: Arc<Authenticator>,
        renewal: Option<Renewal<'_>>,
        stop: &CancellationToken,
    ) -> bool {
        let mut library = None;
        let Connection { stream, input, tally, services, info, .. } = self;
        let login = Login::new(authenticator, stream, input, &mut library, tally, services, info);
        // Boxed here and by the callers, so that an established connection does not carry a login's state.
        self.session = stop.run_until_cancelled(Box::pin(login.run(renewal))).await.flatten().map(Box::new);
        if let Some(login) = self.session.as_mut().and_then(|session| session.password.take()) {
            self.password_login.get_or_insert_with(|| watch::Sender::new(login.clone())).send_replace(login);
        }
        if let Some(library) = library {
            self.set_library(library);
        }
        self.last_active = Instant::now();
        self.session.is_some()
    }

    /// Runs until the client disconnects, breaks the protocol or is idle for too long, or until `stop`. After `stop`,
    /// started requests are still answered, except long polls such as Fetch, and the connection is drained. A fencing of
    /// the broker ends it in the same way, and so does a change of its password.
    pub(crate) async fn run(mut self, stop: CancellationToken) {
        let user = self.session.as_ref().and_then(|session| session.user.as_deref());
        let caller = match self.broker.as_ref().and_then(|subject| subject.broker()) {
            Some(id) => Caller::of_broker(NodeId(id)),
            None => Caller::new(user, self.session.is_some()),
        };
        let groups = self.session.as_ref().map(|session| session.groups.clone()).unwrap_or_default();
        let caller = Caller { groups, library: Arc::clone(&self.library), tally: Arc::clone(&self.tally), ..caller };
        let _tally = self.services.activity.open(&caller, self.info.peer);
        *caller.heartbeats.lock() = Heartbeats::new(rand::random(), self.services.clock.mono());

        let revoked = self.broker.take().zip(self.services.node_tls().cloned());
        let revoked = OptionFuture::from(revoked.map(|(subject, tls)| OnWake::new(Box::pin(tls.revoked(*subject)))));
        let busy = Arc::clone(&self.throttle.busy);
        let mut withdrawals = self.services.disks.withdrawals();
        let stop = stop.child_token();
        let outcome = {
            let (services, stamp) = (Arc::clone(&self.services), self.stamp);
            let withdrawn = pin!(async {
                tokio::select! {
                    biased;
                    Ok(()) = withdrawals.changed() => {}
                    never = fencing::stop_when_outdated(services, stamp, &stop) => match never {},
                }
            });
            let outdated = OptionFuture::from(self.password_login.as_ref().map(|logins| {
                let (services, logins) = (Arc::clone(&self.services), logins.subscribe());
                OnWake::new(Box::pin(password::stop_when_outdated(services, logins, self.info.peer, &stop)))
            }));
            let serving = pin!(caller.clone().scope(stamp::scope(stamp, self.serve(&stop))));
            tokio::select! {
                biased;
                Some(()) = revoked => Err(Ended::Revoked),
                Some(()) = outdated => Err(Ended::OldPassword),
                outcome = busy.measure(serving) => outcome,
                // Otherwise a request that waits for the disk keeps its client from the new leader until it times out.
                () = OnWake::new(withdrawn) => Err(Ended::Withdrawn),
            }
        };

        if let Err(ended) = &outcome {
            let client = caller.client_name(self.client_id.as_deref().unwrap_or_default(), self.info.peer);
            ended.report(&self.services, &self.info, &client);
        }

        if caller.heartbeats.lock().has_members() && !stop.is_cancelled() && self.is_closed_by_peer(&outcome) {
            let stamp = self.stamp;
            Box::pin(caller.clone().scope(stamp::scope(stamp, self.report_members(&caller)))).await;
        }

        if let Some(follower) = self.follower.as_ref().and_then(|connection| connection.follower()) {
            let services = self.services;
            drop((self.stream, self.follower));
            tokio::select! {
                biased;
                () = stop.cancelled() => {}
                () = unreachable::look_after(&services, follower.id) => {}
            }
        } else if matches!(outcome, Ok(()) | Err(Ended::Busy)) && !self.input.has_ended() {
            // Returns their share of the request budget first.
            drop((self.input, self.held));
            Box::pin(self.stream.drain()).await;
        }
    }

    async fn serve(&mut self, stop: &CancellationToken) -> Result<(), Ended> {
        let timer = tokio::time::sleep(self.idle_max);
        tokio::pin!(timer);
        let cancelled = pin!(stop.cancelled());
        let mut stopped = OnWake::new(cancelled);

        loop {
            if self.pending.is_front_done() {
                self.write_done().await?;
            }
            if self.pending.is_empty()
                && let Some(frame) = self.held.take()
            {
                if self.is_late_write(key(&frame.bytes)) {
                    return Ok(());
                }
                match self.pending.admits(key(&frame.bytes)) {
                    true => {
                        let mut appends = Vec::new();
                        self.begin(frame, &mut appends).await?;
                        self.append(appends).await?;
                    }
                    false => self.answer_alone(frame, stop, &mut stopped).await?,
                }
                continue;
            }

            let stopping = stop.is_cancelled();
            let may_read = !stopping && self.held.is_none() && self.pending.has_room() && !self.input.is_exhausted();
            let has_pending = !self.pending.is_empty();
            if !may_read && !has_pending {
                return Ok(());
            }

            // The timer only moves earlier here. A postponed deadline is noticed when the timer fires.
            let deadline = self.deadline();
            if deadline < timer.deadline() {
                timer.as_mut().reset(deadline);
            }
            tokio::select! {
                biased;
                () = self.pending.front_done(), if has_pending => {}
                frame = self.throttle.next_frame(&self.services, &mut self.input, &self.stream), if may_read => match frame? {
                    Some(frame) => self.take_all(frame).await?,
                    None if has_pending => {}
                    None => return Ok(()),
                },
                () = &mut timer => {
                    if self.deadline() <= Instant::now() {
                        self.time_is_up()?;
                    }
                    timer.as_mut().reset(self.deadline());
                }
                lost = broken(self.stream.tcp()), if !may_read => lost?,
                () = &mut stopped, if !stopping => {}
            }
        }
    }

    /// The oldest pending request's deadline, or else the idle timeout. A connection with pending requests is not idle.
    fn deadline(&self) -> Instant {
        let active = || if self.pending.is_empty() { self.last_active } else { Instant::now() };
        self.pending.deadline().unwrap_or_else(|| active() + self.idle_max)
    }

    fn time_is_up(&mut self) -> Result<(), Ended> {
        match self.pending.deadline() {
            Some(_) => {
                self.pending.expire();
                Ok(())
            }
            None => Err(Ended::Idle(self.idle_max)),
        }
    }

    /// Starts `first` and the requests that have already arrived behind it. Their records then share one write, and so do
    /// their responses. Separate responses would wake the client for each, and its next requests would wake the broker.
    async fn take_all(&mut self, first: Frame) -> Result<(), Ended> {
        let mut appends = Vec::new();
        let taken = self.take_with(first, &mut appends).await;
        // The started requests are appended even if a later one ends the connection.
        if !self.pending.is_empty() {
            self.append(appends).await?;
        }
        taken
    }

    async fn take_with(&mut self, first: Frame, appends: &mut Vec<Append>) -> Result<(), Ended> {
        let (mut frame, mut began) = (first, None);
        loop {
            self.take(frame, appends).await?;
            if self.held.is_some() || !self.pending.has_room() || self.throttle.is_muted() {
                return Ok(());
            }
            if !self.input.may_have_more(&self.stream) {
                return Ok(());
            }

            let began = *began.get_or_insert(self.last_active);
            let bytes: usize = appends.iter().map(|append| append.batch.len()).sum();
            if bytes >= TAKEN_TOGETHER_MAX || began.elapsed() >= TAKING_TIME_MAX {
                return Ok(());
            }
            match self.input.next_arrived(&self.stream)? {
                Some(next) => frame = next,
                None => return Ok(()),
            }
        }
    }

    /// Starts a request that can be pipelined, and puts any other in `held`.
    async fn take(&mut self, frame: Frame, appends: &mut Vec<Append>) -> Result<(), Ended> {
        self.last_active = Instant::now();
        self.services.metrics.request_bytes.inc_by(frame.bytes.len() as u64 + 4);
        self.client_id.get_or_insert_with(|| {
            let client_id = header::client_id_of(&frame.bytes).unwrap_or_default();
            self.tally.set_client_id(&client_id);
            prefix(&client_id, 64).into()
        });
        let api = key(&frame.bytes);
        if api != Some(Api::ApiVersions) {
            self.tally.note_request();
        }

        let expires_at = self.session.as_ref().and_then(|session| session.expires_at);
        if expires_at.is_some_and(|at| at <= self.last_active) && api != Some(Api::SaslHandshake) {
            return Err(Ended::SessionExpired);
        }

        if self.pending.admits(api) && !self.is_late_write(api) {
            return self.begin(frame, appends).await;
        }

        if self.pending.are_heartbeats() {
            self.services.consumers.hurry_heartbeats();
            self.services.groups.hurry_heartbeats();
        }
        self.held = Some(frame);
        Ok(())
    }

    /// Runs the first phase of a pipelined request, and adds the request to `pending`.
    async fn begin(&mut self, frame: Frame, appends: &mut Vec<Append>) -> Result<(), Ended> {
        let (header, body) = header::read_request_header(&frame.bytes)?;
        let cx = self.context(header);
        let muted_until = self.throttle.charge_request(&self.services, &cx, frame.bytes.len());

        if cx.header.api == Api::Produce {
            let Connection { services, codecs, tally, .. } = self;
            let starting = produce::start(services, cx, &body, frame.share, appends, codecs, tally);
            let mut produce = tokio::select! {
                biased;
                started = starting => started?,
                true = is_given_up(self.stream.tcp(), &self.info, &frame.bytes) => return Err(Ended::Left),
            };
            produce.muted_until = muted_until;
            self.pending.push_produce(produce, self.last_active);
        } else {
            let key = cx.header.api;
            self.services.metrics.count_api(key);
            let services = Arc::clone(&self.services);
            let answer = Box::pin(async move { dispatch::answer(&services, &cx, &body, muted_until).await });
            self.pending.begin_call(key, answer, self.last_active, frame.share);
        }
        Ok(())
    }

    /// Passes the batches of the requests just started to their logs, in order. Waits while a write budget is full.
    async fn append(&mut self, appends: Vec<Append>) -> Result<(), Ended> {
        let appends = produce::verify(&self.services, appends).await;

        let Some(last) = self.pending.last_produce() else { return Ok(()) };
        let deadline = last.admission_deadline;
        let delayed = push_back::append_admitted(&self.services, &last.cx, &mut self.recent_bytes, appends).await;
        self.input.is_pushed_back = !delayed.is_empty();
        if delayed.is_empty() {
            return Ok(());
        }

        // Boxed, so that other connections do not carry its state.
        let outcome = Box::pin(self.wait_for_room(delayed, deadline)).await;

        // Stored batches keep their full timeout, or the client would send them again.
        while matches!(outcome, Err(Ended::Busy))
            && let Some(deadline) = self.pending.deadline()
        {
            if tokio::time::timeout_at(deadline, self.pending.front_done()).await.is_err() {
                self.pending.expire();
            }
            self.write_done().await?;
        }
        outcome
    }

    /// Appends the delayed batches as the budgets admit them, and answers earlier requests meanwhile.
    ///
    /// Batches are dropped only together with the connection, so that no later batch overtakes them. Batches with
    /// `acks=0` are never dropped, because their client does not send them again.
    async fn wait_for_room(&mut self, delayed: Vec<Delayed>, deadline: Instant) -> Result<(), Ended> {
        let may_drop = delayed.iter().flat_map(|one| &one.appends).all(|one| one.required != RequiredAcks::None);
        let (services, peer, appended) = (Arc::clone(&self.services), self.info.peer, Notify::new());
        let appending = async {
            push_back::append_delayed(&services, peer, delayed).await;
            appended.notify_one();
            Ok::<(), Ended>(())
        };
        // A separate future, so that a client that does not read its responses keeps no reservation.
        let answering = async {
            loop {
                tokio::select! {
                    biased;
                    () = appended.notified() => return Ok(()),
                    () = self.pending.front_done() => self.write_done().await?,
                    () = tokio::time::sleep_until(deadline), if may_drop => return Err(Ended::Busy),
                    () = abandoned(self.stream.tcp()), if may_drop => return Err(Ended::Left),
                }
            }
        };
        futures_util::future::try_join(appending, answering).await.map(drop)
    }

    /// Sends the responses of the finished requests at the front of `pending`, in one write.
    async fn write_done(&mut self) -> Result<(), Ended> {
        let frames = self.pending.take_answers(&self.services)?;
        if !frames.is_empty() {
            self.send_frame(frames).await?;
        }
        Ok(())
    }

    async fn send(&mut self, reply: Reply) -> Result<(), Ended> {
        let parts = match reply {
            Reply::Frame(frame) => return self.send_frame(frame).await,
            Reply::Parts(parts) => parts,
        };
        let sent = in_time(self.idle_max, self.stream.send(&parts)).await?;
        self.count(sent);
        Ok(())
    }

    /// Nearly every frame fits the socket's buffer, so this first tries one write that does not wait.
    async fn send_frame(&mut self, frame: Bytes) -> Result<(), Ended> {
        let total = frame.len() as u64;
        let written = match self.stream.try_write(&frame) {
            Ok(written) => written,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => 0,
            Err(error) => return Err(error.into()),
        };
        if written < frame.len() {
            in_time(self.idle_max, self.stream.send(&[Part::Bytes(frame.slice(written..))])).await?;
        }
        self.count(Sent { total_bytes: total, ..Sent::default() });
        Ok(())
    }

    fn count(&self, sent: Sent) {
        let metrics = &self.services.metrics;
        metrics.response_bytes.inc_by(sent.total_bytes);
        metrics.sendfile_bytes.inc_by(sent.sendfile_bytes);
        metrics.copied_bytes.inc_by(sent.copied_bytes);
    }

    fn context(&self, header: Header) -> RequestContext {
        RequestContext { header, connection: Arc::clone(&self.info) }
    }
}

/// Waits for the client to disconnect. Returns whether the produce request in `frame` expects a response, so that the
/// client must count it as failed.
async fn is_given_up(tcp: &TcpStream, info: &Arc<ConnectionInfo>, frame: &Bytes) -> bool {
    Box::pin(abandoned(tcp)).await;
    header::read_request_header(frame).is_ok_and(|(header, body)| {
        produce::expects_response(&RequestContext { header, connection: Arc::clone(info) }, &body)
    })
}

/// Limits a send to `limit`, so that a client that does not read is disconnected like an idle one.
async fn in_time(limit: Duration, sending: impl Future<Output = io::Result<Sent>>) -> Result<Sent, Ended> {
    match tokio::time::timeout(limit, sending).await {
        Ok(sent) => Ok(sent?),
        Err(_) => Err(Ended::Stalled(limit)),
    }
}

/// The API of a request frame; `None` for an unknown key.
fn key(frame: &[u8]) -> Option<Api> {
    frame.first_chunk().and_then(|code| Api::from_code(i16::from_be_bytes(*code)))
}

/// The bytes of records at which collecting stops, so that they are still in the CPU's cache when they are written.
const TAKEN_TOGETHER_MAX: usize = 256 << 10;
/// Limits the collecting, so that validated records do not wait while the next request waits for the codec pool.
const TAKING_TIME_MAX: Duration = Duration::from_millis(10);
