//! `thalweg doctor`.

mod listeners;

use clap::{Args, Subcommand};
use thalweg_admin::doctor::diagnose;
use thalweg_admin::doctor::findings::{Finding, Level};
use thalweg_admin::failure::Failure;
use thalweg_client::{Client, Metadata};

use self::listeners::Listeners;
use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, note, print_report};

#[derive(Debug, Args)]
#[command(after_help = "Connects to every broker at its advertised address. The exit code is 0 if no check fails.")]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Doctor {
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
    Listeners(Listeners),
}

impl Doctor {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        if let Some(About::Listeners(verb)) = self.about {
            return verb.run().await;
        }
        let client = self.connection.open().await?;
        let admin = client.admin();
        let cluster = admin.cluster().await?;
        let found = diagnose(&admin, &cluster, &self.connection.commands()).await?;
        self.show(&client, &cluster, &found)?;
        let bad: Vec<&Finding> = found.iter().filter(|finding| finding.level == Level::Bad).collect();
        let Some(first) = bad.first() else { return Ok(()) };
        Err(Failure::failed(format!("{} check(s) failed; the first, {}: {}", bad.len(), first.about, first.what)))
    }

    fn show(&self, client: &Client, cluster: &Metadata, found: &[Finding]) -> Result<(), Failure> {
        if self.output.format.is_data() {
            return print_report(self.output.format, &found);
        }
        let mut table = Table::new(&["", "ABOUT", "WHAT"]);
        for finding in found {
            table.row(vec![finding.level.mark().to_owned(), finding.about.clone(), finding.what.clone()]);
            for effect in &finding.effects {
                table.row(vec![String::new(), String::new(), format!("so {effect}")]);
            }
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
