//! `thalweg cluster token`: join tokens.

mod create;
mod list;
mod revoke;

use clap::Subcommand;
use thalweg_admin::failure::Failure;

#[derive(Debug, Subcommand)]
pub(crate) enum TokenCommand {
    /// Create a join token; it is shown only once
    Create(create::Create),
    /// List the tokens, without their secrets
    List(list::List),
    /// Revoke a token; nodes that joined with it stay in the cluster
    Revoke(revoke::Revoke),
}

pub(super) async fn run(command: TokenCommand) -> Result<(), Failure> {
    match command {
        TokenCommand::Create(verb) => verb.run().await,
        TokenCommand::List(verb) => verb.run().await,
        TokenCommand::Revoke(verb) => verb.run().await,
    }
}

/// For people: the largest unit that is at least two of it.
fn lasting(ms: i64) -> String {
    let seconds = ms.max(0) / 1_000;
    match seconds {
        0..=119 => format!("{seconds} s"),
        120..=7_199 => format!("{} minutes", seconds / 60),
        7_200..=172_799 => format!("{} hours", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}
