//! `thalweg user create`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::user;

use crate::shared::connection::Connection;
use crate::shared::new_password::NewPassword;
use crate::shared::output;

#[derive(Debug, Args)]
pub(crate) struct Create {
    #[command(flatten)]
    new: NewPassword,
    #[command(flatten)]
    connection: Connection,
}

impl Create {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let new = &self.new;
        new.check_name()?;
        let password = new.read_or_generate()?;
        let admin = self.connection.open().await?.admin();
        user::check_absent(&admin, &new.name, &self.connection.commands()).await?;
        admin.set_password(&new.name, &password, new.iterations).await?;
        output::note(&user::creation_note(&new.name));
        new.show_if_generated(&password)
    }
}
