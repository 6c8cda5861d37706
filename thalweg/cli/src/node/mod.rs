//! `thalweg node`: a broker and a coordinator together.

mod remove;

use clap::Subcommand;
use thalweg_admin::failure::Failure;

#[derive(Debug, Subcommand)]
pub(crate) enum NodeCommand {
    /// Drain nodes, hand over their votes, unregister them and lock them out
    Remove(remove::Remove),
}

pub(crate) async fn run(command: NodeCommand) -> Result<(), Failure> {
    match command {
        NodeCommand::Remove(verb) => verb.run().await,
    }
}
