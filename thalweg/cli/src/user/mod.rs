//! `thalweg user`: users that log in with a password.

mod create;
mod delete;
mod list;
mod set_password;

use clap::Subcommand;
use thalweg_admin::failure::Failure;

#[derive(Debug, Subcommand)]
pub(crate) enum UserCommand {
    /// Create a user; a random password is printed unless you give one
    Create(create::Create),
    /// Replace a user's password; a random one is printed unless you give one
    SetPassword(set_password::SetPassword),
    /// List users and their mechanisms
    List(list::List),
    /// Delete a user's credentials and close its connections; its ACLs remain
    Delete(delete::Delete),
}

pub(crate) async fn run(command: UserCommand) -> Result<(), Failure> {
    match command {
        UserCommand::Create(verb) => verb.run().await,
        UserCommand::SetPassword(verb) => verb.run().await,
        UserCommand::List(verb) => verb.run().await,
        UserCommand::Delete(verb) => verb.run().await,
    }
}
