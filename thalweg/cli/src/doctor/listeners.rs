//! `thalweg doctor listeners`.

use clap::Args;
use thalweg_admin::doctor::listeners::{Reachability, outcome_text};
use thalweg_admin::failure::Failure;

use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, note, print_line, print_report};

#[derive(Debug, Args)]
#[command(after_help = "The exit code is 0 if every advertised address is reachable from this machine.")]
pub(super) struct Listeners {
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Listeners {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let client = self.connection.open().await?;
        let findings = Reachability::test(&client).await?;
        if self.output.format.is_data() {
            print_report(self.output.format, &findings.view())?;
        } else {
            print(&findings)?;
        }
        match findings.wrong() {
            wrong if wrong.is_empty() => Ok(()),
            wrong => Err(Failure::failed(wrong.join("; "))),
        }
    }
}

fn print(found: &Reachability) -> Result<(), Failure> {
    let asker = &found.report.asker;
    print_line(&format!(
        "connected from {} to {} of broker {}, listener {}\n",
        asker.from, asker.to, found.report.node_id, asker.listener
    ))?;
    let mut table = Table::new(&["BROKER", "LISTENER", "FOR", "ADVERTISED", "FROM HERE"]);
    for (node, endpoint) in found.endpoints() {
        let outcome = found.tried.get(&(node, endpoint.address.clone())).map(outcome_text).unwrap_or_default();
        let listener = endpoint.listener.clone();
        table.row(vec![node.to_string(), listener, found.who(node, endpoint), endpoint.address.clone(), outcome]);
    }
    table.print()?;
    print_line("")?;
    let mut table = Table::new(&["CLIENT", "CONNECTED TO", "LISTENER", "CONNECTIONS", "ADVERTISED"]);
    for (node, arrival) in &found.arrivals {
        let told = arrival
            .told
            .iter()
            .map(|told| format!("{}={}", told.node_id, told.address.as_deref().unwrap_or("nothing")));
        table.row(vec![
            arrival.from.clone(),
            format!("{} (broker {node})", arrival.to),
            arrival.listener.clone(),
            arrival.connection_count.to_string(),
            told.collect::<Vec<_>>().join(" "),
        ]);
    }
    table.print()?;
    if found.left_out > 0 {
        note(&format!("{} further kinds of connections are not shown", found.left_out));
    }
    Ok(())
}
