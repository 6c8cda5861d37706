//! `thalweg rebalance cancel`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::rebalance::{cancel, log_dirs};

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
        let report = admin.placement().await?;
        let cancel_plan = async || with_notes(async |notes| cancel(&admin, None, notes).await).await;
        // First, because a broker with a stuck disk does not respond.
        let cancelled = if report.plan.is_some() { Some(cancel_plan().await) } else { None };
        let had_moves = with_notes(async |notes| log_dirs::cancel(&admin, &report, notes).await).await?;
        match cancelled {
            Some(result) => result,
            None if had_moves => Ok(()),
            None => cancel_plan().await,
        }
    }
}
