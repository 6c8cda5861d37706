//! `thalweg rebalance cancel`.

use clap::Args;

use crate::admin::failure::Failure;
use crate::admin::rebalance::cancel;
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::with_notes;

#[derive(Debug, Args)]
pub struct Cancel {
    #[command(flatten)]
    connection: Connection,
}

impl Cancel {
    pub async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        with_notes(async |notes| cancel(&admin, notes).await).await
    }
}
