//! The gRPC client for calls to other coordinators. It reuses its connections.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::future::Future;
use std::io::{self, Read, Seek, SeekFrom};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::stream::FuturesUnordered;
use futures_util::{Stream, StreamExt};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::v2::RaftNetworkV2;
use openraft::network::{RPCOption, stream_append_sequential};
use openraft::raft::{AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse};
use openraft::raft::{TransferLeaderRequest, TransferLeaderResponse};
use openraft::type_config::alias::SnapshotOf;
use openraft::{OptionalSend, RaftNetworkFactory};
use parking_lot::Mutex;
use prost::Message;
use thalweg_model::growing_timeout::GrowingTimeout;
use thalweg_node_tls::{NodeTls, REVOKED_KEY};
use thalweg_proto::v1;
use thalweg_proto::v1::raft_client::RaftClient;
use thalweg_world::lasting::{LEADER_CHANGE, Lasting, PLANNED_RESTART};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};
use tracing::{info, warn};

use super::addresses::Introduction;
use super::appends::Appends;
use super::callers::{RECALL, Recall};
use super::codec::{log_id_to, vote_to};
use super::identity::Identity;
use super::rpc_codec as raft;
use super::stops::Stops;
use super::types::{CoordinatorNode, TypeConfig, Vote};
use crate::store::SnapshotFile;
use crate::timing::{RaftTiming, append_timeout};

/// Connections to the other coordinators. Cheap to clone; clones share them.
#[derive(Clone)]
pub(crate) struct Network {
    me: Arc<Identity>,
    timing: RaftTiming,
    tls: Option<Arc<NodeTls>>,
    shared: Arc<Mutex<Shared>>,
}

#[derive(Default)]
struct Shared {
    channels: BTreeMap<(String, Lane, Option<u64>), Channel>,
    /// Nodes whose last answer was a refusal.
    refusals: BTreeSet<u64>,
    /// By id: failed and refused calls.
    failures: BTreeMap<u64, Lasting>,
    /// Nodes whose last failure followed a planned stop.
    stopped: BTreeSet<u64>,
    /// By address: failures of authentication.
    unauthenticated: BTreeMap<String, Lasting>,
    /// Nodes whose last call failed.
    unreachable: BTreeSet<u64>,
    /// By id: the identity and address of a node that identified itself while Raft's requests to it were failing.
    ///
    /// This address overrides the membership's. The membership cannot change without a quorum, and openraft keeps using the
    /// old address after a change until the leader changes.
    located: BTreeMap<u64, (Bytes, String)>,
}

/// Heartbeats must not wait behind entries, nor entries behind a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Lane {
    Log,
    /// Also votes and other small requests.
    Heartbeat,
    Snapshot,
    /// A padded probe blocks its connection if the path loses large packets.
    Probe,
    /// TCP pauses ever longer within one attempt to connect, and an empty founder listens only briefly (REPLICATION R9).
    Recall,
}

impl Lane {
    fn connect_timeout(self, timing: RaftTiming) -> Duration {
        if self == Lane::Recall { timing.election_timeout() } else { timing.connect_timeout() }
    }
}

/// One lane to one node.
pub(crate) struct Peer {
    network: Network,
    id: u64,
    node: CoordinatorNode,
    lane: Lane,
    heartbeat_timeout: GrowingTimeout,
}

impl Network {
    pub(crate) fn new(me: Arc<Identity>, timing: RaftTiming, tls: Option<Arc<NodeTls>>) -> Network {
        Network { me, timing, tls, shared: Arc::default() }
    }

    /// Asks the node at `address` to identify itself.
    ///
    /// # Errors
    /// No node answers in time.
    pub(crate) async fn identify(&self, address: &str) -> Result<v1::IdentifyResponse, Status> {
        let mut client = RaftClient::new(self.channel(address, Lane::Heartbeat, None)?);
        let response = client.identify(self.introduction(address)).await;
        let (headers, node, _) = response.inspect_err(|status| self.note_refusal(address, status))?.into_parts();
        let refusals = self.shared.lock().unauthenticated.remove(address);
        if let Some(lasted_seconds) = refusals.and_then(|refusals| refusals.ended()) {
            info!(address, lasted_seconds, "authentication with a coordinator works again");
        }

        let is_ours = self.me.cluster().as_ref() == Some(&node.cluster_id);
        if is_ours && node.id != self.me.node_id {
            self.me.addresses.answered(address, &node, &headers).await;
        }
        if is_ours && self.is_failing(node.id) {
            let mut shared = self.shared.lock();
            shared.located.insert(node.id, (node.identity.clone(), address.to_owned()));
        }
        Ok(node)
    }

    /// The broker in the process of coordinator `id`. `None` also if it does not answer, or its version does not say.
    pub(crate) async fn broker_beside(&self, id: u64, address: &str) -> Option<thalweg_model::NodeId> {
        let mut client = RaftClient::new(self.channel(address, Lane::Heartbeat, None).ok()?);
        let request = timed(v1::IdentifyRequest {}, self.timing.election_timeout() * 2);
        let (headers, node, _) = client.identify(request).await.ok()?.into_parts();
        let is_other = node.id != id || (!node.cluster_id.is_empty() && self.me.cluster() != Some(node.cluster_id));
        headers.get(BROKER).filter(|_| !is_other)?.to_str().ok()?.parse().ok().map(thalweg_model::NodeId)
    }

    fn introduction(&self, address: &str) -> Request<v1::IdentifyRequest> {
        let mut request = timed(v1::IdentifyRequest {}, self.timing.election_timeout() * 2);
        if let Some(cluster_id) = self.me.cluster_id() {
            let (id, own) = (self.me.node_id, self.me.addresses.own_or(""));
            let recovery_index = self.me.positions.recovery_index();
            Introduction { cluster_id, id, recovery_index, address: own, called: address.to_owned() }
                .write(request.metadata_mut());
            self.me.stops.introduce(request.metadata_mut());
        }
        request
    }

    /// Tells the coordinator at `address` that this one stops in order. If that fails, it logs the stop as a fault.
    pub(crate) async fn announce_stop(&self, address: &str) {
        let Ok(channel) = self.channel(address, Lane::Heartbeat, None) else { return };
        let (mut client, mut request) = (RaftClient::new(channel), self.introduction(address));
        Stops::announce(request.metadata_mut());
        let _ = tokio::time::timeout(self.timing.election_timeout(), client.identify(request)).await;
    }

    /// Whether coordinator `id` exchanges packets of full size at an address, within an election timeout.
    pub(crate) async fn probe(&self, id: u64, address: &str) -> bool {
        let padding = "X".repeat(PADDING_BYTES).parse();
        let (Ok(channel), Ok(padding)) = (self.channel(address, Lane::Probe, None), padding) else { return false };
        let mut request = Request::new(v1::IdentifyRequest {});
        request.metadata_mut().insert(PADDING, padding);

        // The call outlives a late probe, so that the next one finds a connection.
        let call = async move { RaftClient::new(channel).identify(request).await };
        let call = tokio::spawn(tokio::time::timeout(self.timing.connect_timeout(), call));
        let Ok(Ok(Ok(Ok(response)))) = tokio::time::timeout(self.timing.election_timeout(), call).await else {
            return false;
        };
        let node = response.into_inner();
        node.id == id && Some(node.cluster_id) == self.me.cluster()
    }

    /// Sends `recall` to the node at an address, and returns whether that is a coordinator of this cluster.
    pub(crate) async fn recall(&self, address: &str, recall: &Recall) -> bool {
        let channel = self.channel(address, Lane::Recall, None);
        let (Ok(channel), Ok(header)) = (channel, recall.to_string().parse()) else { return false };
        let mut request = timed(v1::IdentifyRequest {}, self.timing.election_timeout() * 2);
        request.metadata_mut().insert(RECALL, header);
        let response = RaftClient::new(channel).identify(request).await;
        response.is_ok_and(|response| response.get_ref().cluster_id == recall.cluster_id.0[..])
    }

    /// Whether the last request to a node failed or was refused.
    pub(crate) fn is_failing(&self, id: u64) -> bool {
        let shared = self.shared.lock();
        shared.unreachable.contains(&id) || shared.refusals.contains(&id)
    }

    /// A connection for other calls than Raft's.
    ///
    /// # Errors
    /// The address is invalid.
    pub(crate) fn connection(&self, address: &str) -> Result<Channel, Status> {
        self.channel(address, Lane::Heartbeat, None)
    }

    /// With TLS and `id`, only that coordinator is accepted at the address.
    fn channel(&self, address: &str, lane: Lane, id: Option<u64>) -> Result<Channel, Status> {
        let id = id.filter(|_| self.tls.is_some());
        let mut shared = self.shared.lock();
        let key = (address.to_owned(), lane, id);
        if let Some(channel) = shared.channels.get(&key) {
            return Ok(channel.clone());
        }
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .map_err(|cause| Status::invalid_argument(format!("'{address}' is no host:port: {cause}")))?;
        let timeout = self.timing.election_timeout();
        // A ping queues behind the data in the socket's buffer.
        let ping_timeout = if matches!(lane, Lane::Heartbeat | Lane::Recall) { timeout * 2 } else { timeout * 5 };
        let endpoint = endpoint
            .connect_timeout(lane.connect_timeout(self.timing))
            .tcp_nodelay(true)
            .http2_keep_alive_interval(timeout * 2)
            .keep_alive_timeout(ping_timeout)
            .keep_alive_while_idle(true);
        let channel = thalweg_node_tls::channel_to(endpoint, self.tls.as_ref(), id);
        // With this many channels, most lead to former peers. Calls in flight keep their channels, and the next ones
        // connect again.
        if shared.channels.len() >= CHANNELS_MAX {
            shared.channels.clear();
        }
        shared.channels.insert(key, channel.clone());
        Ok(channel)
    }

    /// Whether the last call to a node failed.
    pub(crate) fn is_unreachable(&self, id: u64) -> bool {
        self.shared.lock().unreachable.contains(&id)
    }

    fn reached(&self, id: u64) {
        let mut shared = self.shared.lock();
        if let Some(lasted_seconds) = shared.failures.get(&id).and_then(Lasting::ended) {
            info!(coordinator = id, lasted_seconds, "another coordinator answers again");
        }
        shared.unreachable.remove(&id);
        shared.stopped.remove(&id);
        shared.refusals.remove(&id);
    }

    /// Ends this node if its certificate is revoked, and logs other failures of authentication.
    fn note_refusal(&self, address: &str, status: &Status) {
        let mut shared = self.shared.lock();
        if status.metadata().contains_key(REVOKED_KEY) {
            self.me.fail(self.me.refused(status.message().to_owned()));
        } else if thalweg_node_tls::is_refusal(status)
            && let Some(lasted_seconds) =
                shared.unauthenticated.entry(address.to_owned()).or_default().failed_for(LEADER_CHANGE)
        {
            warn!(
                address,
                lasted_seconds,
                reason = status_text(status),
                "authentication with a coordinator failed; check node.tls.dir on both"
            );
        }
    }

    /// Records a failed call. A refusal may end this node.
    fn note(&self, id: u64, status: &Status) {
        if status.metadata().contains_key(SUPERSEDED) {
            self.me.fail_as_outdated(status.message().to_owned());
        }
        let mut shared = self.shared.lock();
        if status.code() == Code::FailedPrecondition {
            shared.refusals.insert(id);
            if let Some(lasted_seconds) =
                shared.failures.entry(id).or_default().failed_as(status.message(), Duration::ZERO)
            {
                warn!(
                    coordinator = id,
                    reason = status.message(),
                    lasted_seconds,
                    "another coordinator refuses to work with this one"
                );
            }
            return;
        }

        shared.unreachable.insert(id);
        // If this node's own certificate is revoked, it ends and says why.
        if status.metadata().contains_key(REVOKED_KEY) {
            return;
        }
        let is_planned = self.me.stops.is_planned(id);
        if is_planned && shared.stopped.insert(id) {
            info!(coordinator = id, "another coordinator has stopped");
        } else if !is_planned && shared.stopped.remove(&id) {
            // It has started again, and the time of its stop does not count.
            shared.failures.remove(&id);
        }
        let grace = if is_planned { PLANNED_RESTART } else { SILENCE_GRACE };
        if let Some(lasted_seconds) = shared.failures.entry(id).or_default().failed_for(grace) {
            warn!(
                coordinator = id,
                reason = status_text(status),
                lasted_seconds,
                "another coordinator does not answer"
            );
        }
    }

    fn peer(&self, id: u64, node: &CoordinatorNode, lane: Lane) -> Peer {
        Peer { network: self.clone(), id, node: node.clone(), lane, heartbeat_timeout: GrowingTimeout::default() }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, node: &CoordinatorNode) -> Peer {
        self.peer(target, node, Lane::Log)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &CoordinatorNode) -> Peer {
        self.peer(target, node, Lane::Heartbeat)
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &CoordinatorNode) -> Peer {
        self.peer(target, node, Lane::Snapshot)
    }
}

/// Answers in the order of the requests.
type Appending<'s> = BoxFuture<'s, Result<BoxStream<'s, Appended>, RPCError<TypeConfig>>>;
type Appended = Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>;

impl Peer {
    fn address(&self) -> String {
        let shared = self.network.shared.lock();
        let located = shared.located.get(&self.id).filter(|(identity, _)| *identity == self.node.identity);
        located.map_or(&self.node.address, |(_, address)| address).clone()
    }

    /// Awaits a request under a deadline that includes connecting, and records whether the node responded.
    async fn response<T>(
        &self,
        limit: Duration,
        request: impl Future<Output = Result<tonic::Response<T>, Status>>,
    ) -> Result<T, RPCError<TypeConfig>> {
        let late = |_| Err(Status::deadline_exceeded(format!("no response within {} ms", limit.as_millis())));
        let response = tokio::time::timeout(limit, request).await.unwrap_or_else(late);
        let response = response.map_err(|status| self.failed(&status))?;
        self.network.reached(self.id);
        Ok(response.into_inner())
    }

    fn client(&self, lane: Lane) -> Result<RaftClient<Channel>, RPCError<TypeConfig>> {
        let channel =
            self.network.channel(&self.address(), lane, Some(self.id)).map_err(|status| self.failed(&status))?;
        Ok(RaftClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX))
    }

    fn parties(&self) -> v1::RaftParties {
        self.network.me.parties(self.id, &self.node)
    }

    fn failed(&self, status: &Status) -> RPCError<TypeConfig> {
        self.network.note(self.id, status);
        let reason = format!("coordinator {} at {}: {}", self.id, self.address(), status_text(status));
        match status.code() {
            // It was busy or slow; asking again soon makes sense.
            Code::DeadlineExceeded | Code::Cancelled => RPCError::Network(NetworkError::from_string(reason)),
            _ => RPCError::Unreachable(Unreachable::from_string(reason)),
        }
    }

    /// openraft waits for one heartbeat at a time. A late one is repeated here, so that a follower whose answers are slow keeps hearing
    /// from its leader. That extends no lease: openraft dates the answer to the moment at which it asked for the first copy.
    async fn heartbeat(
        &mut self,
        message: v1::RaftAppendRequest,
        option: &RPCOption,
    ) -> Result<v1::RaftAppendResponse, RPCError<TypeConfig>> {
        let (usual, began) = (self.network.timing.election_timeout(), Instant::now());
        let limit = self.heartbeat_timeout.of(usual);
        let send = || async {
            let mut request = Request::new(message.clone());
            request.metadata_mut().insert(HEARTBEAT, MetadataValue::from_static("1"));
            self.response(limit, self.client(Lane::Heartbeat)?.append(request)).await
        };

        let answer = {
            let mut copies = FuturesUnordered::new();
            loop {
                copies.push(send());
                if let Ok(Some(answer)) = tokio::time::timeout(option.hard_ttl(), copies.next()).await {
                    break answer;
                }
            }
        };
        self.heartbeat_timeout.record(usual, began.elapsed(), answer.is_ok());
        answer
    }

    async fn ask_for_vote(
        &mut self,
        request: &VoteRequest<TypeConfig>,
        pre_vote: bool,
        limit: Duration,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = raft::vote_request_to(self.parties(), request, pre_vote);
        let answer = self.response(limit, self.client(Lane::Heartbeat)?.vote(request)).await?;
        raft::voted_from(&answer).map_err(|cause| nonsense(&cause))
    }
}

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = SnapshotFile;

    fn stream_append<'s, S>(&'s mut self, requests: S, option: RPCOption) -> Appending<'s>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        match self.lane {
            Lane::Log => stream_append_sequential(self, Appends::new(requests), option),
            Lane::Heartbeat | Lane::Snapshot | Lane::Probe | Lane::Recall => {
                stream_append_sequential(self, requests, option)
            }
        }
    }

    async fn append_entries(&mut self, request: AppendEntriesRequest<TypeConfig>, option: RPCOption) -> Appended {
        let message = raft::append_to(self.parties(), &request);
        let answer = if self.lane == Lane::Heartbeat {
            self.heartbeat(message, &option).await?
        } else {
            let limit = append_timeout(self.network.timing.election_timeout(), message.encoded_len());
            self.response(limit, self.client(self.lane)?.append(message)).await?
        };
        let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
        raft::append_result_from(&answer, request.prev_log_id, last).map_err(|cause| nonsense(&cause))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        // A voter syncs before it responds, which may take longer than the deadline that openraft suggests.
        self.ask_for_vote(&request, false, self.network.timing.vote_timeout()).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ask_for_vote(&request, true, option.hard_ttl()).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, SnapshotFile>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let (meta, mut file) = (snapshot.meta, snapshot.snapshot);
        let length = length(&mut file).map_err(|cause| StreamingError::Network(NetworkError::new(&cause)))?;
        let start = raft::snapshot_start(self.parties(), &vote, &meta, length);
        let (parts, queue) = mpsc::channel(PARTS_QUEUED);
        let reading = tokio::task::spawn_blocking(move || read_parts(start, file, &parts));
        let mut client = self.client(self.lane)?;
        // No deadline: a dead connection is detected anyway, and the call ends with the replication to this node.
        let sending = client.install_snapshot(ReceiverStream::new(queue));
        let answer = tokio::select! {
            biased;
            closed = cancel => return Err(StreamingError::Closed(closed)),
            answer = sending => answer,
        };
        let read = reading.await.map_err(io::Error::other).flatten();
        read.map_err(|cause| StreamingError::Network(NetworkError::new(&cause)))?;
        let answer = answer.map_err(|status| self.failed(&status))?.into_inner();
        let vote = raft::required_vote(answer.vote.as_ref()).map_err(|cause| nonsense(&cause))?;
        Ok(SnapshotResponse::new(vote))
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let message = v1::RaftTransferRequest {
            parties: Some(self.parties()),
            from_leader: Some(vote_to(request.from_leader())),
            to_node_id: *request.to_node_id(),
            last_log_id: request.last_log_id().map(log_id_to),
        };
        let answer = self.client(Lane::Heartbeat)?.transfer_leader(timed(message, option.hard_ttl())).await;
        let accepted = answer.map_err(|status| self.failed(&status))?.into_inner().accepted;
        if accepted {
            return Ok(Ok(()));
        }
        Err(RPCError::Network(NetworkError::from_string("the node was not ready to take the lead over")))
    }
}

/// Reads the snapshot and hands its parts over, one after the other. Ends early without an error when the receiver is
/// gone.
fn read_parts(
    start: v1::RaftSnapshotStart,
    mut file: SnapshotFile,
    parts: &mpsc::Sender<v1::RaftSnapshotPart>,
) -> io::Result<()> {
    if parts.blocking_send(v1::RaftSnapshotPart { start: Some(start), bytes: None }).is_err() {
        return Ok(());
    }
    let mut position = 0;
    loop {
        let mut bytes = Vec::with_capacity(PART_BYTES);
        file.by_ref().take(PART_BYTES as u64).read_to_end(&mut bytes)?;
        if bytes.is_empty() {
            return Ok(());
        }
        let (crc, length) = (crc32c::crc32c(&bytes), bytes.len() as u64);
        let part = v1::RaftSnapshotBytes { position, bytes: bytes.into(), crc };
        if parts.blocking_send(v1::RaftSnapshotPart { start: None, bytes: Some(part) }).is_err() {
            return Ok(());
        }
        position += length;
    }
}

fn length(file: &mut SnapshotFile) -> io::Result<u64> {
    let length = file.seek(SeekFrom::End(0))?;
    file.seek(SeekFrom::Start(0))?;
    Ok(length)
}

fn timed<T>(message: T, limit: Duration) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(limit);
    request
}

/// The status with its underlying causes. The status alone does not show that a connection was refused.
fn status_text(status: &Status) -> String {
    let mut text = status.message().to_owned();
    let mut cause = status.source();
    while let Some(error) = cause {
        text = format!("{text}: {error}");
        cause = error.source();
    }
    text
}

fn nonsense(cause: &io::Error) -> RPCError<TypeConfig> {
    RPCError::Unreachable(Unreachable::new(cause))
}

/// Metadata of a refusal that ends the caller.
pub(crate) const SUPERSEDED: &str = "thalweg-superseded";
/// Metadata of a heartbeat. Without it, releases up to 0.6.0 answer only after they have synced all earlier entries.
const HEARTBEAT: &str = "thalweg-heartbeat";
/// Metadata of a probe, which the response repeats. HTTP/2 does not compress the letter X.
pub(crate) const PADDING: &str = "thalweg-padding";
/// More than a jumbo frame, and less than the 16 KiB that metadata may take.
const PADDING_BYTES: usize = 10_000;
/// The header of an Identify response that has [`Identity::broker`].
pub(crate) const BROKER: &str = "thalweg-broker-beside";
/// Of one part of a snapshot.
pub(crate) const PART_BYTES: usize = 1 << 20;
/// A single late answer is no fault.
const SILENCE_GRACE: Duration = Duration::from_secs(3);
const CHANNELS_MAX: usize = 1_024;
const PARTS_QUEUED: usize = 4;
const ANSWER_BYTES_MAX: usize = 64 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn channels_to_former_peers_are_bounded() {
        let network = Network::new(
            Arc::new(Identity::claim(Arc::new(crate::store::MemStore::new()), 1).unwrap()),
            RaftTiming::default(),
            None,
        );
        for port in 1..=2 * CHANNELS_MAX {
            network.connection(&format!("127.0.0.1:{port}")).unwrap();
        }
        assert!(network.shared.lock().channels.len() <= CHANNELS_MAX);
    }

    #[test]
    fn a_recall_connects_anew_while_an_empty_founder_listens() {
        let timing = RaftTiming::default();
        assert!(Lane::Recall.connect_timeout(timing) < timing.founding_wait());
    }
}
