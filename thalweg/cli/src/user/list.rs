//! `thalweg user list`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::user;
use thalweg_common::format;
use thalweg_common::text::shell_word;

use crate::shared::connection::Connection;
use crate::shared::output::{self, Output, Table};

#[derive(Debug, Args)]
pub(crate) struct List {
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl List {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let users = self.connection.open().await?.admin().users().await?;
        if self.output.format.is_data() {
            return output::print_reports(self.output.format, users.iter().map(user::UserView::of));
        }
        let mut table = Table::new(&["USER", "MECHANISMS"]);
        for user in users {
            table.row(vec![shell_word(&user.name), format::list(user.credentials.iter().map(|(kind, _)| kind.name()))]);
        }
        table.print()
    }
}
