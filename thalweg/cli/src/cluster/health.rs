//! `thalweg cluster health`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::health::{Examination, examine};

use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, print_report};

#[derive(Debug, Args)]
#[command(after_help = "The exit code is 1 if some client cannot write or read, or if a failure has left no spare.")]
pub(crate) struct Health {
    /// Exit 1 for every failed check, such as a dead broker that the cluster can do without
    #[arg(long)]
    strict: bool,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Health {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let mut found = examine(&admin, &self.connection.commands()).await?;
        if self.strict {
            found.tolerate_nothing();
        }
        if self.output.format.is_data() {
            print_report(self.output.format, &found.view())?;
        } else {
            table(&found).print()?;
        }
        match found.problems().as_slice() {
            [] => Ok(()),
            problems => Err(Failure::failed(format!("the cluster is not healthy: {}", problems.join("; ")))),
        }
    }
}

/// Failures come first, and the first one is the likeliest cause of the others.
fn table(found: &Examination) -> Table {
    let mut table = Table::new(&["", "CHECK"]);
    for problem in found.failures().into_iter().chain(found.tolerated()) {
        let mark = if problem.is_tolerated { "warn" } else { "BAD" };
        table.row(vec![mark.to_owned(), problem.cause.problem]);
        for effect in problem.effects {
            table.row(vec![String::new(), format!("so {effect}")]);
        }
        table.row(vec![String::new(), format!("-> {}", problem.cause.remedy)]);
    }
    for fault in found.unknown() {
        table.row(vec!["?".to_owned(), fault.problem.clone()]);
    }
    for check in found.checks.iter().filter(|check| check.fault.is_none()) {
        table.row(vec!["ok".to_owned(), check.summary()]);
    }
    table
}
