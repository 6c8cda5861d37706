//! Follows and changes the schema registry's state at the leading coordinator.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::TryFutureExt;
use futures_util::stream::{self, BoxStream, StreamExt};
use thalweg_node_tls::NodeTls;
use thalweg_proto::v1::schemas_client::SchemasClient;
use thalweg_proto::v1::{
    ReadSchemaPositionRequest, SchemaChange, SchemaChangeResult, SchemaPosition, SchemaUpdate, schema_entry,
};
use tokio::time::timeout;
use tonic::{Response, Status, Streaming};

use super::coordinator_client::{CoordinatorClient, Lane, reason};
use super::rpc::in_time;
use super::stamp::StampedChannel;

/// It opens no connection before its first call. An error is a message, and means that no leader responded.
#[derive(Clone)]
pub struct SchemaClient {
    coordinators: Arc<CoordinatorClient>,
}

impl SchemaClient {
    pub fn new(coordinators: Arc<CoordinatorClient>) -> SchemaClient {
        SchemaClient { coordinators }
    }

    /// For a node without a broker. Its own coordinator, at `address`, redirects to the leader.
    pub fn through(address: String, tls: Option<Arc<NodeTls>>) -> SchemaClient {
        let coordinators = CoordinatorClient::new(vec![address]);
        if let Some(tls) = tls {
            coordinators.tls.get_or_init(|| tls);
        }
        SchemaClient::new(Arc::new(coordinators))
    }

    /// The stream ends after its first error.
    pub fn follow(&self, after: SchemaPosition) -> BoxStream<'static, Result<SchemaUpdate, String>> {
        let client = self.clone();
        let open = async move {
            let call = move |mut client: SchemasClient<StampedChannel>| async move { client.follow(after).await };
            client.call(READ_TIMEOUT, call).await.map(|updates| stream::try_unfold(updates, next))
        };
        open.try_flatten_stream().boxed()
    }

    pub async fn position(&self) -> Result<SchemaPosition, String> {
        let call = |mut client: SchemasClient<StampedChannel>| async move {
            client.read_position(ReadSchemaPositionRequest {}).await
        };
        self.call(READ_TIMEOUT, call).await
    }

    pub async fn change(&self, change: SchemaChange) -> Result<SchemaChangeResult, String> {
        let call = |mut client: SchemasClient<StampedChannel>| {
            let change = change.clone();
            async move { client.change(change).await }
        };
        self.call(CHANGE_TIMEOUT, call).await
    }

    async fn call<T, Fut>(
        &self,
        limit: Duration,
        mut call: impl FnMut(SchemasClient<StampedChannel>) -> Fut,
    ) -> Result<T, String>
    where
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let timed = |channel| in_time(limit, call(SchemasClient::new(channel)));
        self.coordinators.call_on(Lane::Schemas, ELECTION_WAIT, timed).await.map_err(|error| error.to_string())
    }
}

async fn next(mut updates: Streaming<SchemaUpdate>) -> Result<Option<(SchemaUpdate, Streaming<SchemaUpdate>)>, String> {
    let received = timeout(SILENCE_MAX, updates.message()).await;
    let received = received.map_err(|_| "the leading coordinator has stopped sending".to_owned())?;
    Ok(received.map_err(|status| reason(&status))?.map(|update| (detached(update), updates)))
}

/// Decoded bytes share the buffer of the connection, which one stored schema would keep alive.
fn detached(mut update: SchemaUpdate) -> SchemaUpdate {
    for entry in &mut update.entries {
        if let Some(schema_entry::Kind::Schema(schema)) = &mut entry.kind {
            schema.text = Bytes::copy_from_slice(&schema.text);
            schema.digest = Bytes::copy_from_slice(&schema.digest);
        }
    }
    update
}

const ELECTION_WAIT: Duration = Duration::from_secs(5);
const READ_TIMEOUT: Duration = Duration::from_secs(5);
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// Several of the leader's heartbeats.
const SILENCE_MAX: Duration = Duration::from_secs(15);
