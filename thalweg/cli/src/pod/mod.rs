//! `thalweg pod`: the commands that the Helm chart runs, because its image has no shell.

mod idle;
mod scale_down;
mod secrets;

use clap::Subcommand;
use thalweg_admin::failure::Failure;

#[derive(Debug, Subcommand)]
pub(crate) enum PodCommand {
    /// Wait for SIGTERM without running a node, so that other commands can use its volume
    Idle,
    /// Remove the nodes that a release loses with its new size
    ScaleDown(scale_down::ScaleDown),
    /// Copy the release's Secret for a node; one that is only a broker gets a certificate instead of the CA's key
    Secrets(Box<secrets::Secrets>),
}

pub(crate) async fn run(command: PodCommand) -> Result<(), Failure> {
    match command {
        PodCommand::Idle => idle::run().await,
        PodCommand::ScaleDown(verb) => verb.run().await,
        PodCommand::Secrets(verb) => verb.run().await,
    }
}
