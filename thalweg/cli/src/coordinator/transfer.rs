//! `thalweg coordinator transfer`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_proto::v1::TransferLeaderRequest;
use thalweg_proto::v1::admin_client::AdminClient;

use crate::shared::connection::coordinators::{Connect, check_error, with_timeout};
use crate::shared::output;

#[derive(Debug, Args)]
pub(crate) struct Transfer {
    /// The new leader [default: the most up-to-date voter]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    id: Option<u64>,
    #[command(flatten)]
    connect: Connect,
}

impl Transfer {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let to = self.id.unwrap_or(0);
        let transfer = |channel| async move {
            AdminClient::new(channel).transfer_leader(with_timeout(TransferLeaderRequest { to })).await
        };
        let answer = self.connect.find().await?.call(transfer).await?;
        check_error(answer.error)?;
        output::note(&format!("coordinator {} leads", answer.leader));
        Ok(())
    }
}
