//! `thalweg group seek`.

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use thalweg_admin::failure::Failure;
use thalweg_admin::group::seek;
use thalweg_admin::position::Position;
use thalweg_admin::selection::Selection;
use thalweg_model::Offset;

use super::given_offsets;
use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, note, print_reports, with_notes};

#[derive(Debug, Args)]
#[command(after_help = "Without --topic, resets every partition with a committed offset. A position outside the log\n\
                        is clamped. An offset beyond the end that looks like a date or a Unix time is refused.")]
#[command(group(ArgGroup::new("target").required(true).args(["to", "to_group", "to_file", "undo"])))]
pub(crate) struct Seek {
    group: String,
    /// earliest, latest, an offset, +10 or -10 from the committed offset, a time (2026-01-31T12:00 in UTC, or
    /// @1767225600000) or an age (90s, 1h30m, 7d)
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true)]
    to: Option<Position>,
    /// Take the committed offsets of this group
    #[arg(long, value_name = "GROUP")]
    to_group: Option<String>,
    /// Take the offsets from the output of `group describe` or of Kafka's kafka-consumer-groups.sh --describe, from lines
    /// of TOPIC PARTITION OFFSET, or from a CSV file with these columns
    #[arg(long, value_name = "FILE")]
    to_file: Option<PathBuf>,
    /// Restore the offsets from before the group's last reset, whichever tool made it. A second undo reverts the first
    #[arg(long, conflicts_with_all = ["topics", "share"])]
    undo: bool,
    /// A topic, or topic:partition,partition; may be repeated
    #[arg(long = "topic", short = 't', value_name = "TOPIC")]
    topics: Vec<Selection>,
    /// Show what would change, and change nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Reset a group that has members; they are fenced and rejoin at the new offsets. Paused partitions do not
    /// need it
    #[arg(long)]
    live: bool,
    /// A new group is a share group [default: if only share group keys are configured for it]
    #[arg(long, conflicts_with = "live")]
    share: bool,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Seek {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let Seek { group, to, to_group, to_file, undo, mut topics, dry_run, live, share, connection, output } = self;
        let client = connection.open().await?;
        let given = match to_group {
            Some(other) => Some(given_offsets::of_group(&client.admin(), &other).await?),
            None => to_file.as_deref().map(|path| given_offsets::of_file(path, &group)).transpose()?,
        };
        if let Some(given) = &given {
            topics = given_offsets::select(given, &topics)?;
        }
        let to = to.unwrap_or(Position::By(0));
        let request = seek::Seek { group, to, topics, dry_run, is_strict: false, live, share };
        let commands = connection.commands();
        let moves = with_notes(async |notes| match undo {
            true => request.undo(&client, &commands, notes).await,
            false => request.run_from(given.as_ref(), &client, &commands, notes).await,
        });
        let moves = moves.await?;
        if output.format.is_data() {
            print_reports(output.format, seek::views(&moves))?;
        } else {
            print(&moves)?;
        }
        if dry_run {
            note(seek::DRY_RUN_NOTE);
        }
        Ok(())
    }
}

fn print(moves: &seek::Moves) -> Result<(), Failure> {
    let mut table = Table::new(&["TOPIC", "PARTITION", "FROM", "TO", "DELTA"]);
    for (tp, step) in moves {
        table.row(vec![
            tp.topic.to_string(),
            tp.partition.to_string(),
            step.from.map_or("-".to_owned(), |from| from.to_string()),
            if step.to == Offset::NONE { "-".to_owned() } else { step.to.to_string() },
            step.delta().map_or("-".to_owned(), |delta| format!("{delta:+}")),
        ]);
    }
    table.print()
}
