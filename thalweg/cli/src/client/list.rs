//! `thalweg client list`.

use clap::Args;
use thalweg_admin::clients::{ClientView, Clients, REMEMBERED_MS, query};
use thalweg_admin::failure::Failure;
use thalweg_common::values::duration_ms;

use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, note, print_reports};

#[derive(Debug, Args)]
#[command(
    after_help = "The most bytes of the last day come first. The command lists what it finds, and then fails if\n\
                        a broker's clients are missing."
)]
pub(crate) struct List {
    /// Only the readers and writers of this topic
    #[arg(short, long)]
    topic: Option<String>,
    /// Only the clients that log in as this user
    #[arg(long)]
    user: Option<String>,
    /// Only those of this last span, such as 1h; fails unless the brokers' records of it are complete
    #[arg(long, value_name = "DURATION", value_parser = span_ms)]
    since: Option<i64>,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl List {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let client = self.connection.open().await?;
        let query = query(self.topic, self.user, self.since)?;
        let found = Clients::list(&client, &query).await?;
        if self.output.format.is_data() {
            print_reports(self.output.format, found.views.iter())?;
        } else {
            let mut table = Table::new(&ClientView::HEADINGS);
            found.views.iter().for_each(|view| table.row(view.cells().to_vec()));
            table.print()?;
        }

        let mut gaps = found.gaps.clone();
        let remarks = [found.restriction(&query), found.shortfall(self.since.unwrap_or(REMEMBERED_MS))];
        match self.since {
            Some(_) => gaps.extend(remarks.into_iter().flatten()),
            None => remarks.iter().flatten().for_each(|remark| note(remark)),
        }
        if gaps.is_empty() { Ok(()) } else { Err(Failure::failed(gaps.join("; "))) }
    }
}

fn span_ms(text: &str) -> Result<i64, String> {
    let span_ms = duration_ms(text).filter(|ms| (1..=REMEMBERED_MS).contains(ms));
    span_ms.ok_or_else(|| "give a duration such as 10m or 1h; brokers remember a client for 1d".to_owned())
}
