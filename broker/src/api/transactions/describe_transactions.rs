//! DescribeTransactions (key 65, version 0): the state and partitions of transactional ids (KIP-664). An unknown id is error 105.

use std::collections::HashSet;

use thalweg_model::ErrorCode;
use thalweg_proto::v1;
use thalweg_wire::messages::describe_transactions::{TopicData, TransactionState};
use thalweg_wire::messages::{DescribeTransactionsRequest, DescribeTransactionsResponse};

use super::outcome::check;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::cluster::txn_client;

pub(crate) async fn handle(
    services: &Services,
    _: &RequestContext,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    // Each id once, so that repeating one cannot multiply the response.
    let (mut ids, mut seen) = (request.transactional_ids, HashSet::new());
    ids.retain(|id| seen.insert(id.clone()));
    let forwarded = v1::DescribeTransactionsRequest { transactional_ids: ids.clone() };
    let transaction_states = match txn_client::describe_transactions(services, forwarded).await {
        Ok(response) => ids.into_iter().zip(response.transactions).map(|(id, found)| state(id, found)).collect(),
        Err(code) => ids.into_iter().map(|id| failed(id, code)).collect(),
    };
    DescribeTransactionsResponse { transaction_states, ..Default::default() }
}

fn state(transactional_id: String, found: v1::DescribedTransaction) -> TransactionState {
    if let Err(code) = check(found.error.as_ref()) {
        return failed(transactional_id, code);
    }
    let topics = found.topics.into_iter().map(|topic| TopicData { topic: topic.topic, partitions: topic.partitions });
    TransactionState {
        error_code: ErrorCode::None.code(),
        transactional_id,
        transaction_state: found.state,
        transaction_timeout_ms: found.timeout_ms,
        transaction_start_time_ms: found.started_at_ms,
        producer_id: found.producer_id,
        producer_epoch: i16::try_from(found.producer_epoch).unwrap_or(i16::MAX),
        topics: topics.collect(),
    }
}

fn failed(transactional_id: String, code: ErrorCode) -> TransactionState {
    TransactionState { error_code: code.code(), transactional_id, ..Default::default() }
}
