//! `thalweg group delete`.

use clap::Args;
use thalweg_client::ClientError;
use thalweg_model::ErrorCode;

use crate::admin::failure::Failure;
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::note;
use crate::common::text::{last_argument, shell_word};

#[derive(Debug, Args)]
pub struct Delete {
    #[arg(required = true, value_name = "GROUP")]
    groups: Vec<String>,
    /// Succeed if the group does not exist
    #[arg(long)]
    if_exists: bool,
    #[command(flatten)]
    connection: Connection,
}

impl Delete {
    pub async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        for group in &self.groups {
            let name = shell_word(group);
            match admin.delete_group(group).await {
                Err(ClientError::Broker { code: ErrorCode::GroupIdNotFound, .. }) if self.if_exists => {
                    note(&format!("group {name} does not exist"));
                }
                Err(ClientError::Broker { code: ErrorCode::NonEmptyGroup, .. }) => {
                    return Err(Failure::failed(format!(
                        "group {name} has members; stop them first, `thalweg group describe {}` shows them",
                        last_argument(group)
                    )));
                }
                result => {
                    result?;
                    note(&format!("deleted group {name}"));
                }
            }
        }
        Ok(())
    }
}
