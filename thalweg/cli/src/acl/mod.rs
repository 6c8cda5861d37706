//! `thalweg acl`: access control lists.

mod add;
mod delete;
mod explain;
mod list;
mod options;

use clap::Subcommand;
use thalweg_admin::acl;
use thalweg_admin::failure::Failure;
use thalweg_model::acl::Acl;

use crate::shared::output::{self, Output, Table};

#[derive(Debug, Subcommand)]
pub(crate) enum AclCommand {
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

pub(crate) async fn run(command: AclCommand) -> Result<(), Failure> {
    match command {
        AclCommand::Add(verb) => verb.run().await,
        AclCommand::List(verb) => verb.run().await,
        AclCommand::Delete(verb) => verb.run().await,
        AclCommand::Explain(verb) => verb.run().await,
    }
}

fn print(acls: &[Acl], output: Output) -> Result<(), Failure> {
    if output.format.is_data() {
        return output::print_reports(output.format, acls.iter().map(acl::AclView::of));
    }
    let mut table = Table::new(&["PRINCIPAL", "PERMISSION", "OPERATION", "RESOURCE", "NAME", "PATTERN", "HOST"]);
    for one in acls.iter().map(acl::AclView::of) {
        table.row(vec![
            one.principal,
            one.permission,
            one.operation,
            one.resource_type,
            one.name,
            one.pattern,
            one.host,
        ]);
    }
    table.print()
}
