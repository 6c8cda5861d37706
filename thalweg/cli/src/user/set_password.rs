//! `thalweg user set-password`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::user;

use crate::shared::connection::Connection;
use crate::shared::new_password::NewPassword;
use crate::shared::output;

#[derive(Debug, Args)]
pub(crate) struct SetPassword {
    #[command(flatten)]
    new: NewPassword,
    /// Close the user's open connections at once, and not after the brokers' grace
    #[arg(long)]
    close_connections: bool,
    #[command(flatten)]
    connection: Connection,
}

impl SetPassword {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let new = &self.new;
        let password = new.read_or_generate()?;
        let admin = self.connection.open().await?.admin();
        user::check_present(&admin, &new.name, &self.connection.commands()).await?;
        let grace = admin.replace_password(&new.name, &password, new.iterations, self.close_connections).await?;
        user::replacement_notes(&new.name, grace).iter().for_each(|note| output::note(note));
        new.show_if_generated(&password)?;
        if self.close_connections && grace.is_none() {
            return Err(Failure::failed(
                "the password is changed, but --close-connections needs Thalweg 0.8.0 or later",
            ));
        }
        Ok(())
    }
}
