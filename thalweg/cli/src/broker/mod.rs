//! `thalweg broker`.

mod cordon;
mod describe;
mod drain;
mod list;
mod remove;
mod safe_to_restart;
mod strays;
mod undrain;

use clap::{Args, Subcommand};
use thalweg_admin::failure::Failure;

use self::safe_to_restart::SafeToRestart;
use self::strays::Strays;
use crate::shared::connection::Connection;

#[derive(Debug, Subcommand)]
pub(crate) enum BrokerCommand {
    /// List brokers with their replica counts, sizes and states
    List(list::List),
    /// Show a broker's partitions, disks and configuration
    Describe(describe::Describe),
    /// Move all replicas off a broker, or off one of its disks, and assign it no new ones
    Drain(drain::Drain),
    /// Stop draining
    Undrain(undrain::Undrain),
    /// Assign no new replicas to a broker; it keeps its current ones
    Cordon(OneBroker),
    /// Allow new replicas on a broker again
    Uncordon(OneBroker),
    /// Unregister a broker that is empty and stopped; `thalweg node remove` does every step
    Remove(remove::Remove),
    /// Check that a broker can restart without an outage
    SafeToRestart(SafeToRestart),
    /// List or delete logs that a broker has set aside because no partition uses them
    Strays(Strays),
}

pub(crate) async fn run(command: BrokerCommand) -> Result<(), Failure> {
    match command {
        BrokerCommand::List(verb) => verb.run().await,
        BrokerCommand::Describe(verb) => verb.run().await,
        BrokerCommand::Drain(verb) => verb.run().await,
        BrokerCommand::Undrain(verb) => undrain::run(verb).await,
        BrokerCommand::Cordon(verb) => cordon::run(verb, true).await,
        BrokerCommand::Uncordon(verb) => cordon::run(verb, false).await,
        BrokerCommand::Remove(verb) => remove::run(verb).await,
        BrokerCommand::Strays(verb) => verb.run().await,
        BrokerCommand::SafeToRestart(verb) => verb.run().await,
    }
}

/// The arguments of the verbs that take only a broker id.
#[derive(Debug, Args)]
pub(crate) struct OneBroker {
    #[arg(value_name = "BROKER")]
    id: i32,
    #[command(flatten)]
    connection: Connection,
}
