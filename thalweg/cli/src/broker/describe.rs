//! `thalweg broker describe`.

use clap::Args;
use serde::Serialize;
use thalweg_admin::broker::describe::{BrokerDetails, BrokerView};
use thalweg_admin::broker::live_broker;
use thalweg_admin::configs::ConfigView;
use thalweg_admin::failure::Failure;
use thalweg_client::admin::{ConfigEntry, ConfigResource};
use thalweg_common::format::bytes;
use thalweg_model::NodeId;

use crate::shared::configs::print_configs;
use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, print_line, print_reports};

#[derive(Debug, Args)]
pub(crate) struct Describe {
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

impl Describe {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let client = self.connection.open().await?;
        let admin = client.admin();
        let cluster = admin.cluster().await?;
        let mut all = Vec::new();
        for (i, id) in self.ids.iter().enumerate() {
            let node = live_broker(&client, NodeId(*id))?;
            let Some(broker) = cluster.brokers.get(&node) else { continue };
            let found = BrokerDetails::fetch(&admin, &cluster, broker).await?;
            let configs = admin.describe_configs(&ConfigResource::Broker(node)).await?;
            if self.output.format.is_data() {
                all.push((found, configs));
                continue;
            }
            if i > 0 {
                print_line("")?;
            }
            print(&found, &configs, self.all_configs || self.output.format.is_wide())?;
        }
        let views = all.iter().map(|(found, configs)| DescribedBroker {
            broker: found.view(),
            configs: configs.iter().map(ConfigView::of).collect(),
        });
        if self.output.format.is_data() { print_reports(self.output.format, views) } else { Ok(()) }
    }
}

#[derive(Serialize)]
struct DescribedBroker<'a> {
    #[serde(flatten)]
    broker: BrokerView<'a>,
    configs: Vec<ConfigView<'a>>,
}

fn print(details: &BrokerDetails, configs: &[ConfigEntry], all_configs: bool) -> Result<(), Failure> {
    let mut summary = Table::new(&["BROKER", &details.broker.node.to_string()]);
    summary.row(vec!["address".into(), details.broker.address()]);
    summary.row(vec!["rack".into(), details.broker.rack.clone().unwrap_or_else(|| "-".to_owned())]);
    summary.row(vec!["leads".into(), format!("{} partition(s)", details.leader_count)]);
    summary.row(vec!["replicas".into(), details.replica_count.to_string()]);
    summary.row(vec!["out of sync".into(), details.out_of_sync_count.to_string()]);
    summary.print()?;
    print_line("")?;
    let mut table = Table::new(&["LOG-DIR", "PARTITIONS", "SIZE", "FREE", "OF", "STATE"]);
    for dir in &details.dirs {
        let state = if details.draining.contains(&dir.path) { "draining" } else { "online" };
        table.row(vec![
            dir.path.clone(),
            dir.partitions.len().to_string(),
            bytes(dir.size_bytes()),
            dir.usable_bytes.map_or("-".to_owned(), bytes),
            dir.total_bytes.map_or("-".to_owned(), bytes),
            dir.error.as_ref().map_or(state.to_owned(), ToString::to_string),
        ]);
    }
    table.print()?;
    print_line("")?;
    print_configs(configs, all_configs)
}
