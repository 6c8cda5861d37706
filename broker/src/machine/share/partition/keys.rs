//! The keys of an ordered partition's unfinished records. Nothing here is stored: each leader reads the keys from the log.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{DefaultHasher, Hasher};
use std::ops::Range;

use thalweg_model::Offset;

/// Stands for a key of any length. Two keys with one hash are ordered as one key, which is safe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeyHash(u64);

impl KeyHash {
    pub(crate) fn of(key: &[u8]) -> KeyHash {
        let mut hasher = DefaultHasher::new();
        hasher.write(key);
        KeyHash(hasher.finish())
    }
}

/// A *chain* is the unfinished records of one key, and its *head* is the first of them. A record without a key is its own chain.
///
/// Invariant: each unfinished record is in `unread` or in `keys`, and all of `unread` lies above all of `keys`. A record
/// therefore cannot turn out to have an earlier one with its key after it has become a head.
#[derive(Clone, Debug, Default)]
pub(super) struct KeyIndex {
    /// Their keys have not been read yet.
    pub unread: BTreeSet<Offset>,
    /// The heads that are undelivered.
    pub undelivered_heads: BTreeSet<Offset>,
    /// Locked or dead records that were deleted before their keys were read. They could have any key, so all later records wait.
    pub unknown: BTreeSet<Offset>,
    keys: BTreeMap<Offset, Option<KeyHash>>,
    /// Invariant: each is ascending and not empty.
    chains: BTreeMap<KeyHash, VecDeque<Offset>>,
}

impl KeyIndex {
    pub(super) fn new(unread: impl Iterator<Item = Offset>) -> KeyIndex {
        let mut index = KeyIndex::default();
        index.unread.extend(unread);
        index
    }

    /// `offset` must lie above all that were added before.
    pub(super) fn add(&mut self, offset: Offset, key: Option<KeyHash>, is_undelivered: bool) {
        self.keys.insert(offset, key);
        let is_head = key.is_none_or(|key| {
            let chain = self.chains.entry(key).or_default();
            chain.push_back(offset);
            chain.len() == 1
        });
        if is_head && is_undelivered {
            self.undelivered_heads.insert(offset);
        }
    }

    /// Removes a finished record. Returns the head of its chain, if records are left in it.
    pub(super) fn remove(&mut self, offset: Offset) -> Option<Offset> {
        for set in [&mut self.unread, &mut self.undelivered_heads, &mut self.unknown] {
            set.remove(&offset);
        }

        let key = self.keys.remove(&offset)??;
        let chain = self.chains.get_mut(&key)?;
        chain.remove(chain.binary_search(&offset).ok()?);
        let head = chain.front().copied();
        if head.is_none() {
            self.chains.remove(&key);
        } else if chain.capacity() > 4 * chain.len() {
            chain.shrink_to_fit();
        }
        head
    }

    /// The unfinished records among `offsets`.
    pub(super) fn offsets_in(&self, offsets: &Range<Offset>) -> impl Iterator<Item = Offset> + use<'_> {
        self.keys.range(offsets.clone()).map(|(offset, _)| offset).chain(self.unread.range(offsets.clone())).copied()
    }

    /// The length of the chain whose head is at `offset`. `None` if the record is not a head.
    pub(super) fn chain_length(&self, offset: Offset) -> Option<usize> {
        let Some(key) = self.keys.get(&offset)? else { return Some(1) };
        self.chains.get(key).filter(|chain| chain.front() == Some(&offset)).map(VecDeque::len)
    }

    /// The records whose keys have been read.
    pub(super) fn record_count(&self) -> usize {
        self.keys.len()
    }

    /// The head of each chain with a key, and the number of records behind it.
    pub(super) fn heads(&self) -> impl Iterator<Item = (Offset, usize)> {
        self.chains.values().map(|chain| (chain[0], chain.len() - 1))
    }
}
