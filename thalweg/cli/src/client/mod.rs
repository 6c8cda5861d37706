//! `thalweg client`: the programs that use the cluster.

mod list;

use clap::Subcommand;
use thalweg_admin::failure::Failure;

#[derive(Debug, Subcommand)]
pub(crate) enum ClientCommand {
    /// List the clients of the last day, with the topics that they read and write
    List(list::List),
}

pub(crate) async fn run(command: ClientCommand) -> Result<(), Failure> {
    match command {
        ClientCommand::List(verb) => verb.run().await,
    }
}
