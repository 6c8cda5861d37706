//! `thalweg user delete`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::user;

use crate::shared::confirm::Confirm;
use crate::shared::connection::Connection;
use crate::shared::output;

#[derive(Debug, Args)]
pub(crate) struct Delete {
    /// The login name
    name: String,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
}

impl Delete {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let (admin, commands) = (self.connection.open().await?.admin(), self.connection.commands());
        user::check_present(&admin, &self.name, &commands).await?;
        user::deletion_warnings(&self.name).iter().for_each(|warning| output::note(warning));
        self.confirm.ask()?;
        user::delete(&admin, &self.name, &commands).await?.iter().for_each(|note| output::note(note));
        Ok(())
    }
}
