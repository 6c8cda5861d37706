//! `thalweg txn`: transactions.

mod abort;
mod describe;
mod list;

use clap::Subcommand;
use thalweg_admin::failure::Failure;

#[derive(Debug, Subcommand)]
pub(crate) enum TxnCommand {
    /// List transactional ids
    List(list::List),
    /// Show a transaction's state, age and partitions, and where it blocks read_committed consumers
    Describe(describe::Describe),
    /// Abort an open transaction and fence its producer
    Abort(abort::Abort),
}

pub(crate) async fn run(command: TxnCommand) -> Result<(), Failure> {
    match command {
        TxnCommand::List(verb) => verb.run().await,
        TxnCommand::Describe(verb) => verb.run().await,
        TxnCommand::Abort(verb) => verb.run().await,
    }
}
