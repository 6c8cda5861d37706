//! `thalweg user list`.

use clap::Args;

use crate::admin::failure::Failure;
use crate::admin::user;
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::{self, Output, Table};
use crate::common::format;
use crate::common::text::shell_word;

#[derive(Debug, Args)]
pub struct List {
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl List {
    pub async fn run(self) -> Result<(), Failure> {
        let users = self.connection.open().await?.admin().users().await?;
        if self.output.format.is_data() {
            return output::print_value(self.output.format, &users.iter().map(user::to_json).collect());
        }
        let mut table = Table::new(&["USER", "MECHANISMS"]);
        for user in users {
            table.row(vec![shell_word(&user.name), format::list(user.credentials.iter().map(|(kind, _)| kind.name()))]);
        }
        table.print()
    }
}
