//! `thalweg acl add`.

use clap::Args;
use thalweg_admin::failure::Failure;

use super::options::Selection;
use super::print;
use crate::shared::connection::Connection;
use crate::shared::output::Output;

#[derive(Debug, Args)]
pub struct Add {
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Add {
    pub async fn run(self) -> Result<(), Failure> {
        let acls = self.selection.parsed().new_acls().map_err(Failure::usage)?;
        self.connection.open().await?.admin().create_acls(&acls).await?;
        print(&acls, self.output)
    }
}
