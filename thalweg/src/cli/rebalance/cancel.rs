//! `thalweg rebalance cancel`.

use clap::Args;
use thalweg_client::admin::placement::Order;

use crate::admin::failure::Failure;
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::note;

#[derive(Debug, Args)]
pub struct Cancel {
    #[command(flatten)]
    connection: Connection,
}

impl Cancel {
    pub async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        admin.order(&Order::End { id: 0, cancel: true }).await?;
        let left = admin.reassignments().await?.len();
        note("cancelled the plan; completed moves are kept");
        if left > 0 {
            note(&format!("{left} move(s) continue: too few of their old replicas are in sync to revert them"));
        }
        Ok(())
    }
}
