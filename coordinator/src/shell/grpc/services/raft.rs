//! The gRPC service for other coordinators.

use std::io::{self, Seek, SeekFrom, Write};
use std::sync::Arc;

use openraft::Snapshot;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use thalweg_proto::v1;
use thalweg_proto::v1::raft_server::Raft as RaftService;
use tokio::sync::mpsc;
use tonic::{Request, Response, Status, Streaming};

use crate::shell::grpc::access::require_coordinator;
use crate::shell::membership::vote_guard::describe;
use crate::shell::raft::addresses::Introduction;
use crate::shell::raft::callers::{Caller, RECALL, Recall};
use crate::shell::raft::codec::{invalid, log_id_from, vote_to};
use crate::shell::raft::identity::{Identity, Refusal};
use crate::shell::raft::network::{BROKER, PADDING, PART_BYTES, SUPERSEDED};
use crate::shell::raft::proposer::Raft;
use crate::shell::raft::rpc_codec as codec;
use crate::store::{KvStore, SnapshotFile};

pub(crate) struct RaftPeers {
    pub raft: Raft,
    pub me: Arc<Identity>,
    pub store: Arc<dyn KvStore>,
    /// As configured, for [`v1::IdentifyResponse`].
    pub peers: Vec<String>,
    pub levels: v1::Levels,
    pub file_min_isr: Option<i32>,
}

#[tonic::async_trait]
impl RaftService for RaftPeers {
    async fn append(
        &self,
        request: Request<v1::RaftAppendRequest>,
    ) -> Result<Response<v1::RaftAppendResponse>, Status> {
        require_coordinator(&request, sender(request.get_ref().parties.as_ref()))?;
        let request = request.into_inner();
        self.admit(request.parties.as_ref())?;
        let request = codec::append_from(request).map_err(|cause| malformed(&cause))?;
        let answer = self.raft.append_entries(request).await.map_err(|cause| stopped(&cause))?;
        Ok(Response::new(codec::appended_to(&answer)))
    }

    async fn vote(&self, request: Request<v1::RaftVoteRequest>) -> Result<Response<v1::RaftVoteResponse>, Status> {
        require_coordinator(&request, sender(request.get_ref().parties.as_ref()))?;
        let request = request.into_inner();
        self.admit(request.parties.as_ref())?;
        let asked = codec::vote_request_from(&request).map_err(|cause| malformed(&cause))?;
        if !self.me.may_vote_for(asked.last_log_id) {
            return Err(Status::unavailable("this coordinator casts no vote until it has caught up"));
        }
        let answer = if request.pre_vote { self.raft.pre_vote(asked).await } else { self.raft.vote(asked).await };
        Ok(Response::new(codec::voted_to(&answer.map_err(|cause| stopped(&cause))?)))
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::RaftTransferRequest>,
    ) -> Result<Response<v1::RaftTransferResponse>, Status> {
        require_coordinator(&request, sender(request.get_ref().parties.as_ref()))?;
        let request = request.into_inner();
        self.admit(request.parties.as_ref())?;
        let vote = codec::required_vote(request.from_leader.as_ref()).map_err(|cause| malformed(&cause))?;
        let last = request.last_log_id.as_ref().map(log_id_from);
        let answer = self.raft.handle_transfer_leader(TransferLeaderRequest::new(vote, request.to_node_id, last)).await;
        let accepted = answer.map_err(|cause| stopped(&cause))?.is_ok();
        Ok(Response::new(v1::RaftTransferResponse { accepted }))
    }

    async fn install_snapshot(
        &self,
        mut request: Request<Streaming<v1::RaftSnapshotPart>>,
    ) -> Result<Response<v1::RaftSnapshotResponse>, Status> {
        let Some(v1::RaftSnapshotPart { start: Some(start), .. }) = request.get_mut().message().await? else {
            return Err(Status::invalid_argument("a snapshot begins with what it is"));
        };
        require_coordinator(&request, sender(start.parties.as_ref()))?;
        self.admit(start.parties.as_ref())?;
        let (vote, meta) = codec::snapshot_meta(&start).map_err(|cause| malformed(&cause))?;
        let snapshot = self.receive(&start, request.get_mut()).await?;
        let answer = self.raft.install_full_snapshot(vote, Snapshot { meta, snapshot }).await;
        let vote = answer.map_err(|cause| stopped(&cause))?.vote;
        Ok(Response::new(v1::RaftSnapshotResponse { vote: Some(vote_to(&vote)) }))
    }

    async fn identify(&self, request: Request<v1::IdentifyRequest>) -> Result<Response<v1::IdentifyResponse>, Status> {
        let recall = request.metadata().get(RECALL).and_then(|text| text.to_str().ok()?.parse::<Recall>().ok());
        if let Some(recall) = recall.filter(|recall| Some(recall.cluster_id) != self.me.cluster_id()) {
            self.me.callers.note(Caller::Cluster(recall.cluster_id));
            if recall.coordinator_id == self.me.node_id {
                self.me.callers.recall.send_replace(Some(recall));
            }
        }
        let leader = self.raft.metrics().borrow_watched().current_leader.unwrap_or(0);
        let mut response = Response::new(v1::IdentifyResponse {
            peers: self.peers.clone(),
            leader,
            levels: Some(self.levels),
            file_min_isr: self.file_min_isr,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            ..describe(&self.raft, &self.me)
        });

        if let Some(caller) = Introduction::read(request.metadata())
            && Some(caller.cluster_id) == self.me.cluster_id()
            && caller.id != self.me.node_id
            && require_coordinator(&request, caller.id).is_ok()
        {
            self.me.stops.called(caller.id, request.metadata());
            self.me.addresses.introduced(caller, self.me.positions.recovery_index(), response.metadata_mut());
        }
        if let Some(broker) = *self.me.broker.lock() {
            response.metadata_mut().insert(BROKER, broker.0.into());
        }
        if let Some(padding) = request.metadata().get(PADDING) {
            response.metadata_mut().insert(PADDING, padding.clone());
        }
        Ok(response)
    }
}

impl RaftPeers {
    fn admit(&self, parties: Option<&v1::RaftParties>) -> Result<(), Status> {
        let metrics = self.raft.server_metrics();
        let now = metrics.borrow_watched();
        let sender = parties.and_then(|parties| now.membership_config.membership().get_node(&parties.from));
        self.me.admit(parties, sender).map_err(|refusal| {
            let mut status = Status::failed_precondition(refusal.to_string());
            if let Refusal::Superseded { .. } = refusal {
                status.metadata_mut().insert(SUPERSEDED, tonic::metadata::MetadataValue::from_static("1"));
            }
            status
        })
    }

    /// Writes the parts to a file of their own while checking them.
    async fn receive(
        &self,
        start: &v1::RaftSnapshotStart,
        parts: &mut Streaming<v1::RaftSnapshotPart>,
    ) -> Result<SnapshotFile, Status> {
        let (pieces, queue) = mpsc::channel(PARTS_QUEUED);
        let (store, length) = (Arc::clone(&self.store), start.length);
        let writing = tokio::task::spawn_blocking(move || write_parts(&*store, length, queue));
        loop {
            let part = match parts.message().await? {
                None => break,
                Some(part) => part.bytes,
            };
            let Some(bytes) = part else {
                return Err(Status::invalid_argument("a part of a snapshot has bytes"));
            };
            // The channel closes when the writer finds an error, which the writer reports.
            if pieces.send(bytes).await.is_err() {
                break;
            }
        }
        drop(pieces);
        let written = writing.await.map_err(|cause| Status::internal(cause.to_string()))?;
        written.map_err(|cause| malformed(&cause))
    }
}

/// Checks that each part starts where the previous one ended and matches its checksum, and that the total has the
/// announced length. The contents are checked at the installation (REPLICATION R7).
fn write_parts(
    store: &dyn KvStore,
    length: u64,
    mut parts: mpsc::Receiver<v1::RaftSnapshotBytes>,
) -> io::Result<SnapshotFile> {
    let mut file = store.snapshots().create()?;
    let mut position = 0;
    while let Some(part) = parts.blocking_recv() {
        let end = position + part.bytes.len() as u64;
        if part.position != position || end > length || part.bytes.len() > PART_BYTES {
            return Err(invalid(format!("a part of the snapshot is not the one that follows at {position}")));
        }
        if crc32c::crc32c(&part.bytes) != part.crc {
            return Err(invalid(format!("the part of the snapshot at {position} was damaged on its way")));
        }
        file.write_all(&part.bytes)?;
        position = end;
    }
    if position != length {
        return Err(invalid(format!("the snapshot ends at {position} instead of {length}")));
    }
    file.seek(SeekFrom::Start(0))?;
    Ok(file)
}

fn sender(parties: Option<&v1::RaftParties>) -> u64 {
    parties.map_or(0, |parties| parties.from)
}

fn malformed(cause: &io::Error) -> Status {
    Status::invalid_argument(cause.to_string())
}

fn stopped(cause: &impl std::fmt::Display) -> Status {
    Status::unavailable(cause.to_string())
}

const PARTS_QUEUED: usize = 4;

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;
    use crate::store::MemStore;

    fn part(position: u64, bytes: &'static [u8]) -> v1::RaftSnapshotBytes {
        v1::RaftSnapshotBytes { position, bytes: bytes.into(), crc: crc32c::crc32c(bytes) }
    }

    fn written(length: u64, parts: Vec<v1::RaftSnapshotBytes>) -> io::Result<Vec<u8>> {
        let (sender, receiver) = mpsc::channel(parts.len().max(1));
        parts.into_iter().for_each(|part| sender.try_send(part).unwrap());
        drop(sender);
        let mut bytes = Vec::new();
        write_parts(&MemStore::new(), length, receiver)?.read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    #[test]
    fn parts_make_a_snapshot_only_whole_in_order_and_undamaged() {
        assert_eq!(written(5, vec![part(0, b"abc"), part(3, b"de")]).unwrap(), b"abcde");
        assert_eq!(written(0, vec![]).unwrap(), b"");
        let damaged = v1::RaftSnapshotBytes { crc: 1, ..part(0, b"abc") };
        let wrong = [
            (3, vec![damaged]),
            (5, vec![part(0, b"abc")]),
            (5, vec![part(0, b"abc"), part(4, b"de")]),
            (5, vec![part(0, b"abc"), part(0, b"abc")]),
            (4, vec![part(0, b"abc"), part(3, b"de")]),
            (5, vec![part(u64::MAX, b"abc")]),
        ];
        for (length, parts) in wrong {
            assert!(written(length, parts.clone()).is_err(), "{length}: {parts:?}");
        }
    }
}
