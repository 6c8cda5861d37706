//! `thalweg cluster`.

mod accept_clocks;
mod backup;
mod claim_bucket;
mod config;
mod health;
mod info;
mod restart;
mod restore;
mod token;
mod upgrade;

use clap::Subcommand;
use thalweg_admin::failure::Failure;

use self::health::Health;

#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Show the cluster's id, brokers and counts
    Info(info::Info),
    /// Check partitions, brokers, disks and coordinators; exit code 1 if a check fails
    Health(Health),
    /// Restart the nodes of a development cluster one at a time
    Restart(restart::Restart),
    /// Write the metadata of a running cluster to a file: topics, configuration, committed offsets
    Backup(backup::Backup),
    /// Make this stopped node the only coordinator, with the metadata of a backup or the contents of a bucket
    Restore(Box<restore::Restore>),
    /// Write the cluster's owner object to a bucket that has lost it, or to the replacement of a lost bucket
    ClaimBucket(claim_bucket::ClaimBucket),
    /// Trust the clocks that jumped or restarted, so that data expires by them again
    AcceptClocks(accept_clocks::AcceptClocks),
    /// Show and change broker settings and topic defaults
    #[command(subcommand)]
    Config(config::ConfigCommand),
    /// Create, list and revoke join tokens
    #[command(subcommand)]
    Token(token::TokenCommand),
    /// Show and raise the cluster's feature level
    #[command(subcommand)]
    Upgrade(upgrade::UpgradeCommand),
}

pub(crate) async fn run(command: ClusterCommand) -> Result<(), Failure> {
    match command {
        ClusterCommand::Info(verb) => verb.run().await,
        ClusterCommand::Health(verb) => verb.run().await,
        ClusterCommand::Restart(verb) => verb.run().await,
        ClusterCommand::Backup(verb) => verb.run().await,
        ClusterCommand::Restore(verb) => verb.run().await,
        ClusterCommand::ClaimBucket(verb) => verb.run().await,
        ClusterCommand::AcceptClocks(verb) => verb.run().await,
        ClusterCommand::Config(command) => config::run(command).await,
        ClusterCommand::Token(command) => token::run(command).await,
        ClusterCommand::Upgrade(command) => upgrade::run(command).await,
    }
}
