//! `thalweg broker`.

mod cordon;
mod describe;
mod drain;
mod list;
mod remove;
pub mod safe_to_restart;
mod strays;
mod undrain;

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use thalweg_client::admin::{Admin, LogDir};
use thalweg_client::{BrokerInfo, Metadata, PartitionInfo};

use self::safe_to_restart::SafeToRestart;
use self::strays::Strays;
use crate::admin::failure::Failure;
use crate::cli::shared::connection::Connection;

#[derive(Debug, Subcommand)]
pub enum BrokerCommand {
    /// List brokers with their replica counts and sizes
    List(list::List),
    /// Show a broker's partitions, disks and configuration
    Describe(describe::Describe),
    /// Move all replicas off a broker and assign it no new ones
    Drain(drain::Drain),
    /// Stop draining
    Undrain(OneBroker),
    /// Assign no new replicas to a broker; it keeps its current ones
    Cordon(OneBroker),
    /// Allow new replicas on a broker again
    Uncordon(OneBroker),
    /// Unregister a broker that is empty and stopped
    Remove(OneBroker),
    /// Check that a broker can restart without an outage
    SafeToRestart(SafeToRestart),
    /// List or delete logs that a broker has set aside because no partition uses them
    Strays(Strays),
}

/// What is shown of a broker.
struct Described {
    broker: BrokerInfo,
    is_controller: bool,
    leader_count: usize,
    replica_count: usize,
    out_of_sync_count: usize,
    dirs: Vec<LogDir>,
}

pub async fn run(command: BrokerCommand) -> Result<(), Failure> {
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

impl Described {
    async fn ask(admin: &Admin, cluster: &Metadata, broker: &BrokerInfo) -> Result<Described, Failure> {
        let node = broker.node;
        let count = |holds: &dyn Fn(&PartitionInfo) -> bool| {
            cluster.topics.values().flat_map(|topic| &topic.partitions).filter(|partition| holds(partition)).count()
        };
        Ok(Described {
            is_controller: cluster.controller == Some(node),
            leader_count: count(&|partition| partition.leader == Some(node)),
            replica_count: count(&|partition| partition.replicas.contains(&node)),
            out_of_sync_count: count(&|partition| partition.replicas.contains(&node) && !partition.isr.contains(&node)),
            dirs: admin.log_dirs(node).await?,
            broker: broker.clone(),
        })
    }

    fn value(&self) -> Value {
        json!({
            "broker": self.broker.node.0,
            "host": self.broker.host,
            "port": self.broker.port,
            "rack": self.broker.rack,
            "controller": self.is_controller,
            "leaders": self.leader_count,
            "replicas": self.replica_count,
            "out_of_sync": self.out_of_sync_count,
            "log_dirs": self.dirs.iter().map(log_dir_value).collect::<Vec<_>>(),
        })
    }
}

pub fn log_dir_value(dir: &LogDir) -> Value {
    json!({
        "path": dir.path,
        "error": dir.error.as_ref().map(ToString::to_string),
        "partitions": dir.partitions.len(),
        "size_bytes": dir.size_bytes(),
        "usable_bytes": dir.usable_bytes,
        "total_bytes": dir.total_bytes,
    })
}

/// A broker by its number.
#[derive(Debug, Args)]
pub struct OneBroker {
    #[arg(value_name = "BROKER")]
    id: i32,
    #[command(flatten)]
    connection: Connection,
}
