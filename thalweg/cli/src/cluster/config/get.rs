//! `thalweg cluster config get`.

use clap::Args;
use thalweg_admin::broker::config;
use thalweg_admin::failure::Failure;

use crate::shared::connection::Connection;
use crate::shared::output::print_line;

#[derive(Debug, Args)]
pub(crate) struct Get {
    key: String,
    /// The broker to query [default: any live broker]
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    #[command(flatten)]
    connection: Connection,
}

impl Get {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let configs = config::list(&self.connection.open().await?, self.broker).await?;
        let found = configs.iter().find(|entry| entry.name == self.key).ok_or_else(|| {
            Failure::not_found(format!("there is no setting {}; see `thalweg cluster config list -a`", self.key))
        })?;
        print_line(found.value.as_deref().unwrap_or_default())
    }
}
