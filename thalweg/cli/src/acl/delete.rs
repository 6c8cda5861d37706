//! `thalweg acl delete`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::{acl, revert};

use super::options::Selection;
use super::print;
use crate::shared::confirm::Confirm;
use crate::shared::connection::Connection;
use crate::shared::output::{self, Output};

#[derive(Debug, Args)]
pub(crate) struct Delete {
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
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let selection = self.selection.parsed();
        selection.check_limited()?;
        let admin = self.connection.open().await?.admin();
        let acls = selection.find_to_delete(&admin, &self.connection.commands()).await?;
        print(&acls, self.output)?;
        output::note("These ACLs will be deleted.");
        self.confirm.ask()?;
        output::note(&format!("deleted {}", acl::delete(&admin, &acls).await?));
        revert::of_deleted_acls(&acls).iter().for_each(|line| output::note(line));
        Ok(())
    }
}
