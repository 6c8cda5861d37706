//! `thalweg cluster config`: the defaults of all brokers, or of one.

mod get;
mod list;
mod set;

use clap::Subcommand;
use thalweg_admin::failure::Failure;

#[derive(Debug, Subcommand)]
pub(crate) enum ConfigCommand {
    /// List a broker's effective settings
    List(list::List),
    /// Print one setting's value
    Get(get::Get),
    /// Change settings of all brokers, or of one
    Set(set::Set),
}

pub(super) async fn run(command: ConfigCommand) -> Result<(), Failure> {
    match command {
        ConfigCommand::List(verb) => verb.run().await,
        ConfigCommand::Get(verb) => verb.run().await,
        ConfigCommand::Set(verb) => verb.run().await,
    }
}
