//! Limits on topic prefixes.

use std::time::Duration;

use thalweg_client::raw::document;
use thalweg_client::{Admin, ClientError, Result};
use thalweg_inspect::limit::{LimitOrder, LimitReport, OwnLimits};
use thalweg_inspect::{Question, typed};
use thalweg_model::{ErrorCode, NodeId};

/// What `node` knows, or any broker. The report of Kafka and of an earlier release is empty.
///
/// # Errors
/// The user may not describe the cluster's configuration, or the broker does not respond.
pub async fn limit_report(admin: &Admin, node: Option<NodeId>) -> Result<LimitReport> {
    let report = match node {
        Some(node) => {
            admin.optional_report::<typed::Limits>(node, "", Duration::ZERO).await.map(Option::unwrap_or_default)
        }
        None => admin.inspect_any::<typed::Limits>("", "limits").await,
    };
    match report {
        Err(ClientError::UnsupportedApi { .. }) => Ok(LimitReport::default()),
        Err(error) if error.code() == Some(ErrorCode::InvalidRequest) => Ok(LimitReport::default()),
        report => report,
    }
}

/// The limits and quotas of the caller, as `node` or any broker knows them. It needs no permission.
///
/// # Errors
/// The broker does not respond, or is of Kafka or of an earlier release.
pub async fn own_limits(admin: &Admin, node: Option<NodeId>) -> Result<OwnLimits> {
    match node {
        Some(node) => admin.inspect::<typed::OwnLimits>(node, "", "limits".to_owned()).await,
        None => admin.inspect_any::<typed::OwnLimits>("", "limits").await,
    }
}

/// As [`change_limits`], for one order.
///
/// # Errors
/// Error 35 until the cluster's feature level has limits, and 42 for an invalid limit or from an earlier release.
pub async fn change_limit(admin: &Admin, order: &LimitOrder) -> Result<()> {
    change_limits(admin, std::slice::from_ref(order)).await.remove(0)
}

/// A result for each order, up to the first that fails. Deleting a limit that does not exist is no error.
pub async fn change_limits(admin: &Admin, orders: &[LimitOrder]) -> Vec<Result<()>> {
    let subjects = Vec::from_iter(orders.iter().map(|order| serde_json::json!(order).to_string()));
    let mut results = Vec::new();
    while results.len() < subjects.len() {
        let left = &subjects[results.len()..];
        // An order that fails after others is the first of the next request.
        let change = || async {
            let responses = admin.inspect_first(None, Question::ChangeLimit, left).await?;
            let mut made = responses.into_iter().map(|one| document::<bool>(NodeId::NONE, one, "limits"));
            made.next().transpose()?;
            Ok(1 + made.take_while(Result::is_ok).count())
        };
        match admin.retrying(change).await {
            Ok(count) => results.resize(results.len() + count, Ok(())),
            Err(error) => {
                results.push(Err(error));
                break;
            }
        }
    }
    results
}
