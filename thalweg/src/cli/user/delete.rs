//! `thalweg user delete`.

use clap::Args;

use super::not_found;
use crate::admin::failure::Failure;
use crate::cli::shared::confirm::Confirm;
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output;
use crate::common::text::shell_word;

#[derive(Debug, Args)]
pub struct Delete {
    /// The login name
    name: String,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
}

impl Delete {
    pub async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        if admin.users().await?.iter().all(|user| user.name != self.name) {
            return Err(not_found(&self.name, &self.connection));
        }
        output::note(&format!("User {} will no longer be able to log in.", shell_word(&self.name)));
        output::note("If it is the last administrator, `thalweg security reset-password` restores access.");
        self.confirm.ask()?;
        if !admin.delete_user(&self.name).await? {
            return Err(not_found(&self.name, &self.connection));
        }
        let principal = shell_word(&format!("User:{}", self.name));
        let revoke = self.connection.commands().line(&format!("acl delete --principal {principal}"));
        output::note(&format!("deleted user {}", shell_word(&self.name)));
        output::note(&format!("Its open connections and ACLs remain; to remove the ACLs, run {revoke}"));
        Ok(())
    }
}
