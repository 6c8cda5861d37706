//! `thalweg acl delete`.

use clap::Args;
use thalweg_model::acl::AclFilter;
use thalweg_proto::SECURITY_CHANGES_MAX;

use super::options::Selection;
use super::print;
use crate::admin::failure::Failure;
use crate::cli::shared::confirm::Confirm;
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::{self, Output};

#[derive(Debug, Args)]
pub struct Delete {
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Delete {
    pub async fn run(self) -> Result<(), Failure> {
        let selection = &self.selection;
        if selection.principal.is_none() && selection.resources.all().is_empty() {
            return Err(Failure::usage("name a --principal or a resource"));
        }
        let admin = self.connection.open().await?.admin();
        let mut acls =
            selection.find(&admin, |acl, name| acl.name == name && acl.pattern == selection.pattern()).await?;
        // Deleting a Deny grants access, so it must be asked for.
        acls.retain(|acl| acl.permission == selection.permission());
        if acls.is_empty() {
            let list = self.connection.commands().line("acl list");
            return Err(Failure::not_found(format!("no {} ACL matches; see {list}", selection.permission())));
        }
        print(&acls, self.output)?;
        output::note("These ACLs will be deleted.");
        self.confirm.ask()?;
        let filters: Vec<AclFilter> = acls.into_iter().map(AclFilter::from).collect();
        let mut count = 0;
        for chunk in filters.chunks(SECURITY_CHANGES_MAX) {
            count += admin.delete_acls(chunk).await?.len();
        }
        output::note(&format!("deleted {count}"));
        Ok(())
    }
}
