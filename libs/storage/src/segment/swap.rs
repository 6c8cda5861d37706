//! Replaces segment files so that a crash leaves either the old ones or the new ones. The protocol is Kafka's (`LogLoader`).
//!
//! 1. All `.cleaned` files are renamed to `.swap`. The swap is committed when no `.cleaned` file is left.
//! 2. The segments that begin within the offsets of the `.log.swap` file are deleted.
//! 3. The `.log.swap` file gets its final name.
//! 4. The indexes get their final names.
//!
//! The directory is synced after each step.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::path::PathBuf;

use thalweg_model::Offset;
use thalweg_model::collect::CollectTree;
use thalweg_world::disk::OpenMode;
use tracing::{info, warn};

use crate::partition_dir::{self, CLEANED, DAMAGE_MARKER, GAPS, LOG, PartitionDir, SWAP};
use crate::segment::batch_reader::BatchReader;
use crate::segment::gaps;

/// The operations of a swap that are still to do.
#[derive(Debug, Default)]
pub(crate) struct Swap(VecDeque<Operation>);

#[derive(Debug)]
enum Operation {
    Rename { from: String, to: String },
    Retire(Offset),
    Sync,
}

impl Swap {
    pub(crate) fn of_cleaned(base_offset: Offset, suffixes: &[&str], replaced: &[Offset]) -> Swap {
        let names: Vec<String> = suffixes.iter().map(|suffix| partition_dir::file_name(base_offset, suffix)).collect();
        let mut swap = Swap::default();
        swap.step(
            names
                .iter()
                .map(|name| Operation::Rename { from: format!("{name}{CLEANED}"), to: format!("{name}{SWAP}") }),
        );
        swap.complete(&names, replaced);
        swap
    }

    /// Adds steps 2 to 4. `names` are the final ones.
    fn complete(&mut self, names: &[String], replaced: &[Offset]) {
        let rename = |name: &String| Operation::Rename { from: format!("{name}{SWAP}"), to: name.clone() };
        self.step(replaced.iter().copied().map(Operation::Retire));
        self.step(names.iter().filter(|name| name.ends_with(LOG)).map(rename));
        self.step(names.iter().filter(|name| !name.ends_with(LOG)).map(rename));
    }

    fn step(&mut self, operations: impl Iterator<Item = Operation>) {
        self.0.extend(operations.chain([Operation::Sync]));
    }

    /// After a shortage the next call continues with the operation that was refused.
    pub(crate) fn run(&mut self, partition_dir: &PartitionDir, retired: &mut Vec<PathBuf>) -> io::Result<()> {
        while let Some(operation) = self.0.front() {
            match operation {
                Operation::Rename { from, to } => {
                    partition_dir.disk.rename(&partition_dir.path.join(from), &partition_dir.path.join(to))?
                }
                Operation::Retire(base_offset) => retired.extend(partition_dir.retire_segment(*base_offset)?),
                Operation::Sync => partition_dir.sync_dir()?,
            }
            self.0.pop_front();
        }
        Ok(())
    }
}

/// Completes or discards the swaps among the files `names`. The caller removes `.cleaned` and `.deleted` files afterwards.
pub(crate) fn recover(partition_dir: &PartitionDir, names: &BTreeSet<String>) -> io::Result<()> {
    // After a kill, the renames that are visible may not be durable yet.
    partition_dir.sync_dir()?;
    let uncommitted_from = names.iter().filter(|name| name.ends_with(CLEANED)).filter_map(|name| base_of(name)).min();
    let is_committed = |base: Offset| uncommitted_from.is_none_or(|from| base < from);
    let bases: BTreeSet<Offset> = names.iter().filter_map(|name| partition_dir::offset_of(name, LOG)).collect_tree();
    let (mut committed, mut replaced) = (Vec::new(), Vec::new());
    for name in names.iter().filter_map(|name| name.strip_suffix(SWAP)) {
        let Some(base) = base_of(name) else { continue };
        if !is_committed(base) {
            partition_dir.remove_named(&format!("{name}{SWAP}"))?;
            continue;
        }
        committed.push(name.to_owned());
        if name.ends_with(LOG) {
            let (end, is_intact) = intact_end(partition_dir, base)?;
            if !is_intact {
                warn!(dir = %partition_dir.path.display(), name, "the cleaned segment of an interrupted swap is damaged");
                // The remaining old segments stay for the repair. Renaming loses nothing only if the first one is gone.
                partition_dir.disk.open(&partition_dir.path.join(DAMAGE_MARKER), OpenMode::CreateOrWrite)?;
                partition_dir.sync_dir()?;
                if bases.contains(&base) {
                    return discard_all(partition_dir, names);
                }
            }
            replaced.extend(bases.range(base..end.max(base.plus(1))).filter(|_| is_intact));
        }
    }
    // Only Kafka swaps without the marker. Its cleaner may have shortened any sealed segment.
    if !committed.is_empty() && gaps::find_marker(names.iter()).is_none() {
        partition_dir.open(bases.last().copied().unwrap_or(Offset::ZERO), GAPS, OpenMode::CreateOrWrite)?;
    }
    partition_dir.sync_dir()?;
    info!(dir = %partition_dir.path.display(), is_committed = !committed.is_empty(), "recovering an interrupted segment swap");
    let mut swap = Swap::default();
    swap.complete(&committed, &replaced);
    swap.run(partition_dir, &mut Vec::new())
}

/// Removes the indexes first: without their `.log.swap` file they would count as step 4.
fn discard_all(partition_dir: &PartitionDir, names: &BTreeSet<String>) -> io::Result<()> {
    for is_log in [false, true] {
        for name in
            names.iter().filter(|name| name.strip_suffix(SWAP).is_some_and(|name| name.ends_with(LOG) == is_log))
        {
            partition_dir.remove_named(name)?;
        }
        partition_dir.sync_dir()?;
    }
    Ok(())
}

/// The offset after the last intact batch of a `.log.swap` file, and whether the file ends there.
fn intact_end(partition_dir: &PartitionDir, base_offset: Offset) -> io::Result<(Offset, bool)> {
    let file = partition_dir.open(base_offset, &format!("{LOG}{SWAP}"), OpenMode::Read)?;
    let len = file.len()?;
    let mut reader = BatchReader::new(&*file, len);
    let (mut position, mut end) = (0, base_offset);
    while let Ok(header) = reader.verified(position)?
        && header.base_offset >= end
        && header.last_offset().since(base_offset) <= i64::from(i32::MAX)
    {
        (position, end) = (position + header.size_bytes() as u64, header.next_offset());
    }
    Ok((end, position == len))
}

fn base_of(name: &str) -> Option<Offset> {
    partition_dir::offset_of(name.split_once('.')?.0, "")
}
