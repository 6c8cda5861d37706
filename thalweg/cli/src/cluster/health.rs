//! `thalweg cluster health`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::health::{Examination, examine};

use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, print_value};

#[derive(Debug, Args)]
pub struct Health {
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Health {
    pub async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let found = examine(&admin, &self.connection.commands()).await?;
        if self.output.format.is_data() {
            print_value(self.output.format, &found.to_json())?;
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
    let faults = |is_unknown| {
        found.checks.iter().filter(move |check| check.is_unknown == is_unknown).filter_map(|check| check.fault.as_ref())
    };
    let warnings = found.warnings.iter().map(|fault| ("warn", fault));
    for (mark, fault) in faults(false).map(|fault| ("BAD", fault)).chain(warnings) {
        table.row(vec![mark.to_owned(), fault.problem.clone()]);
        table.row(vec![String::new(), format!("-> {}", fault.remedy)]);
    }
    for fault in faults(true) {
        table.row(vec!["?".to_owned(), fault.problem.clone()]);
    }
    for check in found.checks.iter().filter(|check| check.fault.is_none()) {
        table.row(vec!["ok".to_owned(), check.summary()]);
    }
    table
}
