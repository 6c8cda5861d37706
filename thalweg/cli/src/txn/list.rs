//! `thalweg txn list`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::txn::{ListingView, is_open};
use thalweg_common::text::shell_word;

use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, print_reports};

#[derive(Debug, Args)]
pub(crate) struct List {
    /// Only ids that contain this
    filter: Option<String>,
    /// Only ids whose transaction is ongoing or waits for its markers
    #[arg(long)]
    open: bool,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl List {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let mut listings = self.connection.open().await?.admin().transactions().await?;
        let filter = self.filter.unwrap_or_default();
        listings
            .retain(|listing| listing.transactional_id.contains(&filter) && (!self.open || is_open(&listing.state)));
        if self.output.format.is_data() {
            return print_reports(self.output.format, listings.iter().map(ListingView::of));
        }
        let mut table = Table::new(&["TRANSACTIONAL-ID", "STATE", "PRODUCER-ID"]);
        for listing in listings {
            table.row(vec![shell_word(&listing.transactional_id), listing.state, listing.producer_id.0.to_string()]);
        }
        table.print()
    }
}
