//! `thalweg quota delete`.

use clap::Args;
use thalweg_client::admin::quota::QuotaKey;

use super::entity::Entity;
use crate::admin::failure::Failure;
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output;

#[derive(Debug, Args)]
pub struct Delete {
    #[command(flatten)]
    entity: Entity,
    /// The limit on produced bytes
    #[arg(long)]
    produce: bool,
    /// The limit on fetched bytes
    #[arg(long)]
    fetch: bool,
    /// The limit on request time
    #[arg(long)]
    request_time: bool,
    #[command(flatten)]
    connection: Connection,
}

impl Delete {
    pub async fn run(self) -> Result<(), Failure> {
        let entity = self.entity.checked()?;
        let admin = self.connection.open().await?.admin();
        let mut values = admin.quotas().await?.remove(&entity).unwrap_or_default();
        let flags = QuotaKey::ALL.into_iter().zip([self.produce, self.fetch, self.request_time]);
        let named: Vec<QuotaKey> = flags.filter_map(|(key, is_named)| is_named.then_some(key)).collect();
        values.retain(|key, _| named.is_empty() || named.contains(key));
        if values.is_empty() {
            let list = self.connection.commands().line("quota list");
            return Err(Failure::not_found(format!("there is no such quota for {entity}; see {list}")));
        }
        admin.alter_quota(&entity, &values.keys().map(|key| (*key, None)).collect::<Vec<_>>()).await?;
        for (key, value) in values {
            output::note(&format!("deleted {}={value} of {entity}", key.name()));
        }
        Ok(())
    }
}
