//! `thalweg user delete`.

use clap::Args;

use crate::admin::failure::Failure;
use crate::admin::user;
use crate::cli::shared::confirm::Confirm;
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output;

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
        let (admin, commands) = (self.connection.open().await?.admin(), self.connection.commands());
        user::check_present(&admin, &self.name, &commands).await?;
        user::deletion_warnings(&self.name).iter().for_each(|warning| output::note(warning));
        self.confirm.ask()?;
        user::delete(&admin, &self.name, &commands).await?.iter().for_each(|note| output::note(note));
        Ok(())
    }
}
