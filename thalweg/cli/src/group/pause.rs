//! `thalweg group pause` and `resume`.

use std::time::Duration;

use clap::Args;
use thalweg_admin::Notes;
use thalweg_admin::failure::Failure;
use thalweg_admin::group::pause::{PauseChange, UnreadFrom};
use thalweg_admin::selection::Selection;
use thalweg_common::values;

use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, note, print_report};

#[derive(Debug, Args)]
#[command(after_help = "The members stay in the group. Consumers that assign partitions themselves keep reading.")]
pub(crate) struct Pause {
    #[command(flatten)]
    change: Change,
    /// How long to wait for the members to release the partitions; the exit code is then 1, and the pause stays
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = values::seconds)]
    wait: u64,
}

#[derive(Debug, Args)]
pub(crate) struct Change {
    group: String,
    /// A topic, or topic:partition,partition; may be repeated [default: the whole group]
    #[arg(long = "topic", short = 't', value_name = "TOPIC")]
    topics: Vec<Selection>,
    /// The offset to store first in partitions that have none: earliest or latest
    #[arg(long, value_name = "POSITION")]
    unread_from: Option<UnreadFrom>,
    /// Check the request, and change nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Pause {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        self.change.run(Some(Duration::from_secs(self.wait.min(u32::MAX.into())))).await
    }
}

impl Change {
    pub(crate) async fn resume(self) -> Result<(), Failure> {
        self.run(None).await
    }

    async fn run(self, pause_wait: Option<Duration>) -> Result<(), Failure> {
        let Change { group, topics, unread_from, dry_run, connection, output } = self;
        let (client, mut notes) = (connection.open().await?, Notes::new());
        let change = PauseChange { group, topics, unread_from, shown: Default::default(), dry_run };
        let outcome = match pause_wait {
            Some(wait) => change.pause(&client, wait, &mut notes).await?,
            None => change.resume(&client, &mut notes).await?,
        };
        if output.format.is_data() {
            print_report(output.format, &outcome)?;
        } else if !outcome.stored_offsets.is_empty() {
            let mut table = Table::new(&["TOPIC", "PARTITION", "FIRST-OFFSET"]);
            for one in &outcome.stored_offsets {
                table.row(vec![one.topic.clone(), one.partition.to_string(), one.offset.to_string()]);
            }
            table.print()?;
        }
        if let Some(text) = outcome.unreleased_text(&connection.commands()) {
            return Err(Failure::failed(text));
        }
        notes.iter().for_each(|line| note(line));
        Ok(())
    }
}
