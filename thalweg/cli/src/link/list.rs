//! `thalweg link list`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::link::status::LinkStatus;

use super::status::lag_cells;
use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, print_reports, with_notes};

#[derive(Debug, Args)]
pub(crate) struct List {
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl List {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let client = self.connection.open().await?;
        let cluster = client.fetch_brokers().await?;
        let links =
            with_notes(async |notes| LinkStatus::fetch_from(&client.admin(), &cluster, "", notes).await).await?;
        if self.output.format.is_data() {
            let commands = self.connection.commands();
            return print_reports(self.output.format, links.iter().map(|link| link.summary_view(&commands)));
        }
        let mut table = Table::new(&["LINK", "STATE", "SOURCE", "TOPICS", "LAG", "TIME-LAG"]);
        for status in links {
            let (link, [records, time]) = (&status.link, lag_cells(status.lag()));
            let (source, topic_count) = (link.settings.bootstrap.join(","), status.topics.len().to_string());
            table.row(vec![link.name.clone(), status.state().to_owned(), source, topic_count, records, time]);
        }
        table.print()
    }
}
