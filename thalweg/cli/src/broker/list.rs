//! `thalweg broker list`.

use clap::Args;
use serde::Serialize;
use thalweg_admin::broker::describe::{BrokerDetails, BrokerView};
use thalweg_admin::broker::state::state;
use thalweg_admin::failure::Failure;
use thalweg_admin::figures::from_each;
use thalweg_admin::traffic::Traffic;
use thalweg_client::ClientError;
use thalweg_client::admin::LogDir;
use thalweg_client::admin::placement::PlacementReport;
use thalweg_common::format::bytes;

use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, note, print_reports, with_notes};

#[derive(Debug, Args)]
pub(crate) struct List {
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl List {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let cluster = admin.cluster().await?;
        let placement = match admin.placement().await {
            // Apache Kafka has no such report.
            Err(ClientError::UnsupportedApi { .. }) => PlacementReport::default(),
            report => report?,
        };
        let dirs = with_notes(async |notes| from_each(&cluster, notes, |node| admin.log_dirs(node)).await).await?;
        let responds = |found: &BrokerDetails| dirs.contains_key(&found.broker.node);
        let state_of = |found: &BrokerDetails| {
            if !responds(found) {
                return Some("unreachable");
            }
            placement.brokers.iter().find(|one| one.id == found.broker.node.0).map(|one| state(&placement, one))
        };
        for fenced in placement.brokers.iter().filter(|one| one.is_fenced) {
            let health = self.connection.commands().line("cluster health");
            let drain = if fenced.is_draining { format!(" ({})", state(&placement, fenced)) } else { String::new() };
            note(&format!("broker {} is down or fenced{drain} and is not listed; see {health}", fenced.id));
        }
        let mut brokers = Vec::new();
        for broker in cluster.brokers.values() {
            brokers.push(BrokerDetails::new(&cluster, broker, dirs.get(&broker.node).cloned().unwrap_or_default()));
        }
        if self.output.format.is_data() {
            let views = brokers.iter().map(|found| ListedBroker { broker: found.view(), state: state_of(found) });
            return print_reports(self.output.format, views);
        }
        let mut headings = vec!["BROKER", "ADDRESS", "RACK", "LEADERS", "REPLICAS", "SIZE"];
        if self.output.format.is_wide() {
            headings.extend(["OUT-OF-SYNC", "FREE", "IN", "OUT"]);
        }
        headings.push("STATE");
        let mut table = Table::new(&headings);
        for found in &brokers {
            let mut row = vec![
                found.broker.node.to_string(),
                found.broker.address(),
                found.broker.rack.clone().unwrap_or_else(|| "-".to_owned()),
                found.leader_count.to_string(),
                found.replica_count.to_string(),
                if responds(found) { bytes(found.dirs.iter().map(LogDir::size_bytes).sum()) } else { "-".to_owned() },
            ];
            if self.output.format.is_wide() && !responds(found) {
                row.push(found.out_of_sync_count.to_string());
                row.extend(["-"; 3].map(str::to_owned));
            } else if self.output.format.is_wide() {
                let free: Option<u64> = found.dirs.iter().map(|dir| dir.usable_bytes).sum();
                row.extend([found.out_of_sync_count.to_string(), free.map_or("-".to_owned(), bytes)]);
                let node = std::iter::once(found.broker.node);
                row.extend(with_notes(async |notes| Traffic::ask(&admin, node, notes).await).await?.sum().cells());
            }
            row.push(state_of(found).unwrap_or("-").to_owned());
            table.row(row);
        }
        table.print()
    }
}

#[derive(Serialize)]
struct ListedBroker<'a> {
    #[serde(flatten)]
    broker: BrokerView<'a>,
    state: Option<&'static str>,
}
