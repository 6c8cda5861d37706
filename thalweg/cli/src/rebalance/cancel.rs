//! `thalweg rebalance cancel`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::rebalance::cancel;

use crate::shared::connection::Connection;
use crate::shared::output::with_notes;

#[derive(Debug, Args)]
pub(crate) struct Cancel {
    #[command(flatten)]
    connection: Connection,
}

impl Cancel {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        with_notes(async |notes| cancel(&admin, notes).await).await
    }
}
