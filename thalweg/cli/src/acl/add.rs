//! `thalweg acl add`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::{acl, revert};

use super::options::Selection;
use super::print;
use crate::shared::confirm::Confirm;
use crate::shared::connection::Connection;
use crate::shared::output::{Output, note};

#[derive(Debug, Args)]
pub(crate) struct Add {
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Add {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let acls = self.selection.parsed().new_acls().map_err(Failure::usage)?;
        let (admin, lockouts) = (self.connection.open().await?.admin(), acl::lockouts(&acls));
        if self.confirm.will_ask() {
            self.confirm.ask_if_typed(&lockouts)?;
        } else {
            lockouts.iter().for_each(|lockout| note(lockout));
        }
        let way_back = revert::of_added_acls(&admin, &acls).await;
        admin.create_acls(&acls).await?;
        print(&acls, self.output)?;
        acl::unread_groups(&admin, &acls).await.iter().for_each(|line| note(line));
        way_back.iter().for_each(|line| note(line));
        Ok(())
    }
}
