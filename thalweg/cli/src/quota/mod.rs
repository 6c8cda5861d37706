//! `thalweg quota`: limits on the throughput and request time of clients.

mod delete;
mod entity;
mod list;
mod set;

use clap::Subcommand;
use thalweg_admin::failure::Failure;
use thalweg_client::admin::quota::QuotaKey;
use thalweg_common::format;

#[derive(Debug, Subcommand)]
pub(crate) enum QuotaCommand {
    /// Set limits, which each broker enforces separately; other limits of the quota stay
    Set(set::Set),
    /// List quotas
    List(list::List),
    /// Delete a quota, or only the named limits
    Delete(delete::Delete),
}

pub(crate) async fn run(command: QuotaCommand) -> Result<(), Failure> {
    match command {
        QuotaCommand::Set(verb) => verb.run().await,
        QuotaCommand::List(verb) => verb.run().await,
        QuotaCommand::Delete(verb) => verb.run().await,
    }
}

fn shown(key: QuotaKey, value: f64) -> String {
    if key == QuotaKey::RequestPercentage { format!("{value}%") } else { format!("{}/s", format::bytes(value as u64)) }
}
