//! Calls the leading coordinator, and follows redirects to it.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use thalweg_model::{Backoff, ErrorCode, jittered};
use thalweg_node_tls::{NodeTls, REVOKED_KEY};
use thalweg_proto::headers;
use thalweg_proto::stamp::read_fencing_index;
use thalweg_world::lasting::Lasting;
use thiserror::Error;
use tonic::metadata::MetadataMap;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};
use tracing::{debug, info, trace, warn};

use super::rpc::{confirm_leader, in_time};
use super::stamp::{FencingIndex, StampedChannel};

/// The coordinators of this broker's cluster. One per broker; calls of any number of tasks share its connections.
#[derive(Debug)]
pub struct CoordinatorClient {
    seeds: Vec<String>,
    /// Set before the first call, if the node has an identity.
    pub(crate) tls: OnceLock<Arc<NodeTls>>,
    pub(crate) fencing: FencingIndex,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    channels: HashMap<(String, Lane), Channel>,
    /// `host:port` of the leader, as last reported.
    leader: Option<String>,
    /// Which seed to ask when no leader is known.
    next_seed: usize,
    /// The other current coordinators, which are tried like the seeds.
    others: Vec<String>,
    /// Sent with every call, so that the coordinators of another cluster carry out none.
    cluster_id: Option<String>,
    /// Addresses whose last response came from another cluster.
    strangers: BTreeMap<String, Lasting>,
}

/// Each lane has its own connection, so that a backlog or a failure in one does not affect the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Lane {
    /// The broker's heartbeats. Only their thread uses it, because a connection runs where it was opened.
    Lease,
    /// Registration, the feed, ISR changes and administration.
    Cluster,
    /// Batches of members' heartbeats and offset commits, and transaction markers.
    Batches,
    /// Other short group requests, one for each client request.
    Groups,
    /// JoinGroup and SyncGroup: thousands at a time, and possibly large.
    Rebalances,
    /// Requests of transactional producers.
    Transactions,
    /// Backups of the metadata, on their way to the bucket, and the changes of groups for `__consumer_offsets`.
    Backups,
    /// The schema registry, whose first update may be large.
    Schemas,
}

/// Why a call to the coordinators has no answer.
#[derive(Clone, Debug, Error)]
pub enum CoordinatorError {
    /// No coordinator answered as the leader in time, or this broker was fenced; the call had no effect.
    #[error("no coordinator leads: {reason}")]
    Unavailable { reason: String },
    /// The answer was lost; whether the call had an effect is not known.
    #[error("the coordinator's answer was lost: {reason}")]
    Unknown { reason: String },
    /// The coordinator rejected the call itself, because of a bug or incompatible versions.
    #[error("the coordinator refused the call: {reason}")]
    Refused { reason: String },
    /// This broker does not belong to these coordinators, and no retry can help. The reason includes the remedy.
    #[error("{reason}")]
    Foreign { reason: String },
}

impl CoordinatorError {
    /// Logs the failure of a call for a client, who gets the error. The heartbeats report all other causes than a refusal.
    pub(crate) fn log(&self, call: &'static str) {
        static REFUSALS: Lasting = Lasting::new();
        if matches!(self, CoordinatorError::Refused { .. }) && REFUSALS.failed_as(call, Duration::ZERO).is_some() {
            warn!(error = %self, "{call} call failed");
        } else {
            debug!(error = %self, "{call} call failed");
        }
    }

    /// The error code for an admin client.
    pub fn admin_code(&self) -> ErrorCode {
        match self {
            CoordinatorError::Unavailable { .. } => ErrorCode::NotController,
            CoordinatorError::Unknown { .. } => ErrorCode::RequestTimedOut,
            CoordinatorError::Refused { .. } | CoordinatorError::Foreign { .. } => ErrorCode::UnknownServerError,
        }
    }

    /// The error code for a group member.
    pub fn group_code(&self) -> ErrorCode {
        match self {
            CoordinatorError::Unavailable { .. } | CoordinatorError::Unknown { .. } => {
                ErrorCode::CoordinatorNotAvailable
            }
            CoordinatorError::Refused { .. } | CoordinatorError::Foreign { .. } => ErrorCode::UnknownServerError,
        }
    }
}

impl CoordinatorClient {
    /// `seeds` as `host:port`; at least one.
    pub fn new(seeds: Vec<String>) -> CoordinatorClient {
        CoordinatorClient { seeds, tls: OnceLock::new(), fencing: FencingIndex::default(), state: Mutex::default() }
    }

    /// Runs a call against the leader, following redirections and waiting out elections for as long as `patience`.
    ///
    /// The call itself gets no deadline here (a join lasts minutes): give it one inside `call` where it should have one.
    /// It is repeated only where it certainly had no effect. Dropping the future cancels the call.
    ///
    /// It is for reads and for the node's own changes: it carries no client's stamp.
    ///
    /// # Errors
    /// See [`CoordinatorError`].
    pub async fn call<T, F, Fut>(&self, patience: Duration, mut call: F) -> Result<T, CoordinatorError>
    where
        F: FnMut(Channel) -> Fut,
        Fut: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        self.call_on(Lane::Cluster, patience, move |stamped| call(stamped.0)).await
    }

    /// [`CoordinatorClient::call_on`] for an operator's change, which must not be applied twice.
    ///
    /// A read finds the leader first. Else: 1. the leader hangs, or its connection breaks unnoticed; 2. the change goes to it;
    /// 3. the answer counts as lost, so the change cannot go to the successor.
    pub(crate) async fn call_change<T, F, Fut>(&self, patience: Duration, call: F) -> Result<T, CoordinatorError>
    where
        F: FnMut(StampedChannel) -> Fut,
        Fut: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        let began = tokio::time::Instant::now();
        Box::pin(self.call_read(patience, confirm_leader)).await?;
        self.call_on(Lane::Cluster, patience.saturating_sub(began.elapsed()), call).await
    }

    /// [`CoordinatorClient::call`] for a call without an effect, which is also repeated after a lost answer.
    pub(crate) async fn call_read<T, F, Fut>(&self, patience: Duration, mut call: F) -> Result<T, CoordinatorError>
    where
        F: FnMut(Channel) -> Fut,
        Fut: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        let began = tokio::time::Instant::now();
        let left = || patience.saturating_sub(began.elapsed());
        loop {
            match self.call(left(), |channel| in_time(left().max(REREAD_PAUSE), call(channel))).await {
                Err(CoordinatorError::Unknown { reason }) if left() <= REREAD_PAUSE => {
                    return Err(CoordinatorError::Unavailable { reason });
                }
                Err(CoordinatorError::Unknown { .. }) => {}
                result => return result,
            }
            tokio::time::sleep(jittered(REREAD_PAUSE, rand::random())).await;
        }
    }

    /// [`CoordinatorClient::call`] on the connection of `lane`, with the stamp of the client that this task serves.
    pub(crate) async fn call_on<T, F, Fut>(
        &self,
        lane: Lane,
        patience: Duration,
        mut call: F,
    ) -> Result<T, CoordinatorError>
    where
        F: FnMut(StampedChannel) -> Fut,
        Fut: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        let deadline = tokio::time::Instant::now() + patience;
        let mut backoff = Backoff::from_millis(10, 500);
        loop {
            let ((address, channel), wait) = (self.pick(lane)?, backoff.next(rand::random()));
            match call(StampedChannel(channel)).await {
                Ok(response) => {
                    self.note_response(&address, response.metadata());
                    return Ok(response.into_inner());
                }
                Err(status) => self.check_retry(&address, &status, tokio::time::Instant::now() + wait < deadline)?,
            }
            trace!(address, wait_us = wait.as_micros(), "a call to a coordinator is repeated");
            // A redirection to a known leader is followed at once, but never in a tight circle.
            tokio::time::sleep(wait).await;
        }
    }

    fn note_response(&self, address: &str, metadata: &MetadataMap) {
        self.fencing.learn(metadata);
        if let Some(Ok(addresses)) = metadata.get(headers::COORDINATORS).map(|text| text.to_str()) {
            self.know(addresses.split(',').map(str::to_owned).collect());
        }
        self.note_stranger(address, false);
    }

    /// Records a failed attempt. Returns the call's error unless another attempt may follow.
    fn check_retry(&self, address: &str, status: &Status, has_time: bool) -> Result<(), CoordinatorError> {
        self.fencing.learn(status.metadata());
        let verdict = verdict(status);
        self.learn(address, &verdict);
        let are_all_strangers = self.note_stranger(address, matches!(verdict, Verdict::OtherCluster));
        match verdict {
            Verdict::OtherCluster if are_all_strangers => {
                return Err(CoordinatorError::Foreign { reason: status.message().to_owned() });
            }
            Verdict::Redirect { .. } | Verdict::NotSent | Verdict::OtherCluster => {}
            Verdict::Fenced => return Err(CoordinatorError::Unavailable { reason: reason(status) }),
            Verdict::Lost => return Err(CoordinatorError::Unknown { reason: reason(status) }),
            Verdict::Refused | Verdict::Unusable => {
                return Err(CoordinatorError::Refused { reason: reason(status) });
            }
            Verdict::Foreign => return Err(CoordinatorError::Foreign { reason: status.message().to_owned() }),
        }

        if has_time { Ok(()) } else { Err(CoordinatorError::Unavailable { reason: reason(status) }) }
    }

    /// Sets the current coordinators' addresses, as `host:port`. They are used in addition to the configured ones.
    pub fn know(&self, addresses: Vec<String>) {
        let mut state = self.state.lock().expect("no code panics while it holds this lock");
        state.others = addresses.into_iter().filter(|address| !self.seeds.contains(address)).collect();
    }

    /// Names this broker's cluster in all later calls.
    pub(crate) fn bind(&self, cluster_id: &str) {
        let mut state = self.state.lock().expect("no code panics while it holds this lock");
        // A damaged id cannot be a header. The registration reports it.
        if state.cluster_id.is_none() && cluster_id.bytes().all(|byte| byte.is_ascii_graphic()) {
            state.cluster_id = Some(cluster_id.to_owned());
            state.channels.clear();
        }
    }

    /// Records whether `address` responded for another cluster. Returns whether every known address does.
    fn note_stranger(&self, address: &str, is_stranger: bool) -> bool {
        let mut state = self.state.lock().expect("no code panics while it holds this lock");
        if !is_stranger {
            if let Some(lasted_seconds) = state.strangers.remove(address).and_then(|stranger| stranger.ended()) {
                info!(address, lasted_seconds, "no other cluster responds at this address any more");
            }
            return false;
        }
        if let Some(lasted_seconds) = state.strangers.entry(address.to_owned()).or_default().failed() {
            warn!(address, lasted_seconds, "the coordinator at this address belongs to another cluster");
        }
        self.seeds.iter().chain(&state.others).all(|address| state.strangers.contains_key(address))
    }

    /// Every address that a coordinator is known or configured to have.
    pub fn addresses(&self) -> Vec<String> {
        let state = self.state.lock().expect("no code panics while it holds this lock");
        self.seeds.iter().chain(&state.others).chain(&state.leader).cloned().collect()
    }

    fn pick(&self, lane: Lane) -> Result<(String, Channel), CoordinatorError> {
        let mut state = self.state.lock().expect("no code panics while it holds this lock");
        let address = self
            .address(&state)
            .ok_or_else(|| CoordinatorError::Refused { reason: "no coordinator is configured".to_owned() })?
            .to_owned();
        if let Some(channel) = state.channels.get(&(address.clone(), lane)) {
            return Ok((address, channel.clone()));
        }
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .and_then(|endpoint| match &state.cluster_id {
                Some(cluster_id) => endpoint.user_agent(headers::user_agent(cluster_id)),
                None => Ok(endpoint),
            })
            .map_err(|error| CoordinatorError::Refused { reason: format!("bad coordinator address: {error}") })?;
        let endpoint = endpoint
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_nodelay(true)
            .http2_keep_alive_interval(KEEP_ALIVE)
            .keep_alive_timeout(if lane == Lane::Rebalances { BACKLOG_PING_TIMEOUT } else { KEEP_ALIVE })
            .keep_alive_while_idle(true)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            // h2 counts late responses to cancelled requests, and by default closes the connection at the 1,024th.
            .http2_max_local_error_reset_streams(usize::MAX);
        let channel = thalweg_node_tls::channel(endpoint, self.tls.get());
        state.channels.insert((address.clone(), lane), channel.clone());
        Ok((address, channel))
    }

    /// The address for the next call.
    fn address<'a>(&'a self, state: &'a State) -> Option<&'a str> {
        let count = self.seeds.len() + state.others.len();
        let seed = || self.seeds.iter().chain(&state.others).nth(state.next_seed % count.max(1));
        state.leader.as_ref().or_else(seed).map(String::as_str)
    }

    /// Updates the choice of coordinator, but only from a call to the address that is currently chosen. Many calls run
    /// at once, so otherwise: 1. the leader stops responding; 2. one call finds the new leader; 3. older calls to the
    /// silent one time out, and each discards the new leader again.
    fn learn(&self, asked: &str, verdict: &Verdict) {
        let mut state = self.state.lock().expect("no code panics while it holds this lock");
        if self.address(&state) != Some(asked) {
            return;
        }
        match verdict {
            Verdict::Redirect { leader: Some(leader) } if leader != asked => state.leader = Some(leader.clone()),
            Verdict::Redirect { .. } | Verdict::NotSent | Verdict::Lost | Verdict::OtherCluster | Verdict::Unusable => {
                state.leader = None;
                // A node's own address may be listed twice.
                for _ in 0..self.seeds.len() + state.others.len() {
                    state.next_seed = state.next_seed.wrapping_add(1);
                    if self.address(&state) != Some(asked) {
                        break;
                    }
                }
            }
            Verdict::Fenced | Verdict::Refused | Verdict::Foreign => {}
        }
    }
}

enum Verdict {
    /// This node does not lead; the leader's address if it knows one.
    Redirect {
        leader: Option<String>,
    },
    /// The connection could not be made.
    NotSent,
    Lost,
    /// The call's stamp was refused. Only the client may repeat the request.
    Fenced,
    Refused,
    /// Refused by a server that may be no coordinator of this cluster, so the next call goes elsewhere.
    Unusable,
    /// Says nothing about the other addresses.
    OtherCluster,
    Foreign,
}

fn verdict(status: &Status) -> Verdict {
    if let Some(leader) = status.metadata().get(LEADER_KEY) {
        // "id@host:port", empty if unknown.
        let address = leader.to_str().ok().and_then(|text| text.split_once('@')).map(|(_, address)| address.to_owned());
        return Verdict::Redirect { leader: address.filter(|address| !address.is_empty()) };
    }
    match status.code() {
        Code::Aborted if read_fencing_index(status.metadata()).is_some() => Verdict::Fenced,
        Code::FailedPrecondition if status.message().contains(headers::OTHER_CLUSTER) => Verdict::OtherCluster,
        Code::FailedPrecondition => Verdict::Foreign,
        Code::PermissionDenied if status.metadata().contains_key(REVOKED_KEY) => Verdict::Foreign,
        Code::Unavailable if never_connected(status) => Verdict::NotSent,
        Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Unknown | Code::Aborted => Verdict::Lost,
        // A status with a source comes from the transport, such as an HTTP/2 GOAWAY, and not from the coordinator.
        Code::ResourceExhausted | Code::Internal if std::error::Error::source(status).is_some() => Verdict::Lost,
        Code::Ok
        | Code::InvalidArgument
        | Code::NotFound
        | Code::AlreadyExists
        | Code::PermissionDenied
        | Code::ResourceExhausted
        | Code::OutOfRange
        | Code::Internal
        | Code::DataLoss => Verdict::Refused,
        Code::Unimplemented | Code::Unauthenticated => Verdict::Unusable,
    }
}

/// Whether the call failed to connect, so that nothing was sent.
fn never_connected(status: &Status) -> bool {
    let mut cause: Option<&(dyn std::error::Error + 'static)> = std::error::Error::source(status);
    while let Some(error) = cause {
        // Includes a failed TLS handshake.
        if error.is::<tonic::ConnectError>() {
            return true;
        }
        if let Some(io) = error.downcast_ref::<std::io::Error>() {
            use std::io::ErrorKind::{
                AddrNotAvailable, ConnectionRefused, HostUnreachable, NetworkUnreachable, TimedOut,
            };
            return matches!(
                io.kind(),
                ConnectionRefused | TimedOut | HostUnreachable | NetworkUnreachable | AddrNotAvailable
            );
        }
        cause = error.source();
    }
    false
}

/// The message and its innermost cause. The `Display` of a status has Rust's debug output.
pub(crate) fn reason(status: &Status) -> String {
    let message = if status.message().is_empty() { status.code().description() } else { status.message() };
    let innermost = std::iter::successors(std::error::Error::source(status), |cause| (*cause).source()).last();
    match innermost.map(ToString::to_string) {
        Some(cause) if !message.contains(&cause) => format!("{message}: {cause}"),
        Some(_) | None => message.to_owned(),
    }
}

const LEADER_KEY: &str = "thalweg-leader";
const REREAD_PAUSE: Duration = Duration::from_millis(500);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// HTTP/2 sends one window per round trip: about 100 MB/s at 150 ms.
const STREAM_WINDOW_BYTES: u32 = 16 << 20;
/// Several stream windows, so that an unread feed does not block other responses.
const CONNECTION_WINDOW_BYTES: u32 = 64 << 20;
/// The coordinator reads a ping only after the joins that were sent before it.
const BACKLOG_PING_TIMEOUT: Duration = Duration::from_secs(10);
const KEEP_ALIVE: Duration = Duration::from_secs(3);

#[cfg(test)]
mod tests {
    use super::*;

    fn coordinators() -> CoordinatorClient {
        CoordinatorClient::new(["a", "a", "b", "c"].map(str::to_owned).to_vec())
    }

    fn next(coordinators: &CoordinatorClient) -> String {
        coordinators.address(&coordinators.state.lock().unwrap()).unwrap().to_owned()
    }

    fn redirect(leader: &str) -> Verdict {
        Verdict::Redirect { leader: Some(leader.to_owned()) }
    }

    #[test]
    fn a_transport_failure_is_retriable_and_a_refusal_is_not() {
        for mut status in [Status::resource_exhausted("too_many_resets"), Status::internal("protocol error")] {
            assert!(matches!(verdict(&status), Verdict::Refused));
            status.set_source(std::sync::Arc::new(std::io::Error::other("connection closed")));
            assert!(matches!(verdict(&status), Verdict::Lost));
        }
    }

    /// Goal: brokers that lose the leader at the same moment spread their retries, and none waits longer for that.
    #[tokio::test]
    async fn two_brokers_do_not_retry_in_step() {
        let logged_waits = async || {
            let log = tempfile::NamedTempFile::new().unwrap();
            let logger = tracing_subscriber::fmt().with_max_level(tracing::Level::TRACE).with_ansi(false);
            let _logging = tracing::subscriber::set_default(logger.with_writer(log.reopen().unwrap()).finish());
            let mut no_leader = Status::unavailable("no leader");
            no_leader.metadata_mut().insert(LEADER_KEY, "".parse().unwrap());
            let mut failures = std::iter::repeat_n(no_leader, 4);
            let call = |_| std::future::ready(failures.next().map_or(Ok(tonic::Response::new(())), Err));
            coordinators().call_on(Lane::Cluster, Duration::from_secs(3_600), call).await.unwrap();
            let log = std::fs::read_to_string(log).unwrap();
            Vec::from_iter(log.lines().filter_map(|line| line.split_once("wait_us=")?.1.parse::<u64>().ok()))
        };
        let (one, other) = (logged_waits().await, logged_waits().await);
        assert_ne!(one, other);
        assert!((0..4).all(|n| one[n].max(other[n]) <= 10_000 << n), "{one:?} {other:?}");
    }

    #[test]
    fn a_silent_coordinator_is_not_tried_again_before_the_others() {
        let coordinators = coordinators();
        let mut asked = Vec::new();
        for _ in 0..4 {
            asked.push(next(&coordinators));
            coordinators.learn(asked.last().unwrap(), &Verdict::Lost);
        }
        assert_eq!(asked, ["a", "b", "c", "a"]);
    }

    #[test]
    fn coordinators_that_joined_later_are_tried_when_the_seeds_are_down() {
        let coordinators = CoordinatorClient::new(vec!["a".to_owned()]);
        coordinators.know(vec!["a".to_owned(), "d".to_owned()]);
        let mut asked = Vec::new();
        for _ in 0..3 {
            asked.push(next(&coordinators));
            coordinators.learn(asked.last().unwrap(), &Verdict::Lost);
        }
        assert_eq!(asked, ["a", "d", "a"]);
    }

    /// Goal: late failures do not discard a newer leader. Method: many calls to a leader that fell silent end after one
    /// of them found the new one.
    #[test]
    fn late_failures_of_the_silent_leader_do_not_forget_the_new_one() {
        let coordinators = coordinators();
        coordinators.learn("a", &redirect("b"));
        assert_eq!(next(&coordinators), "b");
        coordinators.learn("b", &Verdict::Lost);
        assert_eq!(next(&coordinators), "a");
        coordinators.learn("a", &redirect("c"));
        for _ in 0..5 {
            coordinators.learn("b", &Verdict::Lost);
            coordinators.learn("b", &redirect("b"));
            coordinators.learn("a", &redirect("b"));
            assert_eq!(next(&coordinators), "c");
        }
        coordinators.learn("c", &redirect("a"));
        assert_eq!(next(&coordinators), "a");
    }
}
