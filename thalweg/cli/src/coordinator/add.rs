//! `thalweg coordinator add`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_coordinator::CoordinatorPeer;
use thalweg_proto::v1::AddCoordinatorRequest;
use thalweg_proto::v1::admin_client::AdminClient;

use crate::shared::connection::coordinators::{Connect, check_error, with_timeout};
use crate::shared::output;

#[derive(Debug, Args)]
pub(crate) struct Add {
    /// id@host:port, such as 4@d.example:9093
    coordinator: CoordinatorPeer,
    #[command(flatten)]
    connect: Connect,
}

impl Add {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let CoordinatorPeer { id, address } = self.coordinator;
        let add = |channel| {
            let request = AddCoordinatorRequest { id, address: address.clone() };
            async move { AdminClient::new(channel).add_coordinator(with_timeout(request)).await }
        };
        check_error(self.connect.find().await?.call(add).await?.error)?;
        output::note(&format!("coordinator {id} at {address} is now a voter"));
        Ok(())
    }
}
