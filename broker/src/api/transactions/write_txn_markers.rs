//! WriteTxnMarkers (key 27, versions 0-2): an operator's abort (KIP-664).
//!
//! Kafka writes the marker to the named partitions only, which can tear a transaction. Here the coordinator aborts the whole
//! transaction, as after a timeout. A commit is refused (42), and so is the abort of a transaction that is not open (48).

use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{ErrorCode, LeaderEpoch};
use thalweg_proto::v1;
use thalweg_wire::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use thalweg_wire::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use tokio::time::{Instant, sleep, timeout_at};

use super::outcome::check;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::cluster::txn_client;
use crate::partition::partitions::Partition;
use crate::partition::txn_write::OpenTransaction;
use crate::replication::hanging_txns;

pub(crate) async fn handle(
    services: &Services,
    _: &RequestContext,
    request: WriteTxnMarkersRequest,
) -> WriteTxnMarkersResponse {
    let deadline = Instant::now() + REQUEST_TIMEOUT;
    let mut markers = Vec::new();
    for marker in &request.markers {
        let mut abort = Abort { services, marker, decision: None };
        let mut topics = Vec::new();
        for topic in &marker.topics {
            let mut partitions = Vec::new();
            for &partition_index in &topic.partition_indexes {
                let outcome = timeout_at(deadline, abort.on(&topic.name, partition_index)).await;
                let code = outcome.unwrap_or(Err(ErrorCode::RequestTimedOut)).err().unwrap_or(ErrorCode::None);
                partitions.push(WritableTxnMarkerPartitionResult { partition_index, error_code: code.code() });
            }
            topics.push(WritableTxnMarkerTopicResult { name: topic.name.clone(), partitions });
        }
        markers.push(WritableTxnMarkerResult { producer_id: marker.producer_id, topics });
    }
    WriteTxnMarkersResponse { markers }
}

struct Abort<'a> {
    services: &'a Services,
    marker: &'a WritableTxnMarker,
    /// The coordinator is asked once for all partitions.
    decision: Option<Result<(), ErrorCode>>,
}

impl Abort<'_> {
    /// Returns when the partition has the abort marker.
    async fn on(&mut self, topic: &str, index: i32) -> Result<(), ErrorCode> {
        if self.marker.transaction_result || self.marker.producer_id < 0 || self.marker.producer_epoch < 0 {
            return Err(ErrorCode::InvalidRequest);
        }
        let partition = self.services.led_partition(topic, index, LeaderEpoch::NONE)?;
        if let Some(open) = self.open_in(&partition).await?
            && let Some(written) = hanging_txns::resolve(self.services, &[(Arc::clone(&partition), open)]).await?.pop()
        {
            return if written.commit { Err(ErrorCode::InvalidTxnState) } else { Ok(()) };
        }
        let decision = match self.decision {
            Some(decision) => decision,
            None => self.decide().await,
        };
        self.decision = Some(decision);
        decision?;
        while self.open_in(&partition).await?.is_some() {
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn decide(&self) -> Result<(), ErrorCode> {
        let producer = txn_client::producer(String::new(), self.marker.producer_id, self.marker.producer_epoch);
        let response = txn_client::abort_transaction(self.services, v1::AbortTransactionRequest { producer }).await?;
        match check(response.error.as_ref()) {
            Err(ErrorCode::TransactionalIdNotFound) => Err(ErrorCode::InvalidTxnState),
            decision => decision,
        }
    }

    async fn open_in(&self, partition: &Arc<Partition>) -> Result<Option<OpenTransaction>, ErrorCode> {
        let open = self.services.workers().ask(partition, |writer| writer.open_transactions()).await;
        let wanted = (self.marker.producer_id, self.marker.producer_epoch);
        let open = open.map_err(|_| ErrorCode::NotLeaderOrFollower)?;
        Ok(open.into_iter().find(|open| (open.producer_id.0, open.gate.epoch.0) == wanted))
    }
}

const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
