//! `thalweg broker list`.

use clap::Args;
use thalweg_client::admin::LogDir;

use crate::admin::broker::describe::BrokerDetails;
use crate::admin::failure::Failure;
use crate::admin::traffic::Traffic;
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::{Output, Table, note, print_value, with_notes};
use crate::common::format::bytes;

#[derive(Debug, Args)]
pub struct List {
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl List {
    pub async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let cluster = admin.cluster().await?;
        // Apache Kafka has no such report.
        for fenced in admin.explain_any_broker().await.unwrap_or_default().brokers.iter().filter(|one| one.is_fenced) {
            let health = self.connection.commands().line("cluster health");
            note(&format!("broker {} is down or fenced and is not listed; see {health}", fenced.node_id));
        }
        let mut brokers = Vec::new();
        for broker in cluster.brokers.values() {
            brokers.push(BrokerDetails::fetch(&admin, &cluster, broker).await?);
        }
        if self.output.format.is_data() {
            return print_value(self.output.format, &brokers.iter().map(BrokerDetails::to_json).collect());
        }
        let mut headings = vec!["BROKER", "ADDRESS", "RACK", "LEADERS", "REPLICAS", "SIZE"];
        if self.output.format.is_wide() {
            headings.extend(["OUT-OF-SYNC", "FREE", "IN", "OUT"]);
        }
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
                let node = std::iter::once(found.broker.node);
                row.extend(with_notes(async |notes| Traffic::ask(&admin, node, notes).await).await?.sum().cells());
            }
            table.row(row);
        }
        table.print()
    }
}
