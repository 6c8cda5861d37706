//! InitProducerId (key 22, versions 0-5): a producer id for an idempotent or transactional producer.
//!
//! - Without a transactional id every call gives a fresh id with epoch 0, whatever id and epoch are sent along (as Kafka does);
//!   one of the two alone is refused (42).
//! - With a transactional id the coordinator fences the previous producer and aborts its open transaction.

use thalweg_model::{ErrorCode, ProducerEpoch, ProducerId};
use thalweg_proto::v1;
use thalweg_wire::messages::{InitProducerIdRequest, InitProducerIdResponse};

use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::api::transactions::outcome::next_producer;
use crate::cluster::txn_client;
use crate::config::keys;

pub(crate) async fn handle(
    services: &Services,
    _: &RequestContext,
    request: InitProducerIdRequest,
) -> InitProducerIdResponse {
    let (producer_id, producer_epoch) = match init(services, &request).await {
        Ok(producer) => producer,
        Err(error) => {
            return InitProducerIdResponse { error_code: error.code(), producer_epoch: -1, ..Default::default() };
        }
    };
    InitProducerIdResponse { producer_id, producer_epoch, ..Default::default() }
}

async fn init(services: &Services, request: &InitProducerIdRequest) -> Result<(i64, i16), ErrorCode> {
    if (request.producer_id == ProducerId::NONE.0) != (request.producer_epoch == ProducerEpoch::NONE.0) {
        return Err(ErrorCode::InvalidRequest);
    }
    let id = match request.transactional_id.as_deref() {
        None => return services.producer_ids.next(services).await.map(|id| (id.0, 0)),
        // Kafka: an empty id is no id at all, and not null either.
        Some("") => return Err(ErrorCode::InvalidRequest),
        Some(id) => id.to_owned(),
    };
    let properties = &services.config.properties;
    let forwarded = v1::InitTransactionsRequest {
        producer: txn_client::producer(id, request.producer_id, request.producer_epoch),
        timeout_ms: request.transaction_timeout_ms,
        timeout_ms_max: i32::try_from(properties.read(keys::TRANSACTION_MAX_TIMEOUT_MS)).unwrap_or(i32::MAX),
        expiration_ms: properties.read(keys::TRANSACTIONAL_ID_EXPIRATION_MS),
    };
    txn_client::init_transactions(services, forwarded).await.and_then(next_producer)
}
