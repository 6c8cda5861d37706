//! `thalweg quota set`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::quota::{self, byte_rate, percentage};

use super::entity::Entity;
use crate::shared::connection::Connection;
use crate::shared::output;

#[derive(Debug, Args)]
pub(crate) struct Set {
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
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let entity = self.entity.checked()?;
        quota::check_new(&entity)?;
        let limits = [self.limits.produce, self.limits.fetch, self.limits.request_time];
        let admin = self.connection.open().await?.admin();
        quota::set(&admin, &entity, limits).await?.iter().for_each(|note| output::note(note));
        Ok(())
    }
}
