//! `thalweg link delete`.

use clap::Args;
use serde::de::IgnoredAny;
use thalweg_admin::failure::Failure;
use thalweg_admin::link::order;
use thalweg_inspect::link::LinkOrder;

use crate::shared::confirm::Confirm;
use crate::shared::connection::Connection;
use crate::shared::output::note;

#[derive(Debug, Args)]
pub(crate) struct Delete {
    name: String,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
}

impl Delete {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let client = self.connection.open().await?;
        self.confirm.ask_if_typed(&[format!(
            "This deletes link {} with its settings and its login for the source. Its topics stay.",
            self.name
        )])?;
        order::<IgnoredAny>(&client, &LinkOrder::Delete { name: self.name.clone() }).await?;
        note(&format!("deleted link {}; its topics, offsets, ACLs and quotas stay", self.name));
        Ok(())
    }
}
