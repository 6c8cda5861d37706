//! `thalweg quota set`.

use clap::Args;
use thalweg_client::admin::quota::QuotaKey;

use super::entity::{DEFAULT, Entity};
use crate::admin::failure::Failure;
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output;

#[derive(Debug, Args)]
pub struct Set {
    #[command(flatten)]
    entity: Entity,
    #[command(flatten)]
    limits: Limits,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Args)]
#[group(required = true)]
struct Limits {
    /// Bytes produced per second, such as 10MiB
    #[arg(long, value_name = "SIZE", value_parser = byte_rate)]
    produce: Option<f64>,
    /// Bytes fetched per second
    #[arg(long, value_name = "SIZE", value_parser = byte_rate)]
    fetch: Option<f64>,
    /// Time spent on requests, in percent of one thread
    #[arg(long, value_name = "PERCENT", value_parser = percentage)]
    request_time: Option<f64>,
}

impl Set {
    pub async fn run(self) -> Result<(), Failure> {
        let entity = self.entity.checked()?;
        if self.entity.user.as_ref().is_some_and(|user| user.starts_with("User:")) {
            return Err(Failure::usage("--user takes the name without User:"));
        }
        if entity.parts().any(|(_, name)| matches!(name, Some("*" | DEFAULT))) {
            return Err(Failure::usage("quotas have no wildcards; use --default-user or --default-client-id"));
        }
        let values = [self.limits.produce, self.limits.fetch, self.limits.request_time];
        let changes: Vec<_> = QuotaKey::ALL.into_iter().zip(values).filter(|(_, value)| value.is_some()).collect();
        self.connection.open().await?.admin().alter_quota(&entity, &changes).await?;
        output::note(&format!("set the quota of {entity}"));
        Ok(())
    }
}

fn byte_rate(text: &str) -> Result<f64, &'static str> {
    let bytes =
        crate::common::values::bytes::<u64>(text.strip_suffix("/s").unwrap_or(text)).ok().map(|bytes| bytes as f64);
    bytes
        .filter(|bytes| QuotaKey::ProducerByteRate.check(*bytes).is_ok())
        .ok_or("expected a size above 0, such as 10MiB")
}

fn percentage(text: &str) -> Result<f64, &'static str> {
    let percent = text.strip_suffix('%').unwrap_or(text).trim().parse().ok();
    percent.filter(|percent| QuotaKey::RequestPercentage.check(*percent).is_ok()).ok_or("expected a number above 0")
}
