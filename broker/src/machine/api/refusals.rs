//! The table of recently refused requests, by cause, topic and client.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_inspect::obstacles::{RefusalCause, RefusedRequests};
use thalweg_model::limits::prefix;
use thalweg_model::{ErrorCode, MonoTime};

/// One refused request, or the part of one that concerns a topic.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Refusal<'a> {
    pub cause: RefusalCause,
    /// Empty if the refusal concerns no topic.
    pub topic: &'a str,
    pub client: &'a str,
    pub reason: &'a str,
}

/// Clients choose the names in it, so both their length and their number are bounded.
#[derive(Debug, Default)]
pub(crate) struct RefusalTable {
    entries: BTreeMap<Key, Entry>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    cause: RefusalCause,
    topic: String,
    client: String,
}

#[derive(Debug)]
struct Entry {
    /// Of the latest refusal.
    reason: String,
    count: u64,
    last_at: MonoTime,
    logged_at: Option<MonoTime>,
}

impl RefusalTable {
    /// Counts a refusal. Returns its entry if that is due to be logged: at first, and then once a minute.
    pub(crate) fn note(&mut self, now: MonoTime, refusal: Refusal<'_>) -> Option<RefusedRequests> {
        let shortened = |text| prefix(text, TEXT_BYTES_MAX).to_owned();
        let key = Key { cause: refusal.cause, topic: shortened(refusal.topic), client: shortened(refusal.client) };
        if self.entries.len() == ENTRIES_MAX && !self.entries.contains_key(&key) {
            self.evict(now);
        }

        let empty = || Entry { reason: String::new(), count: 0, last_at: now, logged_at: None };
        let entry = self.entries.entry(key.clone()).or_insert_with(empty);
        let count = if entry.is_recent(now) { entry.count + 1 } else { 1 };
        (entry.reason, entry.count, entry.last_at) = (shortened(refusal.reason), count, now);

        entry.logged_at.is_none_or(|at| now.since(at) >= LOG_INTERVAL).then(|| {
            entry.logged_at = Some(now);
            entry.report(&key, now)
        })
    }

    pub(crate) fn recent(&self, now: MonoTime) -> Vec<RefusedRequests> {
        let recent = self.entries.iter().filter(|(_, entry)| entry.is_recent(now));
        recent.map(|(key, entry)| entry.report(key, now)).collect()
    }

    /// Keeps the half with the most refusals, so that a stream of new names does not displace a client that keeps failing.
    fn evict(&mut self, now: MonoTime) {
        let mut entries = Vec::from_iter(std::mem::take(&mut self.entries));
        entries.sort_by_key(|(_, entry)| (entry.is_recent(now), entry.count, entry.last_at));
        self.entries.extend(entries.split_off(ENTRIES_MAX / 2));
    }
}

impl Entry {
    fn is_recent(&self, now: MonoTime) -> bool {
        now.since(self.last_at) < KEPT_FOR
    }

    fn report(&self, key: &Key, now: MonoTime) -> RefusedRequests {
        RefusedRequests {
            cause: key.cause,
            topic: key.topic.clone(),
            client: key.client.clone(),
            reason: self.reason.clone(),
            count: self.count,
            age_ms: now.since(self.last_at).as_millis() as u64,
        }
    }
}

/// Whether this error of a produced batch needs a change in its producer.
pub(crate) fn is_producer_fault(error: ErrorCode) -> bool {
    // Producers get these in the course of a failover, and recover.
    let is_routine = matches!(
        error,
        ErrorCode::OutOfOrderSequenceNumber | ErrorCode::DuplicateSequenceNumber | ErrorCode::UnknownProducerId
    );
    // The authorizer reports its own denials.
    let is_denial = error == ErrorCode::TopicAuthorizationFailed;

    error == ErrorCode::CorruptMessage || (error.is_error() && !error.is_retriable() && !is_routine && !is_denial)
}

const ENTRIES_MAX: usize = 256;
const TEXT_BYTES_MAX: usize = 300;
const KEPT_FOR: Duration = Duration::from_secs(600);
const LOG_INTERVAL: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    fn note(table: &mut RefusalTable, seconds: u64, client: &str) -> Option<u64> {
        let refusal = Refusal { cause: RefusalCause::Records, topic: "t", client, reason: client };
        table.note(at(seconds), refusal).map(|logged| logged.count)
    }

    fn at(seconds: u64) -> MonoTime {
        MonoTime::ZERO.plus(Duration::from_secs(seconds))
    }

    #[test]
    fn an_entry_is_logged_once_a_minute_and_forgotten_after_ten() {
        let mut table = RefusalTable::default();
        assert_eq!([0, 1, 59, 60, 61].map(|time| note(&mut table, time, "a")), [Some(1), None, None, Some(4), None]);

        let entry = table.recent(at(660)).remove(0);
        assert_eq!((entry.count, entry.age_ms), (5, 599_000));
        assert_eq!(table.recent(at(661)), []);
        assert_eq!(note(&mut table, 661, "a"), Some(1));
    }

    #[test]
    fn new_names_neither_grow_the_table_nor_displace_a_frequent_client() {
        let mut table = RefusalTable::default();
        (0..2).for_each(|_| _ = note(&mut table, 0, "frequent"));
        (0..2_000).for_each(|number| _ = note(&mut table, 1, &format!("{number}{}", "ä".repeat(1_000))));

        let recent = table.recent(at(1));
        assert!(recent.len() <= ENTRIES_MAX);
        assert!(recent.iter().all(|entry| entry.client.len().max(entry.reason.len()) <= TEXT_BYTES_MAX));
        assert!(recent.iter().any(|entry| entry.client == "frequent" && entry.count == 2));
        assert!(recent.iter().any(|entry| entry.client.starts_with("1999")));
    }
}
