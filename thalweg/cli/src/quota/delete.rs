//! `thalweg quota delete`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::quota;

use super::entity::Entity;
use crate::shared::connection::Connection;
use crate::shared::output;

#[derive(Debug, Args)]
pub(crate) struct Delete {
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
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let entity = self.entity.checked()?;
        let admin = self.connection.open().await?.admin();
        let is_named = [self.produce, self.fetch, self.request_time];
        let notes = quota::delete(&admin, &entity, is_named, &self.connection.commands()).await?;
        notes.iter().for_each(|note| output::note(note));
        Ok(())
    }
}
