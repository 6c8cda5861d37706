//! AddOffsetsToTxn (key 25, versions 0-4): lets a transaction commit offsets of a group.

use thalweg_proto::v1;
use thalweg_wire::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};

use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::cluster::rpc::kafka_code;
use crate::cluster::txn_client;

pub(crate) async fn handle(
    services: &Services,
    _: &RequestContext,
    request: AddOffsetsToTxnRequest,
) -> AddOffsetsToTxnResponse {
    let forwarded = v1::AddToTransactionRequest {
        producer: txn_client::producer(request.transactional_id, request.producer_id, request.producer_epoch),
        group_id: Some(request.group_id),
        ..Default::default()
    };
    let code = match txn_client::add_to_transaction(services, forwarded).await {
        Ok(response) => kafka_code(response.error.as_ref()),
        Err(code) => code,
    };
    AddOffsetsToTxnResponse { error_code: code.code(), ..Default::default() }
}
