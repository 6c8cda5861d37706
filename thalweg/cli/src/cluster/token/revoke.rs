//! `thalweg cluster token revoke`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_proto::v1::RevokeTokenRequest;
use thalweg_proto::v1::nodes_client::NodesClient;

use crate::shared::confirm::Confirm;
use crate::shared::connection::coordinators::{Connect, check_error, with_timeout};
use crate::shared::output::note;

#[derive(Debug, Args)]
pub(crate) struct Revoke {
    /// The token id, as `thalweg cluster token list` shows it
    id: String,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connect: Connect,
}

impl Revoke {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let coordinators = self.connect.find().await?;
        self.confirm.ask_if_typed(&[format!("This revokes token {}. No more nodes can join with it.", self.id)])?;
        let revoke = |channel| {
            let request = RevokeTokenRequest { id: self.id.clone() };
            async move { NodesClient::new(channel).revoke_token(with_timeout(request)).await }
        };
        check_error(coordinators.call(revoke).await?.error)?;
        note(&format!("token {} is revoked", self.id));
        Ok(())
    }
}
