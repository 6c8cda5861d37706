//! `thalweg link delete`.

use clap::Args;
use serde::de::IgnoredAny;
use thalweg_wire::link::LinkOrder;

use crate::admin::failure::Failure;
use crate::admin::link::order;
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::note;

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
