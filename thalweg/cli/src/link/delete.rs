//! `thalweg link delete`.

use clap::Args;
use serde::de::IgnoredAny;
use thalweg_admin::failure::Failure;
use thalweg_admin::link::order;
use thalweg_wire::link::LinkOrder;

use crate::shared::connection::Connection;
use crate::shared::output::note;

#[derive(Debug, Args)]
pub struct Delete {
    name: String,
    #[command(flatten)]
    connection: Connection,
}

impl Delete {
    pub async fn run(self) -> Result<(), Failure> {
        order::<IgnoredAny>(&self.connection.open().await?, &LinkOrder::Delete { name: self.name.clone() }).await?;
        note(&format!("deleted link {}; its topics, offsets, ACLs and quotas stay", self.name));
        Ok(())
    }
}
