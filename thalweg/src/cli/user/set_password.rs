//! `thalweg user create` and `thalweg user set-password`.

use clap::Args;

use super::not_found;
use crate::admin::failure::Failure;
use crate::cli::shared::connection::Connection;
use crate::cli::shared::new_password::NewPassword;
use crate::cli::shared::output;
use crate::common::text::{last_argument, shell_word};

#[derive(Debug, Args)]
pub struct SetPassword {
    #[command(flatten)]
    new: NewPassword,
    #[command(flatten)]
    connection: Connection,
}

impl SetPassword {
    pub async fn run(self, is_new: bool) -> Result<(), Failure> {
        let (new, name) = (&self.new, shell_word(&self.new.name));
        if is_new {
            new.check_name()?;
        }
        let password = new.read_or_generate()?;
        let admin = self.connection.open().await?.admin();
        let exists = admin.users().await?.iter().any(|user| user.name == new.name);
        if is_new && exists {
            let command = self.connection.commands().line(&format!("user set-password {}", last_argument(&new.name)));
            return Err(Failure::failed(format!("user {name} exists; to change the password, run {command}")));
        }
        if !is_new && !exists {
            return Err(not_found(&new.name, &self.connection));
        }
        admin.set_password(&new.name, &password, new.iterations).await?;
        output::note(&format!("{} user {name}", if is_new { "created" } else { "changed the password of" }));
        new.show_if_generated(&password)
    }
}
