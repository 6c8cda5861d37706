//! `thalweg broker`.

mod drain;
pub mod safe_to_restart;
mod strays;

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use thalweg_client::admin::{Admin, ConfigEntry, ConfigResource, LogDir};
use thalweg_client::{BrokerInfo, Metadata, PartitionInfo};
use thalweg_model::NodeId;

use self::safe_to_restart::SafeToRestart;
use self::strays::Strays;
use crate::admin::failure::Failure;
use crate::admin::traffic::Traffic;
use crate::cli::cluster::config::known;
use crate::cli::shared::configs::{config_value, print_configs};
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::{Output, Table, bytes, note, print_line, print_value};

#[derive(Debug, Subcommand)]
pub enum BrokerCommand {
    /// List brokers with their replica counts and sizes
    List(List),
    /// Show a broker's partitions, disks and configuration
    Describe(Describe),
    /// Move all replicas off a broker and assign it no new ones
    Drain(drain::Drain),
    /// Stop draining
    Undrain(drain::OneBroker),
    /// Assign no new replicas to a broker; it keeps its current ones
    Cordon(drain::OneBroker),
    /// Allow new replicas on a broker again
    Uncordon(drain::OneBroker),
    /// Unregister a broker that is empty and stopped
    Remove(drain::OneBroker),
    /// Check that a broker can restart without an outage
    SafeToRestart(SafeToRestart),
    /// List or delete logs that a broker has set aside because no partition uses them
    Strays(Strays),
}

#[derive(Debug, Args)]
pub struct List {
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Args)]
pub struct Describe {
    #[arg(required = true, value_name = "BROKER")]
    ids: Vec<i32>,
    /// Show every setting, not only those that differ from the default (as --format wide does)
    #[arg(short = 'a', long)]
    all_configs: bool,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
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
        BrokerCommand::Undrain(verb) => verb.undrain().await,
        BrokerCommand::Cordon(verb) => verb.cordon(true).await,
        BrokerCommand::Uncordon(verb) => verb.cordon(false).await,
        BrokerCommand::Remove(verb) => verb.remove().await,
        BrokerCommand::Strays(verb) => verb.run().await,
        BrokerCommand::SafeToRestart(verb) => verb.run().await,
    }
}

impl List {
    async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let cluster = admin.cluster().await?;
        // Apache Kafka has no such report.
        for fenced in admin.explain_any_broker().await.unwrap_or_default().brokers.iter().filter(|one| one.is_fenced) {
            let health = self.connection.commands().line("cluster health");
            note(&format!("broker {} is down or fenced and is not listed; see {health}", fenced.node_id));
        }
        let mut brokers = Vec::new();
        for broker in cluster.brokers.values() {
            brokers.push(Described::ask(&admin, &cluster, broker).await?);
        }
        if self.output.format.is_data() {
            return print_value(self.output.format, &brokers.iter().map(Described::value).collect());
        }
        let mut headings = vec!["BROKER", "ADDRESS", "RACK", "LEADERS", "REPLICAS", "SIZE"];
        if self.output.format.is_wide() {
            headings.extend(["OUT-OF-SYNC", "FREE", "IN", "OUT"]);
        }
        headings.push("");
        let mut table = Table::new(&headings);
        for found in &brokers {
            let mut row = vec![
                found.broker.node.to_string(),
                found.broker.address(),
                found.broker.rack.clone().unwrap_or_else(|| "-".to_owned()),
                found.leader_count.to_string(),
                found.replica_count.to_string(),
                bytes(found.dirs.iter().map(LogDir::size_bytes).sum()),
            ];
            if self.output.format.is_wide() {
                let free: Option<u64> = found.dirs.iter().map(|dir| dir.usable_bytes).sum();
                row.extend([found.out_of_sync_count.to_string(), free.map_or("-".to_owned(), bytes)]);
                row.extend(Traffic::ask(&admin, std::iter::once(found.broker.node)).await?.sum().cells());
            }
            row.push(if found.is_controller { "controller" } else { "" }.to_owned());
            table.row(row);
        }
        table.print()
    }
}

impl Describe {
    async fn run(self) -> Result<(), Failure> {
        let client = self.connection.open().await?;
        let admin = client.admin();
        let cluster = admin.cluster().await?;
        let mut values = Vec::new();
        for (i, id) in self.ids.iter().enumerate() {
            let node = known(&client, NodeId(*id))?;
            let Some(broker) = cluster.brokers.get(&node) else { continue };
            let found = Described::ask(&admin, &cluster, broker).await?;
            let configs = admin.describe_configs(&ConfigResource::Broker(node)).await?;
            if self.output.format.is_data() {
                let mut value = found.value();
                value["configs"] = configs.iter().map(config_value).collect();
                values.push(value);
                continue;
            }
            if i > 0 {
                print_line("")?;
            }
            found.print(&configs, self.all_configs || self.output.format.is_wide())?;
        }
        if self.output.format.is_data() { print_value(self.output.format, &values.into()) } else { Ok(()) }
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

    fn print(&self, configs: &[ConfigEntry], all_configs: bool) -> Result<(), Failure> {
        let mut summary = Table::new(&["BROKER", &self.broker.node.to_string()]);
        summary.row(vec!["address".into(), self.broker.address()]);
        summary.row(vec!["rack".into(), self.broker.rack.clone().unwrap_or_else(|| "-".to_owned())]);
        summary.row(vec!["controller".into(), if self.is_controller { "yes" } else { "no" }.into()]);
        summary.row(vec!["leads".into(), format!("{} partition(s)", self.leader_count)]);
        summary.row(vec!["replicas".into(), self.replica_count.to_string()]);
        summary.row(vec!["out of sync".into(), self.out_of_sync_count.to_string()]);
        summary.print()?;
        print_line("")?;
        let mut table = Table::new(&["LOG-DIR", "PARTITIONS", "SIZE", "FREE", "OF", "STATE"]);
        for dir in &self.dirs {
            table.row(vec![
                dir.path.clone(),
                dir.partitions.len().to_string(),
                bytes(dir.size_bytes()),
                dir.usable_bytes.map_or("-".to_owned(), bytes),
                dir.total_bytes.map_or("-".to_owned(), bytes),
                dir.error.as_ref().map_or("online".to_owned(), ToString::to_string),
            ]);
        }
        table.print()?;
        print_line("")?;
        print_configs(configs, all_configs)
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
