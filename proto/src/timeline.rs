//! The recent events of all groups, in bounded memory.
//!
//! The leading coordinator writes the timeline. Each broker keeps a copy, and gives it to the next leader.

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message;
use thalweg_model::MonoTime;

use crate::v1::GroupEvent;

#[derive(Default)]
pub struct Timeline {
    /// By position, which counts the events in the order in which they were added here.
    entries: BTreeMap<u64, Box<Entry>>,
    /// The positions of each group's events, oldest event first.
    groups: BTreeMap<Arc<str>, Vec<u64>>,
    end: u64,
    /// The sum of `Entry::bytes`.
    bytes: usize,
}

/// An event stays mostly encoded, because every node has a copy and a decoded one takes several times the memory.
struct Entry {
    /// On this node's monotonic clock. Negative for an event from before the node started.
    at_ms: i64,
    /// The session and the sequence.
    id: (u64, u64),
    group_id: Arc<str>,
    kind: Box<str>,
    is_loss: bool,
    /// A [`GroupEvent`] with the other fields.
    details: Box<[u8]>,
    /// Of the whole event as encoded.
    bytes: usize,
}

impl Timeline {
    /// Adds an event that is `event.age_ms` old, unless it is here already.
    pub fn add(&mut self, now: MonoTime, event: GroupEvent) {
        let known = self.groups.get_key_value(event.group_id.as_str()).map(|(id, _)| Arc::clone(id));
        let entry = Entry::new(now, known, event);
        let positions = self.groups.entry(Arc::clone(&entry.group_id)).or_default();
        let entries = || positions.iter().map(|position| (*position, &*self.entries[position]));
        if entries().any(|(_, known)| known.id == entry.id) {
            return;
        }

        // Losses have their own limit, so that a member which keeps restarting does not displace them.
        let alike = |(_, known): &(u64, &Entry)| known.is_loss == entry.is_loss;
        let is_full = entries().filter(alike).count() >= GROUP_EVENTS_MAX;
        let oldest = entries().find(alike).map(|(position, _)| position).filter(|_| is_full);

        positions.insert(positions.partition_point(|position| self.entries[position].at_ms <= entry.at_ms), self.end);
        self.bytes += entry.bytes;
        self.entries.insert(self.end, Box::new(entry));
        self.end += 1;

        if let Some(position) = oldest {
            self.remove(position);
        }
        while (self.bytes > BYTES_MAX || self.entries.len() > EVENTS_MAX)
            && let Some(position) = self.entries.keys().next().copied()
        {
            self.remove(position);
        }
    }

    /// The position of the next event.
    pub fn end(&self) -> u64 {
        self.end
    }

    /// The events from `position` on, with their present ages.
    pub fn since(&self, now: MonoTime, position: u64) -> impl Iterator<Item = GroupEvent> {
        self.entries.range(position..).map(move |(_, entry)| entry.event(now))
    }

    /// A group's events, newest first, with their present ages.
    pub fn of_group(&self, now: MonoTime, group_id: &str) -> impl Iterator<Item = GroupEvent> {
        self.entries_of(group_id).map(move |entry| entry.event(now))
    }

    /// The age in milliseconds and the kind of each event of [`Timeline::of_group`]. Decodes nothing.
    pub fn kinds_of_group(&self, now: MonoTime, group_id: &str) -> impl Iterator<Item = (i64, &str)> {
        self.entries_of(group_id).map(move |entry| (entry.age_ms(now), &*entry.kind))
    }

    fn entries_of(&self, group_id: &str) -> impl Iterator<Item = &Entry> {
        self.groups.get(group_id).into_iter().flatten().rev().map(|position| &*self.entries[position])
    }

    fn remove(&mut self, position: u64) {
        let Some(entry) = self.entries.remove(&position) else { return };
        self.bytes -= entry.bytes;
        let Some(positions) = self.groups.get_mut(&entry.group_id) else { return };
        positions.retain(|other| *other != position);
        if positions.is_empty() {
            self.groups.remove(&entry.group_id);
        }
    }
}

impl Entry {
    /// `group_id`: the copy that the group's other events share.
    fn new(now: MonoTime, group_id: Option<Arc<str>>, mut event: GroupEvent) -> Entry {
        use std::mem::take;
        let (bytes, own_group_id) = (event.encoded_len(), take(&mut event.group_id));
        Entry {
            at_ms: ms(now).saturating_sub(take(&mut event.age_ms).max(0)),
            id: (take(&mut event.session), take(&mut event.sequence)),
            group_id: group_id.unwrap_or_else(|| own_group_id.into()),
            kind: take(&mut event.kind).into(),
            is_loss: event.deleted_count > 0,
            details: event.encode_to_vec().into(),
            bytes,
        }
    }

    fn event(&self, now: MonoTime) -> GroupEvent {
        GroupEvent {
            session: self.id.0,
            sequence: self.id.1,
            age_ms: self.age_ms(now),
            group_id: self.group_id.to_string(),
            kind: self.kind.to_string(),
            ..GroupEvent::decode(&*self.details).expect("it was encoded here")
        }
    }

    fn age_ms(&self, now: MonoTime) -> i64 {
        ms(now).saturating_sub(self.at_ms)
    }
}

fn ms(time: MonoTime) -> i64 {
    (time.0 / 1_000_000).cast_signed()
}

const GROUP_EVENTS_MAX: usize = 100;
/// Each takes about 250 bytes of memory beside its encoded fields.
const EVENTS_MAX: usize = 15_000;
/// Of all events as encoded.
const BYTES_MAX: usize = 2 << 20;
/// Of a message with the whole timeline.
pub const MESSAGE_BYTES_MAX: usize = 4 * BYTES_MAX;
