//! The gRPC service for transactions.

use futures_util::stream::{self, BoxStream, StreamExt};
use prost::Message;
use thalweg_model::NodeId;
use thalweg_proto::v1::transaction_command::Action;
use thalweg_proto::v1::transactions_server::Transactions;
use thalweg_proto::v1::{
    AbortTransactionRequest, AddToTransactionRequest, AddToTransactionResponse, DescribeTransactionsRequest,
    DescribeTransactionsResponse, EndTransactionRequest, GroupCommitResult, InitTransactionsRequest, KafkaError,
    ListTransactionsRequest, ListTransactionsResponse, MarkerBatch, ProducerResponse, ReportMarkersRequest,
    ReportMarkersResponse, ResolveTransactionsRequest, ResolveTransactionsResponse, StageOffsetsRequest,
    WatchMarkersRequest,
};
use tonic::{Request, Response, Status};

use super::{Services, mismatch, refusal};
use crate::registry::outcome::Outcome;
use crate::registry::transactions::queries;
use crate::session::events::{Call, Reply};
use crate::shell::grpc::access::require_broker;

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl Transactions for Services {
    type WatchMarkersStream = BoxStream<'static, Result<MarkerBatch, Status>>;

    async fn init_transactions(&self, request: Request<InitTransactionsRequest>) -> Answer<ProducerResponse> {
        run(self, Action::Init(request.into_inner())).await.map(producer_response)
    }

    async fn add_to_transaction(&self, request: Request<AddToTransactionRequest>) -> Answer<AddToTransactionResponse> {
        Ok(Response::new(match run(self, Action::Add(request.into_inner())).await? {
            Outcome::AddedToTransaction(response) => response,
            other => {
                AddToTransactionResponse { error: Some(refusal(other)), transaction_number: -1, missing: Vec::new() }
            }
        }))
    }

    async fn stage_offsets(&self, request: Request<StageOffsetsRequest>) -> Answer<GroupCommitResult> {
        let count = request.get_ref().commit.as_ref().map_or(0, |commit| commit.offsets.len());
        Ok(Response::new(match run(self, Action::Stage(request.into_inner())).await? {
            Outcome::Committed(result) => result,
            other => {
                // Only the first carries the message, which may quote a long group id.
                let first = refusal(other);
                let rest = std::iter::repeat(KafkaError { code: first.code, message: String::new() });
                GroupCommitResult {
                    errors: std::iter::once(first).chain(rest).take(count).collect(),
                    reset: Vec::new(),
                }
            }
        }))
    }

    async fn end_transaction(&self, request: Request<EndTransactionRequest>) -> Answer<ProducerResponse> {
        run(self, Action::End(request.into_inner())).await.map(producer_response)
    }

    async fn abort_transaction(&self, request: Request<AbortTransactionRequest>) -> Answer<ProducerResponse> {
        run(self, Action::Abort(request.into_inner())).await.map(producer_response)
    }

    async fn watch_markers(&self, request: Request<WatchMarkersRequest>) -> Answer<Self::WatchMarkersStream> {
        require_broker(&request, request.get_ref().broker_id)?;
        let broker = NodeId(request.get_ref().broker_id);
        let Reply::PollMarkers(Some((id, first))) = self.ask(Call::PollMarkers { broker, stream: None }).await? else {
            return Err(Status::aborted("the broker has opened a newer stream"));
        };
        let rest = stream::unfold(self.sessions.clone(), move |sessions| async move {
            let reply = sessions.call(Call::PollMarkers { broker, stream: Some(id) }).await;
            let Ok(Reply::PollMarkers(Some((_, batch)))) = reply else { return None };
            Some((batch, sessions))
        });
        Ok(Response::new(stream::iter([first]).chain(rest.fuse()).map(Ok).boxed()))
    }

    async fn report_markers(&self, request: Request<ReportMarkersRequest>) -> Answer<ReportMarkersResponse> {
        self.ask(Call::ReportMarkers(request.into_inner())).await?;
        Ok(Response::new(ReportMarkersResponse {}))
    }

    async fn resolve_transactions(
        &self,
        request: Request<ResolveTransactionsRequest>,
    ) -> Answer<ResolveTransactionsResponse> {
        let open = &request.get_ref().transactions;
        // The query's barrier matters: an outdated state would lack a transaction that has just started, and would abort it.
        let resolved = self.sized_query(
            |_| open.len(),
            |machine| open.iter().map(|open| queries::resolve(machine.state(), open)).collect(),
        );
        Ok(Response::new(ResolveTransactionsResponse { transactions: resolved.await? }))
    }

    async fn describe_transactions(
        &self,
        request: Request<DescribeTransactionsRequest>,
    ) -> Answer<DescribeTransactionsResponse> {
        self.query(|machine| {
            let (mut transactions, mut bytes) = (Vec::new(), 0);
            for id in &request.get_ref().transactional_ids {
                let described = queries::describe(machine.state(), id);
                bytes += described.encoded_len();
                if bytes > DESCRIBED_BYTES_MAX {
                    return Err(Status::invalid_argument(
                        "the response would exceed 16 MiB; describe fewer ids at once",
                    ));
                }
                transactions.push(described);
            }
            Ok(Response::new(DescribeTransactionsResponse { transactions }))
        })
        .await?
    }

    async fn list_transactions(&self, request: Request<ListTransactionsRequest>) -> Answer<ListTransactionsResponse> {
        let listed =
            self.query(|machine| queries::list(machine.state(), request.get_ref(), self.clock.bounds().latest));
        Ok(Response::new(listed.await?))
    }
}

async fn run(services: &Services, action: Action) -> Result<Outcome, Status> {
    match services.ask(Call::Transaction(action)).await? {
        Reply::Transaction(outcome) => Ok(outcome),
        _ => Err(mismatch("a transaction request")),
    }
}

fn producer_response(outcome: Outcome) -> Response<ProducerResponse> {
    Response::new(match outcome {
        Outcome::Producer(response) => response,
        other => ProducerResponse { error: Some(refusal(other)), producer_id: -1, producer_epoch: -1 },
    })
}

const DESCRIBED_BYTES_MAX: usize = 16 << 20;
