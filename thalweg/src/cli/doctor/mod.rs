//! `thalweg doctor`: looks at everything that goes wrong often, and says what to do.

use std::time::Instant;

use clap::{Args, Subcommand};
use serde_json::json;
use thalweg_client::admin::Admin;
use thalweg_client::{BrokerInfo, Client, ClientError, Metadata};

use crate::admin::commands::Commands;
use crate::admin::doctor::findings::{self, Finding, Level};
use crate::admin::doctor::{listeners, queues, security, transactions};
use crate::admin::failure::Failure;
use crate::admin::health::{Check, examine};
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::{Output, Table, note, print_value};
use crate::common::time;

#[derive(Debug, Args)]
#[command(after_help = "Connects to every broker at its advertised address. The exit code is 0 if no check fails.")]
#[command(args_conflicts_with_subcommands = true)]
pub struct Doctor {
    #[command(subcommand)]
    about: Option<About>,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

/// What to look at alone, and closely.
#[derive(Debug, Subcommand)]
enum About {
    /// Show the advertised addresses and test them from this machine
    Listeners(listeners::Listeners),
}

impl Doctor {
    pub async fn run(self) -> Result<(), Failure> {
        if let Some(About::Listeners(verb)) = self.about {
            return verb.run().await;
        }
        let client = self.connection.open().await?;
        let admin = client.admin();
        let cluster = admin.cluster().await?;
        let commands = self.connection.commands();
        let mut found = Vec::new();
        for broker in cluster.brokers.values() {
            found.extend(examine_broker(&admin, broker, &commands).await?);
        }
        let names = cluster.topics.keys().map(String::as_str);
        let min_isrs = admin.describe_topics_number(names, "min.insync.replicas").await?;
        found.extend(findings::of_topics(&cluster, &min_isrs, &commands));
        found.extend(transactions::examine(&admin, &cluster, &commands).await);
        found.extend(queues::examine(&admin, &commands).await);
        let health = examine(&admin, &commands).await?;
        found.extend(health.checks.into_iter().map(of_check));
        found.extend(health.warnings.into_iter().map(|fault| Finding::warning("cluster", fault.problem, fault.remedy)));
        self.show(&client, &cluster, &found)?;
        let bad: Vec<&Finding> = found.iter().filter(|finding| finding.level == Level::Bad).collect();
        let Some(first) = bad.first() else { return Ok(()) };
        Err(Failure::failed(format!("{} check(s) failed; the first, {}: {}", bad.len(), first.about, first.what)))
    }

    fn show(&self, client: &Client, cluster: &Metadata, found: &[Finding]) -> Result<(), Failure> {
        if self.output.format.is_data() {
            let entry = |finding: &Finding| {
                json!({
                    "level": finding.level.name(),
                    "about": finding.about,
                    "what": finding.what,
                    "remedy": finding.remedy,
                })
            };
            return print_value(self.output.format, &found.iter().map(entry).collect());
        }
        let mut table = Table::new(&["", "ABOUT", "WHAT"]);
        for finding in found {
            table.row(vec![finding.level.mark().to_owned(), finding.about.clone(), finding.what.clone()]);
            if let Some(remedy) = &finding.remedy {
                table.row(vec![String::new(), String::new(), format!("-> {remedy}")]);
            }
        }
        table.print()?;
        let asked = client.config().bootstrap.join(",");
        note(&format!("asked {asked}: {} broker(s), {} topic(s)", cluster.brokers.len(), cluster.topics.len()));
        Ok(())
    }
}

/// What a broker says of itself, and whether it can be reached where clients are told to.
async fn examine_broker(admin: &Admin, broker: &BrokerInfo, commands: &Commands) -> Result<Vec<Finding>, Failure> {
    let about = format!("broker {}", broker.node);
    let sent_at = time::now();
    let asked = Instant::now();
    match admin.explain_broker(broker.node).await {
        Ok(report) => {
            let round_trip_ms = i64::try_from(asked.elapsed().as_millis()).unwrap_or(i64::MAX);
            let mut found = findings::of_node(&about, &broker.address(), &report, sent_at, round_trip_ms, commands);
            found.extend(security::examine(admin, broker.node, &about).await);
            Ok(found)
        }
        Err(ClientError::UnsupportedApi { .. }) => Ok(vec![Finding::good(
            &about,
            format!("answers at {}; it is not Thalweg, so disks, limits and clients are not checked", broker.address()),
        )]),
        Err(
            error @ (ClientError::Disconnected { .. } | ClientError::TimedOut { .. } | ClientError::Unreachable { .. }),
        ) => Ok(vec![Finding::bad(
            &about,
            format!("the advertised address {} is not reachable from here: {error}", broker.address()),
            format!("start it if it is down; otherwise run {}", commands.line("doctor listeners")),
        )]),
        Err(error) => Err(error.into()),
    }
}

fn of_check(check: Check) -> Finding {
    match check.fault {
        None => Finding::good("cluster", format!("{}: {}", check.name, check.detail)),
        Some(fault) => Finding::bad("cluster", fault.problem, fault.remedy),
    }
}
