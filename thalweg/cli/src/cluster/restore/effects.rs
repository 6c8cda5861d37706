//! Prints what a restore from the bucket does to groups, transactions and the records of lost objects.

use std::ops::Range;

use thalweg_admin::failure::Failure;
use thalweg_admin::restore::report::{GroupPartition, Report};
use thalweg_admin::restore::transactions::TornPartition;

use super::from_bucket::moment;
use crate::shared::output::{Table, note, print_line};

/// Unless `is_wide`, it leaves out the partitions where a group just continues, and shortens long tables.
pub(super) fn print_tables(report: &Report, is_wide: bool) -> Result<(), Failure> {
    let groups = report.groups.iter().filter(|one| is_wide || one.is_affected()).map(group_row);
    let headings =
        ["GROUP", "PARTITION", "RESUMES AT", "READ AGAIN", "MAYBE AGAIN", "SKIPPED", "READ AND LOST", "EARLIER OUTPUT"];
    print(&headings, groups.collect(), is_wide)?;
    let transactions = report.torn_transactions.iter().flat_map(|torn| {
        let name = torn.transactional_id.clone().unwrap_or_else(|| format!("(producer {})", torn.producer_id));
        let numbers = span(&(torn.first_transaction.into()..i64::from(torn.last_transaction) + 1));
        let places = torn
            .partitions
            .iter()
            .map(place_cells)
            .chain(torn.partitions.is_empty().then(|| ["-"; 3].map(String::from)));
        places.map(move |cells| Vec::from_iter([name.clone(), numbers.clone()].into_iter().chain(cells)))
    });
    let headings = ["TRANSACTIONAL ID", "CAN BE TORN", "PARTITION", "LAST THERE", "NO MARKER FROM"];
    print(&headings, transactions.collect(), is_wide)
}

pub(super) fn explain(report: &Report) {
    let has_holes = explain_holes(report);
    let count = |has: fn(&GroupPartition) -> bool| report.groups.iter().filter(|one| has(one)).count();
    if !report.groups.is_empty() {
        let time = moment(report.offsets_time_ms);
        note(&match report.offsets_precede_loss {
            true => format!(
                "Groups resume at their offsets of {time}, when the bucket had all that they had written to tiered topics."
            ),
            false if has_holes => format!("Groups resume at their offsets of {time}."),
            false => {
                format!("No backup is older than the end of every partition. Groups resume at their offsets of {time}.")
            }
        });
    }
    let (skipping, at_risk) = (count(|one| !one.skipped.is_empty()), count(|one| !one.earlier_output_restored));
    if skipping > 0 {
        note(&format!("Partitions in which a group SKIPS records, because they were deleted since: {skipping}."));
    }
    if at_risk > 0 {
        note(&format!(
            "Partitions in which a group does not read records again although THEIR OUTPUT MAY BE LOST: {at_risk}. To repeat \
             them, use `thalweg group seek` before the group starts."
        ));
    }
    if !report.torn_transactions.is_empty() {
        note(&format!(
            "Producers whose last transactions CAN BE TORN, that is, restored in some partitions and lost in others: {}. \
             Exactly-once applications write their output again for the input that they read again.",
            report.torn_transactions.len()
        ));
    }
}

/// Returns whether there are any.
fn explain_holes(report: &Report) -> bool {
    let all = report.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |one| (&topic.name, one)));
    let damaged = Vec::from_iter(all.filter(|(_, one)| !one.missing.is_empty()));
    for (topic, one) in &damaged {
        let offsets = Vec::from_iter(one.missing.iter().map(span)).join(", ");
        note(&format!("{topic}:{} LOSES offsets {offsets}: their objects are missing or corrupt.", one.partition));
    }
    if !damaged.is_empty() {
        note(
            "Consumers skip those offsets, and the transactions that may have records there. In a compacted topic, older values \
             and deleted keys can return. If you have copies of the objects, put them back first.",
        );
    }
    if !report.records_verified {
        note("Objects of the right size count as intact; --verify reads all records.");
    }
    !damaged.is_empty()
}

fn print(headings: &[&str], rows: Vec<Vec<String>>, is_wide: bool) -> Result<(), Failure> {
    let (mut table, count) = (Table::new(headings), rows.len());
    let shown = if is_wide { count } else { count.min(ROWS_MAX) };
    if count > 0 {
        rows.into_iter().take(shown).for_each(|row| table.row(row));
        print_line("")?;
        table.print()?;
    }
    if shown < count {
        note(&format!("{} more rows; --format wide shows all.", count - shown));
    }
    Ok(())
}

fn group_row(one: &GroupPartition) -> Vec<String> {
    let mut cells = vec![one.group.clone(), format!("{}:{}", one.topic, one.partition), one.resume_offset.to_string()];
    cells.extend([&one.read_again, &one.maybe_read_again, &one.skipped, &one.read_and_lost].map(span));
    cells.push(if one.earlier_output_restored { "restored" } else { "MAY BE LOST" }.to_owned());
    cells
}

fn place_cells(one: &TornPartition) -> [String; 3] {
    let unfinished = one.unfinished_from_offset.map_or_else(|| "-".to_owned(), |offset| offset.to_string());
    [format!("{}:{}", one.topic, one.partition), one.last_transaction.to_string(), unfinished]
}

/// The first and the last.
fn span(range: &Range<i64>) -> String {
    match range.end.saturating_sub(range.start) {
        ..=0 => "-".to_owned(),
        1 => range.start.to_string(),
        _ => format!("{}-{}", range.start, range.end - 1),
    }
}

const ROWS_MAX: usize = 50;
