//! `thalweg profile`: connection settings under a name.

mod create;
mod delete;
mod list;
mod select;
mod show;

use clap::Subcommand;
use thalweg_admin::failure::Failure;

#[derive(Debug, Subcommand)]
pub(crate) enum ProfileCommand {
    /// Create a profile and make it current
    Create(Box<create::Create>),
    /// List profiles; a star marks the one in use
    List(list::List),
    /// Make a profile current; -b, --profile and THALWEG_BROKERS override it
    Use(select::Use),
    /// Show one profile
    #[command(alias = "print")]
    Show(show::Show),
    /// Delete a profile
    Delete(delete::Delete),
}

pub(crate) fn run(command: ProfileCommand) -> Result<(), Failure> {
    match command {
        ProfileCommand::Create(verb) => verb.run(),
        ProfileCommand::List(verb) => verb.run(),
        ProfileCommand::Use(verb) => verb.run(),
        ProfileCommand::Show(verb) => verb.run(),
        ProfileCommand::Delete(verb) => verb.run(),
    }
}
