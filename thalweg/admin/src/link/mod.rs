//! Cluster links: orders, and the status that the brokers' reports add up to.

pub mod losses;
pub mod problems;
pub mod status;
#[cfg(test)]
mod tests;

use futures_util::future::join_all;
use serde::de::{DeserializeOwned, IgnoredAny};
use thalweg_calls::Refusal;
use thalweg_client::{Client, ClientError};
use thalweg_common::text::printable;
use thalweg_inspect::link::{LinkLogin, LinkOrder, LinkSummary, LinkWarning};
use thalweg_model::{ErrorCode, NodeId};

use crate::failure::{Failure, is_denial};

pub async fn order<T: DeserializeOwned>(client: &Client, order: &LinkOrder) -> Result<T, Failure> {
    thalweg_calls::order_link(&client.admin(), None, order).await.map_err(refusal)
}

/// As [`order`] for each, in few requests, and without their answers. The caller repeats one that got `NOT_CONTROLLER`.
pub async fn order_each(client: &Client, orders: &[LinkOrder]) -> Vec<Result<(), Failure>> {
    let results = thalweg_calls::order_each_link(&client.admin(), orders).await;
    results.into_iter().map(|result| result.map_err(refusal)).collect()
}

/// Gives every live broker the login that the link was just created or updated with.
pub async fn distribute_login(client: &Client, link: &LinkSummary, login: Option<LinkLogin>) -> Result<(), Failure> {
    let Some(login) = login.filter(|_| link.has_login) else { return Ok(()) };
    let order = LinkOrder::StoreLogin { link_id: link.id.clone(), login_version: link.login_version, login };
    let (admin, brokers) = (client.admin(), client.fetch_brokers().await?.brokers);
    let store = async |id: NodeId| {
        let error = thalweg_calls::order_link::<IgnoredAny>(&admin, Some(id), &order).await.err()?;
        Some(format!("broker {id}: {}", refusal(error).message()))
    };
    let errors: Vec<String> = join_all(brokers.keys().map(|id| store(*id))).await.into_iter().flatten().collect();
    if errors.is_empty() {
        return Ok(());
    }
    Err(Failure::failed(format!(
        "link {0} is stored, but some brokers lack its login ({1}); run `thalweg link update {0} --source-config FILE`",
        link.name,
        errors.join("; ")
    )))
}

pub fn warning_line(warning: &LinkWarning) -> String {
    printable(&format!("{}: {}", format!("{} {}", warning.kind, warning.subject).trim_end(), warning.text))
}

/// The standard texts of the error codes would hide the broker's reason.
fn refusal(error: ClientError) -> Failure {
    match &error {
        ClientError::Broker { code, detail: Some(detail), .. } if !is_denial(*code) => match code {
            ErrorCode::ResourceNotFound | ErrorCode::UnknownTopicOrPartition => Failure::not_found(printable(detail)),
            _ if Refusal::of(&error) == Some(Refusal::NoLinks) => Failure::failed(
                "this broker is too old for links: upgrade every node, then run `thalweg cluster upgrade finalize`",
            ),
            _ => Failure::failed(printable(detail)).with_error_code(*code),
        },
        _ => error.into(),
    }
}
