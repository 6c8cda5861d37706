//! The highest offset of each key in the dirty part of a log, in a fixed amount of memory.
//!
//! Keys are represented by their 128-bit SipHash under a random key that is drawn for each map, so a producer cannot choose keys
//! that collide. 32 bits select the slot and 96 are stored. Probe sequences are kept in descending order (Amble and Knuth,
//! "Ordered hash tables"), so a lookup of an absent key stays short in a table that is 90% full.

use std::hash::{BuildHasher, RandomState};
use std::ops::Range;

use siphasher::sip128::SipHasher13;
use thalweg_model::Offset;
use thalweg_wire::batch::BatchError;
use thalweg_wire::records::RawRecord;

pub(super) struct KeyMap {
    hasher: SipHasher13,
    start: Offset,
    /// The hash in the upper 96 bits, the offset relative to `start` in the lower 32; 0 if unused.
    slots: Vec<u128>,
    key_count: usize,
    /// One bit per offset from `start` on, as far as the memory allows. These records need no second hash and lookup.
    superseded: Vec<u64>,
}

/// A record with the hash of its key, if the hash was asked for.
#[derive(Clone, Copy)]
pub(super) struct HashedRecord {
    pub offset: Offset,
    pub has_key: bool,
    pub is_tombstone: bool,
    hash: Option<u128>,
}

impl KeyMap {
    /// Takes less than `memory_bytes` if `offsets` cannot have that many keys.
    pub(super) fn new(offsets: &Range<Offset>, memory_bytes: usize) -> KeyMap {
        let offset_count = usize::try_from(offsets.end.since(offsets.start)).unwrap_or(0);
        let word_count = offset_count.div_ceil(64).min(memory_bytes / BITMAP_DIVISOR / size_of::<u64>());
        let slots_max = (memory_bytes - word_count * size_of::<u64>()) / size_of::<u128>();
        let slot_count = offset_count.saturating_mul(2).min(slots_max).clamp(2, u32::MAX as usize);
        // The standard library seeds this from the operating system.
        let random = RandomState::new();
        KeyMap {
            hasher: SipHasher13::new_with_keys(random.hash_one(0), random.hash_one(1)),
            start: offsets.start,
            slots: vec![0; slot_count],
            key_count: 0,
            superseded: vec![0; word_count],
        }
    }

    pub(super) fn key_count(&self) -> usize {
        self.key_count
    }

    pub(super) fn size_bytes(&self) -> usize {
        size_of_val(&*self.slots) + size_of_val(&*self.superseded)
    }

    /// Replaces `chunk` with the next few `records`; returns whether there were any.
    pub(super) fn hash_chunk<'a>(
        &self,
        records: &mut impl Iterator<Item = Result<RawRecord<'a>, BatchError>>,
        needs_hash: impl Fn(Offset) -> bool,
        chunk: &mut Vec<HashedRecord>,
    ) -> Result<bool, BatchError> {
        chunk.clear();
        for record in records.take(CHUNK_LEN) {
            let RawRecord { offset, key, is_tombstone, .. } = record?;
            let hash = key.filter(|_| needs_hash(offset)).map(|key| self.hasher.hash(key).as_u128());
            chunk.push(HashedRecord { offset, has_key: key.is_some(), is_tombstone, hash });
        }
        // Loads the slots in one tight loop, so that their cache misses overlap.
        let homes = chunk.iter().filter_map(|record| record.hash).map(|hash| self.slots[self.home(hash)]);
        std::hint::black_box(homes.fold(0, |all, slot| all ^ slot));
        Ok(!chunk.is_empty())
    }

    /// Records must come in the order of their offsets. Returns `false`, and changes nothing, if this one does not fit.
    pub(super) fn insert(&mut self, record: &HashedRecord) -> bool {
        let Some(hash) = record.hash else { return true };
        let Ok(relative) = u32::try_from(record.offset.since(self.start)) else { return false };
        let mut entry = fingerprint(hash) << 32 | u128::from(relative);
        let mut at = self.search(hash);
        if self.slots[at] >> 32 == fingerprint(hash) {
            let older = std::mem::replace(&mut self.slots[at], entry) as u32 as usize;
            if let Some(word) = self.superseded.get_mut(older / 64) {
                *word |= 1 << (older % 64);
            }
            return true;
        }
        if self.key_count >= self.slots.len() * LOAD_PERCENT / 100 {
            return false;
        }
        self.key_count += 1;
        while entry != 0 {
            let slot = self.slots[at];
            (self.slots[at], entry) = (slot.max(entry), slot.min(entry));
            at = self.after(at);
        }
        true
    }

    /// Whether [`KeyMap::is_superseded`] needs the hash of the record at `offset`.
    pub(super) fn needs_hash(&self, offset: Offset) -> bool {
        self.key_count > 0 && self.bit(offset).is_none()
    }

    pub(super) fn is_superseded(&self, record: &HashedRecord) -> bool {
        let Some(hash) = record.hash else { return self.bit(record.offset) == Some(true) };
        let slot = self.slots[self.search(hash)];
        slot >> 32 == fingerprint(hash) && self.start.plus(i64::from(slot as u32)) > record.offset
    }

    /// `false` also if only the keys could tell.
    pub(super) fn are_all_superseded(&self, offsets: &Range<Offset>) -> bool {
        (offsets.start.0..offsets.end.0).all(|offset| self.bit(Offset(offset)) == Some(true))
    }

    fn bit(&self, offset: Offset) -> Option<bool> {
        let relative = usize::try_from(offset.since(self.start)).ok()?;
        self.superseded.get(relative / 64).map(|word| word >> (relative % 64) & 1 == 1)
    }

    /// The slot that has `hash`, or where it belongs. The search ends because one slot at least is unused.
    fn search(&self, hash: u128) -> usize {
        let mut at = self.home(hash);
        while self.slots[at] >> 32 > fingerprint(hash) {
            at = self.after(at);
        }
        at
    }

    fn home(&self, hash: u128) -> usize {
        ((u64::from(hash as u32) * self.slots.len() as u64) >> 32) as usize
    }

    fn after(&self, at: usize) -> usize {
        if at + 1 == self.slots.len() { 0 } else { at + 1 }
    }
}

fn fingerprint(hash: u128) -> u128 {
    (hash >> 32).max(1)
}

const LOAD_PERCENT: usize = 90;
/// The bitmap takes this fraction of the memory at most.
const BITMAP_DIVISOR: usize = 32;
const CHUNK_LEN: usize = 64;
