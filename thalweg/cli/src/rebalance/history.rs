//! `thalweg rebalance history`.

use clap::Args;
use serde_json::json;
use thalweg_admin::failure::Failure;
use thalweg_common::format::bytes;
use thalweg_common::time;
use thalweg_model::{NodeId, Timestamp};

use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, note, print_value};

#[derive(Debug, Args)]
pub(crate) struct History {
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl History {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let brokers = admin.placement().await?.brokers;
        let mut answer = Ok(Vec::new());
        for broker in brokers.iter().filter(|broker| !broker.is_fenced) {
            answer = admin.automatic_plans(NodeId(broker.id)).await;
            if answer.is_ok() {
                break;
            }
        }
        let plans = answer?;
        if self.output.format.is_data() {
            return print_value(self.output.format, &json!(plans));
        }
        if plans.is_empty() {
            note("rebalance.auto has started no plan");
            return Ok(());
        }
        let mut table = Table::new(&["PLAN", "STARTED", "MOVES", "BYTES", "WHY"]);
        for plan in plans {
            let started = time::format(Timestamp(plan.started_at_ms));
            table.row(vec![plan.id.to_string(), started, plan.moves.to_string(), bytes(plan.bytes), plan.cause]);
        }
        table.print()
    }
}
