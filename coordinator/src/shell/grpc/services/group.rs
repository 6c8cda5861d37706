//! The gRPC service to which brokers forward the requests of group members.

use thalweg_model::ErrorCode;
use thalweg_proto::v1::group_server::Group;
use thalweg_proto::v1::{
    CommitRequest, CommitResponse, DeleteOffsetsRequest, DeleteOffsetsResponse, DeleteRequest, DeleteResponse,
    DescribeRequest, DescribeResponse, DescribedGroup, ExplainRequest, ExplainResponse, FetchGroupOffsets,
    FetchOffsetsRequest, FetchOffsetsResponse, FetchedGroup, FetchedOffset, HeartbeatRequest, HeartbeatResponse,
    JoinRequest, JoinResponse, LeaveRequest, LeaveResponse, ListRequest, ListResponse, SyncRequest, SyncResponse,
};
use tonic::{Request, Response, Status};

use super::queries::{Budget, QUICK_ROWS_MAX};
use super::{Services, mismatch};
use crate::registry::state::{CommittedOffset, State};
use crate::registry::{consumers, error, offsets, ok, starts};
use crate::session::events::{Call, Reply};
use crate::session::{LiveGroups, Session, corrections};
use crate::shell::raft::blocking::blocking;

#[tonic::async_trait]
impl Group for Services {
    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinResponse>, Status> {
        let fresh_id = uuid::Uuid::new_v4().to_string();
        match self.ask(Call::Join { request: Box::new(request.into_inner()), fresh_id }).await? {
            Reply::Join(answer) => Ok(Response::new(answer)),
            _ => Err(mismatch("Join")),
        }
    }

    async fn sync(&self, request: Request<SyncRequest>) -> Result<Response<SyncResponse>, Status> {
        match self.ask(Call::Sync(request.into_inner())).await? {
            Reply::Sync(answer) => Ok(Response::new(answer)),
            _ => Err(mismatch("Sync")),
        }
    }

    async fn heartbeat(&self, request: Request<HeartbeatRequest>) -> Result<Response<HeartbeatResponse>, Status> {
        match self.ask(Call::Heartbeat(request.into_inner())).await? {
            Reply::Heartbeat(answer) => Ok(Response::new(answer)),
            _ => Err(mismatch("Heartbeat")),
        }
    }

    async fn leave(&self, request: Request<LeaveRequest>) -> Result<Response<LeaveResponse>, Status> {
        match self.ask(Call::Leave(request.into_inner())).await? {
            Reply::Leave(answer) => Ok(Response::new(answer)),
            _ => Err(mismatch("Leave")),
        }
    }

    async fn commit(&self, request: Request<CommitRequest>) -> Result<Response<CommitResponse>, Status> {
        match self.ask(Call::Commit(request.into_inner())).await? {
            Reply::Commit(answer) => Ok(Response::new(answer)),
            _ => Err(mismatch("Commit")),
        }
    }

    async fn fetch_offsets(
        &self,
        request: Request<FetchOffsetsRequest>,
    ) -> Result<Response<FetchOffsetsResponse>, Status> {
        let FetchOffsetsRequest { groups, require_stable, overtaken } = request.into_inner();
        let rows =
            |state: &State| row_count(state, &groups) + corrections::row_count(state, &overtaken, QUICK_ROWS_MAX);
        // The query's barrier keeps a consumer from being sent back behind what it has committed (REPLICATION Q2).
        let fetched = self.sized_query(rows, |machine| {
            let (state, mut budget) = (machine.state(), Budget::default());
            let mut all = Vec::from_iter(groups.iter().map(|wanted| fetch(state, wanted, require_stable, &mut budget)));
            // A listing of all offsets shows the stored ones, and so any loss.
            let named = all.iter_mut().zip(&groups).filter(|(_, wanted)| !wanted.all);
            named.for_each(|(group, _)| corrections::describe(state, group));
            (all, corrections::overtaken_groups(state, &overtaken))
        });
        let (mut groups, overtaken) = fetched.await?;
        if groups.iter().flat_map(|group| &group.offsets).any(|row| row.is_subscribed) {
            let raised = self.sessions.read(move |session, machine| {
                session.raise_to_log_starts(machine.state(), &mut groups);
                groups
            });
            groups = raised.await.map_err(|cause| self.status(cause))?;
        }
        groups.extend(overtaken);
        Ok(Response::new(FetchOffsetsResponse { groups }))
    }

    async fn describe(&self, request: Request<DescribeRequest>) -> Result<Response<DescribeResponse>, Status> {
        let refused = |group_id, error| DescribedGroup { group_id, error: Some(error), ..Default::default() };
        let groups = self.describe_each(request.into_inner().group_ids, Session::describe_group, refused).await?;
        Ok(Response::new(DescribeResponse { groups }))
    }

    async fn list(&self, request: Request<ListRequest>) -> Result<Response<ListResponse>, Status> {
        self.barrier().await?;
        let _slot = self.shared.queries.slot().await;
        let (view, mut live, mut is_complete) = (self.shared.view(), LiveGroups::default(), false);
        while !is_complete {
            let slice = self.sessions.read(move |session, _| (live.read_slice(session), live));
            (is_complete, live) = slice.await.map_err(|cause| self.status(cause))?;
        }
        Ok(Response::new(blocking(move || {
            let (listed, mut budget) = (live.list(view.state(), &request.into_inner()), Budget::default());
            if listed.groups.iter().all(|group| budget.take(group)) {
                listed
            } else {
                ListResponse { error: Some(Budget::refusal()), groups: Vec::new() }
            }
        })))
    }

    async fn explain(&self, request: Request<ExplainRequest>) -> Result<Response<ExplainResponse>, Status> {
        match self.ask(Call::Explain(request.into_inner())).await? {
            Reply::Explain(answer) => Ok(Response::new(answer)),
            _ => Err(mismatch("Explain")),
        }
    }

    async fn delete(&self, request: Request<DeleteRequest>) -> Result<Response<DeleteResponse>, Status> {
        match self.ask(Call::Delete(request.into_inner())).await? {
            Reply::Delete(answer) => Ok(Response::new(answer)),
            _ => Err(mismatch("Delete")),
        }
    }

    async fn delete_offsets(
        &self,
        request: Request<DeleteOffsetsRequest>,
    ) -> Result<Response<DeleteOffsetsResponse>, Status> {
        match self.ask(Call::DeleteOffsets(request.into_inner())).await? {
            Reply::DeleteOffsets(answer) => Ok(Response::new(answer)),
            _ => Err(mismatch("DeleteOffsets")),
        }
    }
}

/// The offsets that a request reads, with a row for each group and topic. Counting stops above [`QUICK_ROWS_MAX`].
fn row_count(state: &State, groups: &[FetchGroupOffsets]) -> usize {
    let counts = groups.iter().flat_map(|wanted| {
        let stored = state.offsets_of(&wanted.group_id).filter(|_| wanted.all).into_iter().flatten();
        let named = wanted.topics.iter().map(|topic| topic.partitions.len());
        let subscribed = wanted.wants_subscription.then(|| starts::linked::names(state, &wanted.group_id));
        stored
            .map(|(_, partitions)| partitions.len())
            .chain(named)
            .chain(subscribed.into_iter().flatten().map(|_| 0))
            .chain([0])
    });
    counts.take(QUICK_ROWS_MAX + 1).map(|count| count + 1).sum()
}

fn fetch(state: &State, wanted: &FetchGroupOffsets, require_stable: bool, budget: &mut Budget) -> FetchedGroup {
    let id = &wanted.group_id;
    let (stored, are_starts_served) = (state.offsets_of(id), starts::are_served(state, id));
    let is_served = |one: &&CommittedOffset| !one.is_start || are_starts_served;
    let row = |(topic, partition, committed): (&String, &i32, Option<&CommittedOffset>)| {
        let row = if require_stable && offsets::is_unstable(state, id, topic, *partition) {
            let unstable = error(ErrorCode::UnstableOffsetCommit, "an open transaction may change this offset; retry");
            FetchedOffset { error: Some(unstable), ..fetched(topic, *partition, None) }
        } else {
            fetched(topic, *partition, committed)
        };
        if budget.take(&row) { Ok(row) } else { Err(Budget::refusal()) }
    };
    let offsets = consumers::check_fetch(state, wanted).and_then(|()| {
        if wanted.all {
            let topics = stored.into_iter().flatten();
            topics
                .flat_map(|(topic, all)| all.iter().map(move |(index, one)| (topic, index, Some(one))))
                .filter(|(_, _, one)| one.filter(is_served).is_some())
                .map(row)
                .collect()
        } else {
            let named = wanted.topics.iter().flat_map(|named| {
                let all = stored.and_then(|topics| topics.get(&named.topic));
                named
                    .partitions
                    .iter()
                    .map(move |index| (&named.topic, index, all.and_then(|all| all.get(index)).filter(is_served)))
            });
            named.map(row).collect()
        }
    });
    let subscription = wanted.wants_subscription.then(|| starts::linked::report(state, id)).flatten();
    let fits = subscription.as_ref().is_none_or(|one| budget.take(one));
    match offsets.and_then(|offsets| if fits { Ok(offsets) } else { Err(Budget::refusal()) }) {
        Ok(offsets) => FetchedGroup { group_id: id.clone(), error: Some(ok()), offsets, subscription },
        Err(refused) => FetchedGroup { group_id: id.clone(), error: Some(refused), ..FetchedGroup::default() },
    }
}

fn fetched(topic: &str, partition: i32, committed: Option<&CommittedOffset>) -> FetchedOffset {
    FetchedOffset {
        topic: topic.to_owned(),
        partition,
        offset: committed.map_or(-1, |committed| committed.offset),
        leader_epoch: committed.map_or(-1, |committed| committed.leader_epoch),
        metadata: committed.map(|committed| committed.metadata.clone()).unwrap_or_default(),
        error: Some(ok()),
        ..FetchedOffset::default()
    }
}
