//! `thalweg debug`.

mod bundle;

use clap::Subcommand;
use thalweg_admin::failure::Failure;

#[derive(Debug, Subcommand)]
pub(crate) enum DebugCommand {
    /// Write health, configuration, metrics and recent log entries to one file, without secrets or records
    Bundle(bundle::WriteBundle),
}

pub(crate) async fn run(command: DebugCommand) -> Result<(), Failure> {
    match command {
        DebugCommand::Bundle(verb) => verb.run().await,
    }
}
