//! `kafka-consumer-groups --reset-offsets`: translates its flags for the operation of `group seek`.

use clap::{ArgGroup, Args};
use thalweg_admin::commands::Commands;
use thalweg_admin::failure::Failure;
use thalweg_admin::group::seek::{Move, Moves, Seek};
use thalweg_admin::group::seeks::Seeks;
use thalweg_admin::position::Position;
use thalweg_admin::selection::Selection;
use thalweg_client::Client;
use thalweg_client::admin::GroupDetails;
use thalweg_common::{time, values};
use thalweg_model::{Offset, Timestamp, TopicPartition};

use crate::kafka_scripts::{print_line, table};
use crate::shared::output::{note, with_notes};

type Rows = Vec<Vec<String>>;

#[derive(Args)]
#[command(group(ArgGroup::new("position")))]
pub(super) struct Reset {
    #[arg(long, group = "position")]
    to_earliest: bool,
    #[arg(long, group = "position")]
    to_latest: bool,
    #[arg(long, group = "position")]
    to_current: bool,
    #[arg(long, group = "position", value_name = "OFFSET", allow_negative_numbers = true)]
    to_offset: Option<i64>,
    #[arg(long, group = "position", value_name = "COUNT", allow_negative_numbers = true)]
    shift_by: Option<i64>,
    /// Such as 2026-01-31T12:00:00.000, in UTC unless it has an offset
    #[arg(long, group = "position", value_name = "TIME")]
    #[arg(value_parser = |text: &str| time::parse(text).ok_or("expected a time such as 2026-01-31T12:00:00.000"))]
    to_datetime: Option<Timestamp>,
    /// A time before now, such as PT2H
    #[arg(long, group = "position", value_name = "DURATION")]
    #[arg(value_parser = |text: &str| values::duration_ms(text).ok_or("expected a duration such as PT2H"))]
    by_duration: Option<i64>,
    /// Store the new offsets
    #[arg(long)]
    execute: bool,
    /// Only show them, which is the default
    #[arg(long, conflicts_with = "execute")]
    dry_run: bool,
    /// Print them as CSV; `thalweg group seek --to-file` reads it
    #[arg(long)]
    export: bool,
}

impl Reset {
    /// The rows of each group for [`Reset::print`]. A group is `None` if it is new, and `topics` is empty for all with an offset.
    pub(super) async fn run(
        &self,
        client: &Client,
        groups: &[(&String, Result<Option<GroupDetails>, Failure>)],
        topics: &[Selection],
    ) -> Vec<Result<Rows, Failure>> {
        let described = groups.iter().filter_map(|(_, group)| Some(&group.as_ref().ok()?.as_ref()?.description));
        let inactive = Vec::from_iter(described.filter(|group| group.members.is_empty()));
        let seeks = Seeks { to: self.position(), topics, dry_run: !self.execute, counts_from_end: self.to_current };
        let shared = with_notes(async |notes| seeks.run(client, &inactive, notes).await).await;
        let mut shared = shared.map(Vec::into_iter);

        let mut results = Vec::new();
        for (id, group) in groups {
            let moves = match group {
                Err(failure) => Err(failure.clone()),
                Ok(None) => self.create(client, id, topics).await,
                Ok(Some(group)) if group.description.members.is_empty() => match &mut shared {
                    Ok(all) => all.next().expect("each group has a result"),
                    Err(failure) => Err(failure.clone()),
                },
                Ok(Some(group)) => Err(Failure::failed(format!(
                    "Assignments can only be reset if the group '{id}' is inactive, but the current state is {}.",
                    group.description.state
                ))),
            };
            if moves.is_ok() && !self.execute && !self.dry_run {
                note(&format!("warning: the offsets of group {id} were not changed; add --execute"));
            }
            let row = |(tp, step): (TopicPartition, Move)| {
                vec![(*id).clone(), tp.topic.to_string(), tp.partition.to_string(), step.to.to_string()]
            };
            results.push(moves.map(|moves| moves.into_iter().map(row).collect()));
        }
        results
    }

    /// As in Kafka, the current offsets of a new group are the ends of the logs.
    async fn create(&self, client: &Client, id: &str, topics: &[Selection]) -> Result<Moves, Failure> {
        let (to, topics) = (if self.to_current { Position::Latest } else { self.position() }, topics.to_vec());
        let (group, dry_run) = (id.to_owned(), !self.execute);
        let seek = Seek { group, to, topics, dry_run, is_strict: false, live: false, share: false };
        with_notes(async |notes| seek.run(client, &Commands::default(), notes).await).await
    }

    /// The CSV has a column for the group unless exactly one was named.
    pub(super) fn print(&self, rows: &[Vec<String>], is_one_group: bool) -> Result<(), Failure> {
        if !self.export {
            let columns = [("GROUP", 15), ("TOPIC", 15), ("PARTITION", 10), ("NEW-OFFSET", 0)];
            return print_line(&format!("\n{}", table::render(&columns, rows, " ")));
        }
        for row in rows {
            print_line(&Vec::from_iter(row.iter().skip(is_one_group.into()).map(|cell| csv_cell(cell))).join(","))?;
        }
        print_line("")
    }

    fn position(&self) -> Position {
        let given = [
            self.to_earliest.then_some(Position::Earliest),
            self.to_latest.then_some(Position::Latest),
            self.to_current.then_some(Position::By(0)),
            self.to_offset.map(|offset| Position::At(Offset(offset))),
            self.shift_by.map(Position::By),
            self.to_datetime.map(Position::Time),
            self.by_duration.map(Position::Ago),
        ];
        given.into_iter().flatten().next().expect("the parser requires a position")
    }
}

fn csv_cell(text: &str) -> String {
    if text.contains([',', '"', '\n']) { format!("\"{}\"", text.replace('"', "\"\"")) } else { text.to_owned() }
}
