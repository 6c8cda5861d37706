//! `thalweg definitions export`.

use clap::Args;
use thalweg_admin::definitions;
use thalweg_admin::failure::Failure;

use crate::shared::connection::Connection;
use crate::shared::output::{Format, print_value, with_notes};

#[derive(Debug, Args)]
pub(crate) struct Export {
    #[command(flatten)]
    connection: Connection,
}

impl Export {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let client = self.connection.open().await?;
        print_value(Format::Yaml, &with_notes(async |notes| definitions::export(&client, notes).await).await?)
    }
}
