//! The newest entries of Raft's log, in memory.
//!
//! An entry is read once for each follower and once to be applied, all within milliseconds after it was written.

use std::collections::VecDeque;
use std::ops::Bound;

use openraft::EntryPayload;

use super::types::Entry;

/// Consecutive entries of the log, in their written form.
#[derive(Default)]
pub(crate) struct Recent {
    entries: VecDeque<Entry>,
    /// Of all of them, by `bytes_of`.
    bytes: usize,
}

impl Recent {
    /// Adds an entry that was written after the cached ones.
    pub(crate) fn push(&mut self, entry: Entry) {
        if self.entries.back().is_some_and(|last| last.log_id.index + 1 != entry.log_id.index) {
            self.clear();
        }
        self.bytes += bytes_of(&entry);
        self.entries.push_back(entry);
        while self.bytes > BYTES_MAX && self.entries.len() > 1 {
            self.bytes -= self.entries.pop_front().as_ref().map_or(0, bytes_of);
        }
    }

    /// The entries from `from` on up to `to` or up to about `bytes_max`, whichever comes first; `None` if they are not all
    /// here.
    pub(crate) fn read(&self, from: u64, to: Bound<u64>, bytes_max: usize) -> Option<Vec<Entry>> {
        let first = self.entries.front()?.log_id.index;
        let end = match to {
            Bound::Included(last) => last.checked_add(1)?,
            Bound::Excluded(end) => end,
            Bound::Unbounded => return None,
        };
        let (skipped, end) = (from.checked_sub(first)?, end.checked_sub(first)?);
        let range = usize::try_from(skipped).ok()?..usize::try_from(end).ok()?;
        if range.start >= range.end || range.end > self.entries.len() {
            return None;
        }
        let mut bytes = 0;
        let fits = |entry: &&Entry| {
            let is_first = bytes == 0;
            bytes += bytes_of(entry);
            is_first || bytes <= bytes_max
        };
        Some(self.entries.range(range).take_while(fits).cloned().collect())
    }

    pub(crate) fn clear(&mut self) {
        *self = Recent::default();
    }
}

fn bytes_of(entry: &Entry) -> usize {
    let commands = match &entry.payload {
        EntryPayload::Normal(commands) => commands.bytes().len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    };
    ENTRY_BYTES + commands
}

/// About what a small entry takes beside its encoded commands, mostly for the decoded ones.
const ENTRY_BYTES: usize = 2_048;
/// Some entries of a busy cluster. Large ones take several times as much, because they are decoded too.
const BYTES_MAX: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use thalweg_proto::v1::command::Kind;
    use thalweg_proto::v1::{CommandBatch, DeleteGroup};

    use super::*;
    use crate::registry::features::command;
    use crate::shell::raft::codec::log_id_from;
    use crate::shell::raft::types::Commands;

    fn entry(index: u64, length: usize) -> Entry {
        let id = thalweg_proto::v1::LogId { term: 1, node_id: 1, index };
        let command = command(Kind::DeleteGroup(DeleteGroup { group_id: "g".repeat(length) }));
        let batch = CommandBatch { commands: vec![command], ..CommandBatch::default() };
        Entry {
            log_id: log_id_from(&id),
            payload: EntryPayload::Normal(Commands::encode(batch, crate::registry::features::LEVEL)),
        }
    }

    fn indexes(recent: &Recent, from: u64, to: Bound<u64>, bytes_max: usize) -> Option<Vec<u64>> {
        Some(recent.read(from, to, bytes_max)?.iter().map(|entry| entry.log_id.index).collect())
    }

    #[test]
    fn a_range_is_answered_whole_or_not_at_all() {
        let mut recent = Recent::default();
        assert_eq!(indexes(&recent, 0, Bound::Excluded(1), usize::MAX), None);
        (5..9).for_each(|index| recent.push(entry(index, 1)));
        for (from, to, found) in [
            (5, Bound::Excluded(9), Some(vec![5, 6, 7, 8])),
            (6, Bound::Included(7), Some(vec![6, 7])),
            (4, Bound::Excluded(6), None),
            (8, Bound::Excluded(10), None),
            (8, Bound::Included(u64::MAX), None),
            (7, Bound::Excluded(7), None),
            (7, Bound::Excluded(3), None),
            (7, Bound::Unbounded, None),
        ] {
            assert_eq!(indexes(&recent, from, to, usize::MAX), found, "{from} to {to:?}");
        }
        assert_eq!(indexes(&recent, 5, Bound::Excluded(9), 1), Some(vec![5]), "always one");
    }

    #[test]
    fn small_entries_count_with_their_decoded_commands() {
        let mut recent = Recent::default();
        (0..2_000).for_each(|index| recent.push(entry(index, 1)));
        assert!((400..=512).contains(&recent.entries.len()), "{}", recent.entries.len());
    }

    #[test]
    fn only_neighbours_are_kept_and_no_more_than_there_is_room_for() {
        let mut recent = Recent::default();
        recent.push(entry(1, 1));
        recent.push(entry(3, 1));
        assert_eq!(indexes(&recent, 3, Bound::Included(3), usize::MAX), Some(vec![3]));
        assert_eq!(indexes(&recent, 1, Bound::Included(1), usize::MAX), None);
        recent.push(entry(4, BYTES_MAX));
        recent.push(entry(5, 1));
        assert_eq!(indexes(&recent, 5, Bound::Included(5), usize::MAX), Some(vec![5]));
        assert_eq!(indexes(&recent, 4, Bound::Included(5), usize::MAX), None);
    }
}
