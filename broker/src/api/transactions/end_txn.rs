//! EndTxn (key 26, versions 0-5): commits or aborts a transaction.
//!
//! The response is sent when the decision is durable; the markers follow. Version 5 returns a new epoch (KIP-890).

use thalweg_proto::v1;
use thalweg_wire::messages::{EndTxnRequest, EndTxnResponse};

use super::outcome::next_producer;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::cluster::txn_client;

pub(crate) async fn handle(services: &Services, cx: &RequestContext, request: EndTxnRequest) -> EndTxnResponse {
    let forwarded = v1::EndTransactionRequest {
        producer: txn_client::producer(request.transactional_id, request.producer_id, request.producer_epoch),
        commit: request.committed,
        bumps_epoch: cx.version() >= 5,
    };
    match txn_client::end_transaction(services, forwarded).await.and_then(next_producer) {
        Ok((producer_id, producer_epoch)) => EndTxnResponse { producer_id, producer_epoch, ..Default::default() },
        Err(code) => EndTxnResponse { error_code: code.code(), ..Default::default() },
    }
}
