//! `thalweg cluster info`.

use clap::Args;
use serde_json::json;
use thalweg_admin::failure::Failure;
use thalweg_admin::gaps::{Gaps, NOT_READ};
use thalweg_client::BrokerInfo;

use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, print_line, print_value};

#[derive(Debug, Args)]
pub(crate) struct Info {
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Info {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let mut gaps = Gaps::patient();
        let group_count = gaps.groups(&admin).await?.len();
        let cluster = admin.cluster().await?;
        let topic_count = cluster.topics.values().filter(|topic| !topic.is_internal).count();
        let partition_count: i32 = cluster.topics.values().map(|topic| topic.partition_count()).sum();
        let cluster_id = cluster.cluster_id.clone().unwrap_or_else(|| "-".to_owned());
        let rack = |broker: &BrokerInfo| broker.rack.clone().unwrap_or_else(|| "-".to_owned());
        if self.output.format.is_data() {
            let broker = |broker: &BrokerInfo| json!({"broker": broker.node.0, "host": broker.host, "port": broker.port, "rack": broker.rack});
            print_value(
                self.output.format,
                &json!({
                    "cluster_id": cluster.cluster_id,
                    "brokers": cluster.brokers.values().map(broker).collect::<Vec<_>>(),
                    "topics": topic_count,
                    "partitions": partition_count,
                    "groups": group_count,
                }),
            )?;
            return gaps.check(NOT_READ);
        }
        let mut summary = Table::new(&["CLUSTER", &cluster_id]);
        summary.row(vec!["topics".into(), topic_count.to_string()]);
        summary.row(vec!["partitions".into(), partition_count.to_string()]);
        summary.row(vec!["groups".into(), group_count.to_string()]);
        summary.print()?;
        print_line("")?;
        let mut table = Table::new(&["BROKER", "ADDRESS", "RACK"]);
        for broker in cluster.brokers.values() {
            table.row(vec![broker.node.to_string(), broker.address(), rack(broker)]);
        }
        table.print()?;
        gaps.check(NOT_READ)
    }
}
