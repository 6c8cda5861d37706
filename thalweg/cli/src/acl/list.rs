//! `thalweg acl list`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_model::acl::Acl;

use super::options::Selection;
use super::print;
use crate::shared::connection::Connection;
use crate::shared::output::Output;

#[derive(Debug, Args)]
pub(crate) struct List {
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl List {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        print(&self.selection.parsed().find(&admin, Acl::covers).await?, self.output)
    }
}
