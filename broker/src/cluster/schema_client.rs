//! Follows and changes the schema registry's state at the leading coordinator.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt};
use thalweg_model::ErrorCode;
use thalweg_node_tls::NodeTls;
use thalweg_proto::v1::schemas_client::SchemasClient;
use thalweg_proto::v1::{
    KafkaError, ReadSchemaPositionRequest, SchemaChange, SchemaChangeResult, SchemaPosition, SchemaUpdate, schema_entry,
};
use thalweg_proto::{LEVEL_OF_SCHEMAS, SCHEMAS_NEED_LEVEL};
use tokio::time::{sleep, timeout};
use tonic::{Response, Status, Streaming};

use super::coordinator_client::{CoordinatorClient, CoordinatorError, Lane, reason};
use super::rpc::in_time;
use super::stamp::StampedChannel;

/// It opens no connection before its first call. An error is a message, and means that no leader responded.
#[derive(Clone)]
pub struct SchemaClient {
    coordinators: Arc<CoordinatorClient>,
    level: Arc<dyn Fn() -> u32 + Send + Sync>,
}

impl SchemaClient {
    /// `level` gives the cluster's feature level, or 0 until the node knows it.
    pub fn new(coordinators: Arc<CoordinatorClient>, level: Arc<dyn Fn() -> u32 + Send + Sync>) -> SchemaClient {
        SchemaClient { coordinators, level }
    }

    /// For a node without a broker. Its own coordinator, at `address`, redirects to the leader.
    pub fn through(
        address: String,
        tls: Option<Arc<NodeTls>>,
        level: Arc<dyn Fn() -> u32 + Send + Sync>,
    ) -> SchemaClient {
        let coordinators = CoordinatorClient::new(vec![address]);
        if let Some(tls) = tls {
            coordinators.tls.get_or_init(|| tls);
        }
        SchemaClient::new(Arc::new(coordinators), level)
    }

    /// The stream ends after its first error.
    pub fn follow(&self, after: SchemaPosition) -> BoxStream<'static, Result<SchemaUpdate, String>> {
        let start = Following { client: self.clone(), after, updates: None, has_tried: false };
        let updates = stream::try_unfold(start, |mut following| async move {
            let update = following.next().await?;
            Ok::<_, String>(update.map(|update| (update, following)))
        });
        updates.boxed()
    }

    pub async fn position(&self) -> Result<SchemaPosition, String> {
        if self.is_below_level() {
            return Ok(SchemaPosition::default());
        }
        let call = |mut client: SchemasClient<StampedChannel>| async move {
            client.read_position(ReadSchemaPositionRequest {}).await
        };
        Ok(self.call(READ_TIMEOUT, call).await?.unwrap_or_default())
    }

    pub async fn change(&self, change: SchemaChange) -> Result<SchemaChangeResult, String> {
        let call = |mut client: SchemasClient<StampedChannel>| {
            let change = change.clone();
            async move { client.change(change).await }
        };
        Ok(self.call(CHANGE_TIMEOUT, call).await?.unwrap_or_else(|| {
            let (code, message) = (ErrorCode::UnsupportedVersion.code().into(), SCHEMAS_NEED_LEVEL.to_owned());
            SchemaChangeResult { error: Some(KafkaError { code, message }), ..SchemaChangeResult::default() }
        }))
    }

    /// Reads then call no coordinator, because the refusal of an earlier release makes the broker look for the leader again.
    fn is_below_level(&self) -> bool {
        (1..LEVEL_OF_SCHEMAS).contains(&(self.level)())
    }

    /// `None` from a coordinator of an earlier release, which lacks the service.
    async fn call<T, Fut>(
        &self,
        limit: Duration,
        mut call: impl FnMut(SchemasClient<StampedChannel>) -> Fut,
    ) -> Result<Option<T>, String>
    where
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let timed = |channel| in_time(limit, call(SchemasClient::new(channel)));
        match self.coordinators.call_on(Lane::Schemas, ELECTION_WAIT, timed).await {
            Ok(response) => Ok(Some(response)),
            Err(CoordinatorError::Refused { .. }) if self.is_below_level() => Ok(None),
            Err(error) => Err(error.to_string()),
        }
    }
}

struct Following {
    client: SchemaClient,
    after: SchemaPosition,
    /// `None` until the cluster has the feature level.
    updates: Option<Streaming<SchemaUpdate>>,
    has_tried: bool,
}

impl Following {
    async fn next(&mut self) -> Result<Option<SchemaUpdate>, String> {
        if self.updates.is_none() && std::mem::replace(&mut self.has_tried, true) {
            sleep(UPGRADE_CHECK_INTERVAL).await;
        }
        if self.updates.is_none() && !self.client.is_below_level() {
            let after = self.after;
            let open = move |mut client: SchemasClient<StampedChannel>| async move { client.follow(after).await };
            self.updates = self.client.call(READ_TIMEOUT, open).await?;
        }
        let Some(updates) = &mut self.updates else {
            self.after = SchemaPosition::default();
            return Ok(Some(SchemaUpdate { is_reset: true, position: Some(self.after), ..SchemaUpdate::default() }));
        };
        let received = timeout(SILENCE_MAX, updates.message()).await;
        let received = received.map_err(|_| "the leading coordinator has stopped sending".to_owned())?;
        Ok(received.map_err(|status| reason(&status))?.map(detached))
    }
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
const UPGRADE_CHECK_INTERVAL: Duration = Duration::from_millis(250);
