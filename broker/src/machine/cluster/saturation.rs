//! Decides which resources of a broker are saturated, and which clients use most of each.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_inspect::obstacles::{ClientShare, Resource, Saturated};
use thalweg_model::MonoTime;

/// The resources that work has waited for in the last [`WINDOW_SECONDS`]. One is saturated if that happened in most of them.
#[derive(Debug, Default)]
pub(crate) struct Contention {
    second: u64,
    entries: Vec<Entry>,
}

#[derive(Debug)]
struct Entry {
    resource: Resource,
    subject: String,
    /// A bit for each second of the window, the newest lowest: set if work waited in it.
    waits: u32,
    /// Both are halved after each window. The total includes the clients that were displaced.
    use_by_client: BTreeMap<String, u64>,
    use_total: u64,
}

impl Contention {
    /// Work has waited for `duration`, until `now`.
    pub(crate) fn waited(&mut self, now: MonoTime, resource: Resource, subject: &str, duration: Duration) {
        self.advance(now);
        let waits = (1 << (duration.as_secs().min(WINDOW_SECONDS - 1) + 1)) - 1;
        match self.entry(resource, subject) {
            Some(entry) => entry.waits |= waits,
            None => {
                let subject = subject.to_owned();
                self.entries.push(Entry { resource, subject, waits, use_by_client: BTreeMap::new(), use_total: 0 });
            }
        }
    }

    /// Ignored unless work has waited for the resource.
    pub(crate) fn used(&mut self, resource: Resource, subject: &str, amount: u64, client: impl FnOnce() -> String) {
        let Some(entry) = self.entry(resource, subject) else { return };
        entry.use_total += amount;

        let (client, clients) = (printable(&client()), &mut entry.use_by_client);
        if clients.len() >= COUNTED_CLIENTS_MAX && !clients.contains_key(&client) {
            let mut amounts = Vec::from_iter(clients.values().copied());
            let median = *amounts.select_nth_unstable(COUNTED_CLIENTS_MAX / 2).1;
            clients.retain(|_, amount| *amount > median);
        }
        *clients.entry(client).or_default() += amount;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn saturated(&mut self, now: MonoTime) -> Vec<Saturated> {
        self.advance(now);
        let is_saturated = |entry: &&Entry| u64::from(entry.waits.count_ones()) > WINDOW_SECONDS / 2;
        self.entries.iter().filter(is_saturated).map(Entry::report).collect()
    }

    fn entry(&mut self, resource: Resource, subject: &str) -> Option<&mut Entry> {
        self.entries.iter_mut().find(|entry| entry.resource == resource && entry.subject == subject)
    }

    fn advance(&mut self, now: MonoTime) {
        let second = now.since(MonoTime(0)).as_secs().max(self.second);
        let before = std::mem::replace(&mut self.second, second);
        self.entries.retain_mut(|entry| {
            entry.waits = (entry.waits << (second - before).min(WINDOW_SECONDS)) & ((1 << WINDOW_SECONDS) - 1);
            if second / WINDOW_SECONDS > before / WINDOW_SECONDS {
                entry.use_by_client.values_mut().chain([&mut entry.use_total]).for_each(|amount| *amount /= 2);
            }
            entry.waits != 0
        });
    }
}

impl Entry {
    fn report(&self) -> Saturated {
        let share = |(client, amount): (&String, &u64)| ClientShare {
            client: client.clone(),
            percent: u8::try_from(amount.saturating_mul(100) / self.use_total.max(1)).unwrap_or(100),
        };
        let mut clients = Vec::from_iter(self.use_by_client.iter().map(share).filter(|share| share.percent > 0));
        clients.sort_by_key(|share| Reverse(share.percent));
        clients.truncate(NAMED_CLIENTS_MAX);
        Saturated { resource: self.resource, subject: self.subject.clone(), clients }
    }
}

/// Clients choose their names, which appear in terminals and in the labels of metrics.
fn printable(name: &str) -> String {
    // Debug formatting escapes quotes, backslashes, control characters and direction overrides.
    let safe = |c: char| if c == '\'' || c.escape_debug().len() == 1 { c } else { '?' };
    name.chars().take(NAME_CHARACTERS_MAX).map(safe).collect()
}

const WINDOW_SECONDS: u64 = 10;
const COUNTED_CLIENTS_MAX: usize = 256;
const NAMED_CLIENTS_MAX: usize = 3;
const NAME_CHARACTERS_MAX: usize = 200;

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: u64) -> MonoTime {
        MonoTime(0).plus(Duration::from_secs(second))
    }

    #[test]
    fn only_lasting_waits_are_saturation_and_they_are_forgotten() {
        let mut contention = Contention::default();
        let mut saturated_seconds = Vec::new();
        for second in 0..30 {
            if second < 10 {
                contention.waited(at(second), Resource::Disk, "/a", Duration::ZERO);
            }
            saturated_seconds.extend(contention.saturated(at(second)).iter().map(|_| second));
        }
        assert_eq!(saturated_seconds, Vec::from_iter(5..14));
        assert!(contention.is_empty());
    }

    #[test]
    fn the_heaviest_client_is_found_among_many_in_bounded_memory() {
        let mut contention = Contention::default();
        contention.waited(at(0), Resource::Cpu, "", Duration::MAX);
        for number in 0..1_000 {
            contention.used(Resource::Cpu, "", 1, || number.to_string());
            contention.used(Resource::Cpu, "", 3, || "\"heavy\n\u{202e}".to_owned());
            contention.used(Resource::Logins, "", 9, || unreachable!());
        }
        assert!(contention.entries[0].use_by_client.len() <= COUNTED_CLIENTS_MAX);
        let expected = ClientShare { client: "?heavy??".to_owned(), percent: 75 };
        assert_eq!(contention.saturated(at(0))[0].clients, [expected]);
    }
}
