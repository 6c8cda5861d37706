//! `thalweg group retry`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::group::{retry, seek};
use thalweg_admin::selection::Selection;
use thalweg_common::format::grouped;
use thalweg_common::text::shell_word;

use crate::shared::confirm::Confirm;
use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, note, print_reports};

#[derive(Debug, Args)]
#[command(after_help = "Each record gets all its attempts again, in this group alone. The workers may keep running.")]
pub(crate) struct Retry {
    group: String,
    /// A topic, or topic:partition,partition; may be repeated [default: the whole group]
    #[arg(long = "topic", short = 't', value_name = "TOPIC")]
    topics: Vec<Selection>,
    /// Give the failed records up instead
    #[arg(long)]
    discard: bool,
    /// Count the failed records, and change nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Retry {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let Retry { group, topics, discard, dry_run, confirm, connection, output } = self;
        let (admin, name) = (connection.open().await?.admin(), shell_word(&group).to_string());
        let request = retry::Retry { group, topics, discards: discard };
        let mut rows = request.plan(&admin).await?;
        if !dry_run && !rows.is_empty() {
            let count = grouped(rows.iter().map(|one| one.count).sum());
            let loss = discard.then(|| format!("Group {name} will never get these {count} failed record(s) again."));
            confirm.ask_if_typed(loss.as_slice())?;
            if discard && confirm.will_ask() {
                request.check_no_more_failed(&admin, &rows).await?;
            }
            request.apply(&admin, &mut rows).await?;
        }

        if output.format.is_data() {
            print_reports(output.format, rows.iter())?;
        } else if rows.is_empty() {
            note(&format!("group {name} has no failed records"));
        } else {
            let mut table = Table::new(&["TOPIC", "PARTITION", if discard { "DISCARDED" } else { "RETRIED" }]);
            for one in &rows {
                table.row(vec![one.topic.clone(), one.partition.to_string(), one.count.to_string()]);
            }
            table.print()?;
        }
        let remainder = request.remainder(&rows, &connection.commands());
        if dry_run {
            remainder.iter().for_each(|text| note(&format!("warning: {text}")));
            note(seek::DRY_RUN_NOTE);
            return Ok(());
        }
        remainder.map_or(Ok(()), |text| Err(Failure::failed(text)))
    }
}
