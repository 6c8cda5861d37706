//! Committed offsets, transaction records and share states that were applied and are not in the store yet.
//!
//! Only a partition's last commit counts, and after a crash all commits are applied again from the log. So the store
//! gets them in batches: each partition's newest one, with the index up to which they are complete (REPLICATION R2).

use std::collections::BTreeMap;

use crate::registry::keys::Op;

#[derive(Default)]
pub(crate) struct Unwritten {
    /// An empty value deletes the key; no record is empty.
    offsets: BTreeMap<Vec<u8>, Vec<u8>>,
    /// Keys and values.
    bytes: usize,
    /// Applied since the store was written to.
    command_count: usize,
}

impl Unwritten {
    /// A record under its key, in place of the one before.
    pub(crate) fn put(&mut self, key: &[u8], value: &[u8]) {
        match self.offsets.get_mut(key) {
            Some(known) => {
                self.bytes = self.bytes + value.len() - known.len();
                known.clear();
                known.extend_from_slice(value);
            }
            None => {
                self.bytes += key.len() + value.len();
                self.offsets.insert(key.to_vec(), value.to_vec());
            }
        }
    }

    pub(crate) fn delete(&mut self, key: &[u8]) {
        self.put(key, &[]);
    }

    /// Counts an applied entry that changed only such records. Returns whether to write them now: they take memory, and
    /// would take time to apply again after a crash.
    pub(crate) fn is_enough_with(&mut self, command_count: usize) -> bool {
        self.command_count += command_count;
        self.bytes > BYTES_MAX || self.command_count > COMMANDS_MAX
    }

    /// Takes all pending changes, for writing.
    pub(crate) fn take(&mut self) -> impl Iterator<Item = Op> + use<> {
        let taken = std::mem::take(self);
        taken
            .offsets
            .into_iter()
            .map(|(key, value)| if value.is_empty() { Op::Delete { key } } else { Op::Put { key, value } })
    }
}

const BYTES_MAX: usize = 1 << 20;
/// Applied again within a fraction of a second.
const COMMANDS_MAX: usize = 50_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_of_each_key_is_left_and_what_takes_room_or_time_is_written() {
        let mut unwritten = Unwritten::default();
        unwritten.put(b"a", b"old");
        unwritten.put(b"b", b"1");
        unwritten.put(b"a", b"newest");
        assert_eq!(unwritten.bytes, 9);
        assert!(!unwritten.is_enough_with(COMMANDS_MAX));
        assert!(unwritten.is_enough_with(1));
        let ops: Vec<Op> = unwritten.take().collect();
        let put = |key: &[u8], value: &[u8]| Op::Put { key: key.into(), value: value.into() };
        assert_eq!(ops, [put(b"a", b"newest"), put(b"b", b"1")]);
        assert!(unwritten.take().next().is_none() && !unwritten.is_enough_with(1));
        unwritten.put(b"a", &vec![0; BYTES_MAX]);
        assert!(unwritten.is_enough_with(1));
    }
}
