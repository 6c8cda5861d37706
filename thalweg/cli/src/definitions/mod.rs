//! `thalweg definitions`: topics, users, ACLs, quotas, limits and settings in YAML files.

mod apply;
mod export;

use clap::Subcommand;
use thalweg_admin::failure::Failure;

#[derive(Debug, Subcommand)]
pub(crate) enum DefinitionsCommand {
    /// Print what the cluster has, as a file for `apply`
    Export(export::Export),
    /// Show how the cluster differs from the files, and what applying them would lose
    Plan(apply::Preview),
    /// Change the cluster to what the files define
    Apply(apply::Apply),
}

pub(crate) async fn run(command: DefinitionsCommand) -> Result<(), Failure> {
    match command {
        DefinitionsCommand::Export(verb) => verb.run().await,
        DefinitionsCommand::Plan(verb) => verb.run().await,
        DefinitionsCommand::Apply(verb) => verb.run().await,
    }
}
