//! `thalweg rebalance`: plans that move replicas and leaders.

mod apply;
mod cancel;
mod history;
mod plan;
mod status;

use clap::Subcommand;
use thalweg_admin::failure::Failure;

#[derive(Debug, Subcommand)]
pub(crate) enum RebalanceCommand {
    /// Compute a plan and write it to a file; the cluster is not changed
    Plan(plan::Plan),
    /// Apply a plan from a file
    Apply(apply::Apply),
    /// Show the progress of the running plan
    Status(status::Status),
    /// Cancel the running plan and its moves
    Cancel(cancel::Cancel),
    /// List the latest plans that rebalance.auto started, with their causes
    History(history::History),
}

pub(crate) async fn run(command: RebalanceCommand) -> Result<(), Failure> {
    match command {
        RebalanceCommand::Plan(verb) => verb.run().await,
        RebalanceCommand::Apply(verb) => verb.run().await,
        RebalanceCommand::Status(verb) => verb.run().await,
        RebalanceCommand::History(verb) => verb.run().await,
        RebalanceCommand::Cancel(verb) => verb.run().await,
    }
}
