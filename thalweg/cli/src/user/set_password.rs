//! `thalweg user create` and `thalweg user set-password`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::user;

use crate::shared::connection::Connection;
use crate::shared::new_password::NewPassword;
use crate::shared::output;

#[derive(Debug, Args)]
pub struct SetPassword {
    #[command(flatten)]
    new: NewPassword,
    #[command(flatten)]
    connection: Connection,
}

impl SetPassword {
    pub async fn run(self, is_new: bool) -> Result<(), Failure> {
        let new = &self.new;
        if is_new {
            new.check_name()?;
        }
        let password = new.read_or_generate()?;
        let admin = self.connection.open().await?.admin();
        match is_new {
            true => user::check_absent(&admin, &new.name, &self.connection.commands()).await?,
            false => user::check_present(&admin, &new.name, &self.connection.commands()).await?,
        }
        admin.set_password(&new.name, &password, new.iterations).await?;
        output::note(&user::password_note(&new.name, is_new));
        new.show_if_generated(&password)
    }
}
