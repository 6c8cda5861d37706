//! `thalweg acl`: access control lists.

mod add;
mod delete;
mod explain;
mod list;
mod options;

use clap::Subcommand;
use thalweg_model::acl::Acl;

use crate::admin::failure::Failure;
use crate::cli::shared::output::{self, Output, Table};

#[derive(Debug, Subcommand)]
pub enum AclCommand {
    /// Allow or deny operations
    #[command(visible_alias = "create")]
    Add(add::Add),
    /// List ACLs; a resource selects every ACL that applies to it, including prefixes and wildcards
    List(list::List),
    /// Delete the ACLs that match all given options
    Delete(delete::Delete),
    /// Show whether an operation is allowed and which rule decides; exit code 1 if it is denied
    Explain(explain::Explain),
}

pub async fn run(command: AclCommand) -> Result<(), Failure> {
    match command {
        AclCommand::Add(verb) => verb.run().await,
        AclCommand::List(verb) => verb.run().await,
        AclCommand::Delete(verb) => verb.run().await,
        AclCommand::Explain(verb) => verb.run().await,
    }
}

fn print(acls: &[Acl], output: Output) -> Result<(), Failure> {
    const KEYS: [&str; 7] = ["principal", "permission", "operation", "resource_type", "name", "pattern", "host"];
    let rows = acls.iter().map(|acl| {
        let cells: [&dyn ToString; 7] =
            [&acl.principal, &acl.permission, &acl.operation, &acl.resource_type, &acl.name, &acl.pattern, &acl.host];
        cells.map(ToString::to_string)
    });
    if output.format.is_data() {
        let entries = rows.map(|row| KEYS.into_iter().zip(row).collect::<serde_json::Value>());
        return output::print_value(output.format, &entries.collect());
    }
    let mut table = Table::new(&["PRINCIPAL", "PERMISSION", "OPERATION", "RESOURCE", "NAME", "PATTERN", "HOST"]);
    for row in rows {
        table.row(row.into());
    }
    table.print()
}
