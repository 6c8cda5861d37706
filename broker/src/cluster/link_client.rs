//! Proposes changes of cluster links to the coordinators.

use std::time::Duration;

use bytes::Bytes;
use thalweg_model::ErrorCode;
use thalweg_proto::v1::link_change::Kind;
use thalweg_proto::v1::links_client::LinksClient;
use thalweg_proto::v1::{KafkaError, LinkChange, LinkResults};

use super::context::ClusterContext;
use super::coordinator_client::Lane;
use super::rpc::{in_time, kafka_code};

/// Makes one attempt, and returns when this broker's image shows the outcome, or has failed to for ten seconds.
///
/// # Errors
/// The refusal of the whole change. After `REQUEST_TIMED_OUT` the outcome is unknown. A change that follows the source may be repeated.
pub(crate) async fn change(cluster: &ClusterContext, link_id: &[u8], kind: Kind) -> Result<LinkResults, KafkaError> {
    let node = cluster.node_id();
    let request = LinkChange {
        link_id: Bytes::copy_from_slice(link_id),
        broker_id: node.0,
        broker_epoch: cluster.image().brokers.get(&node).map_or(-1, |broker| broker.epoch.0),
        kind: Some(kind),
        ..LinkChange::default()
    };
    let call = cluster.coordinators.call_on(Lane::Cluster, ELECTION_WAIT, |channel| {
        let (mut client, request) =
            (LinksClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX), request.clone());
        in_time(CALL_TIMEOUT, async move { client.change_link(request).await })
    });
    let mut results = call
        .await
        .map_err(|error| KafkaError { code: error.admin_code().code().into(), message: error.to_string() })?;
    cluster.applied(results.index).await;
    match results.error.take().filter(|error| kafka_code(Some(error)) != ErrorCode::None) {
        Some(refusal) => Err(refusal),
        None => Ok(results),
    }
}

const ELECTION_WAIT: Duration = Duration::from_secs(5);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: usize = 64 << 20;
