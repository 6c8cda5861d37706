//! `thalweg coordinator`: the members of the quorum, over gRPC.

mod add;
mod list;
mod recover;
mod remove;
mod transfer;

use clap::Subcommand;
use thalweg_admin::failure::Failure;

#[derive(Debug, Subcommand)]
pub(crate) enum CoordinatorCommand {
    /// List the coordinators with their roles, and whether each is in sync
    List(list::List),
    /// Add a running coordinator to the quorum, or change a member's address
    Add(add::Add),
    /// Remove a coordinator from the quorum; its id cannot be reused
    Remove(remove::Remove),
    /// Transfer leadership to another coordinator
    Transfer(transfer::Transfer),
    /// Make this stopped node the only coordinator, after the majority or its own store was lost
    Recover(Box<recover::Recover>),
}

pub(crate) async fn run(command: CoordinatorCommand) -> Result<(), Failure> {
    match command {
        CoordinatorCommand::List(verb) => verb.run().await,
        CoordinatorCommand::Add(verb) => verb.run().await,
        CoordinatorCommand::Remove(verb) => verb.run().await,
        CoordinatorCommand::Recover(verb) => verb.run().await,
        CoordinatorCommand::Transfer(verb) => verb.run().await,
    }
}
