//! Remembers the clients of a broker, and the topics that they read and write.
//!
//! Entries expire by the broker's running time, so neither downtime nor a jump of the wall clock drops one. Whatever else loses
//! entries also shortens the span for which the record says that it is complete.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_inspect::clients::{
    ClientIdentity, ClientQuery, ClientsReport, LastSeen, REMEMBERED_MS, Role, SeenClient, TopicUse,
};
use thalweg_model::TopicName;

/// Times in `_ms` are running time. Those from an earlier run are negative.
#[derive(Debug, Default)]
pub(crate) struct ClientRecord {
    /// Each client has an entry without a topic, followed by one for each topic and role.
    entries: BTreeMap<Key, Entry>,
    complete_since_ms: i64,
    has_lost: bool,
    /// Of the previous and the current window, which together give the rates.
    window_starts_ms: [i64; 2],
}

type Key = (Arc<ClientIdentity>, Option<(TopicName, Role)>);

#[derive(Debug)]
struct Entry {
    added_ms: i64,
    seen: Now,
    window_bytes: [u64; 2],
    /// When each period began, and its bytes. Oldest first.
    periods: Vec<(i64, u64)>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Now {
    pub running_ms: i64,
    pub wall_ms: i64,
}

impl ClientRecord {
    /// Notes a request of `client`, and the bytes that it has read or written since `since_ms`.
    pub(crate) fn add(
        &mut self,
        now: Now,
        since_ms: i64,
        client: &Arc<ClientIdentity>,
        uses: impl IntoIterator<Item = (TopicName, Role, u64)>,
    ) {
        let uses = uses.into_iter().map(|(topic, role, bytes)| (Some((topic, role)), bytes));
        for (used, bytes) in uses.chain([(None, 0)]) {
            let new = Entry { added_ms: since_ms, seen: now, window_bytes: [0; 2], periods: Vec::new() };
            let entry = self.entries.entry((Arc::clone(client), used)).or_insert(new);
            entry.seen = now;
            entry.window_bytes[1] += bytes;
            match entry.periods.last_mut() {
                Some((begun_ms, sum)) if now.running_ms - *begun_ms < PERIOD_MS => *sum = sum.saturating_add(bytes),
                Some(_) | None => entry.periods.extend((bytes > 0).then_some((now.running_ms, bytes))),
            }
        }
        if self.entries.len() > ENTRIES_MAX {
            self.evict();
        }
    }

    /// Drops a tenth of the entries: the oldest, wherever one user has most for one topic. So many clients hide no other user or topic.
    fn evict(&mut self) {
        let mut all = Vec::from_iter(self.entries.iter().map(|(key, entry)| (key, entry.seen.running_ms, 0)));
        all.sort_by_key(|&((client, used), seen_ms, _)| (&client.user, used, Reverse(seen_ms)));
        for rivals in all.chunk_by_mut(|(a, ..), (b, ..)| a.0.user == b.0.user && a.1 == b.1) {
            rivals.iter_mut().zip(0..).for_each(|((.., rank), newer_count)| *rank = newer_count);
        }
        all.sort_by_key(|(_, seen_ms, rank)| (*rank, Reverse(*seen_ms)));

        let evicted = all.drain(ENTRIES_MAX / 10 * 9..).map(|(key, seen_ms, _)| (key.clone(), seen_ms));
        for (key, seen_ms) in Vec::from_iter(evicted) {
            self.entries.remove(&key);
            self.lose(seen_ms);
        }
    }

    /// Clients that were last seen up to then may be missing.
    pub(crate) fn lose(&mut self, until_ms: i64) {
        self.complete_since_ms = self.complete_since_ms.max(until_ms);
        self.has_lost = true;
    }

    pub(crate) fn has_seen_since(&self, time_ms: i64) -> bool {
        self.entries.values().any(|entry| entry.seen.running_ms >= time_ms)
    }

    /// Begins the next window of the rates, and expires entries.
    pub(crate) fn begin_window(&mut self, now: Now) {
        self.window_starts_ms = [self.window_starts_ms[1], now.running_ms];
        self.entries.retain(|_, entry| {
            entry.window_bytes = [entry.window_bytes[1], 0];
            entry.periods.retain(|(begun_ms, _)| now.running_ms - begun_ms <= REMEMBERED_MS);
            now.running_ms - entry.seen.running_ms <= REMEMBERED_MS
        });
    }

    /// With `shows`, the report says only what clients did with the topics that it accepts.
    pub(crate) fn report(&self, now: Now, query: &ClientQuery, shows: Option<&dyn Fn(&str) -> bool>) -> ClientsReport {
        let is_shown = |topic: &str| {
            query.topic.as_ref().is_none_or(|only| only == topic)
                && (query.among.is_empty() || query.among.contains(topic))
                && shows.is_none_or(|shows| shows(topic))
        };
        let has_all_topics = query.topic.is_none() && query.among.is_empty() && shows.is_none();
        let mut selected = Vec::from_iter(self.entries.iter().filter(|((client, used), entry)| {
            query.user.as_ref().is_none_or(|user| *user == client.user)
                && query.age_ms_max.is_none_or(|max| now.running_ms - entry.seen.running_ms <= max)
                && used.as_ref().map_or(has_all_topics, |(topic, _)| is_shown(topic.as_str()))
        }));
        if let Some(max) = query.entry_count_max.filter(|max| *max < selected.len()) {
            selected.select_nth_unstable_by_key(max, |(_, entry)| Reverse(self.rate(now, entry)));
            selected.truncate(max);
            selected.sort_by_key(|(key, _)| *key);
        }

        let mut clients: Vec<SeenClient> = Vec::new();
        for ((client, used), entry) in selected {
            let seen = LastSeen { time_ms: entry.seen.wall_ms, age_ms: now.running_ms - entry.seen.running_ms };
            if clients.last().is_none_or(|last| last.identity != **client) {
                clients.push(SeenClient { identity: (**client).clone(), seen, topics: Vec::new() });
            }
            if let (Some(last), Some((topic, role))) = (clients.last_mut(), used) {
                let periods =
                    entry.periods.iter().map(|(begun_ms, bytes)| (now.running_ms - begun_ms, *bytes)).collect();
                let bytes_per_second = self.rate(now, entry);
                last.topics.push(TopicUse { topic: topic.to_string(), role: *role, bytes_per_second, periods, seen });
                last.seen = std::cmp::min_by_key(last.seen, seen, |one| one.age_ms);
            }
        }
        let complete_ms = (now.running_ms - self.complete_since_ms).min(REMEMBERED_MS);
        ClientsReport { now_ms: now.wall_ms, complete_ms, has_lost: self.has_lost, clients, ..ClientsReport::default() }
    }

    fn rate(&self, now: Now, entry: &Entry) -> u64 {
        let span_ms = (now.running_ms - self.window_starts_ms[0].max(entry.added_ms)).max(RATE_SPAN_MS_MIN);
        entry.window_bytes.iter().sum::<u64>() * 1_000 / span_ms.unsigned_abs()
    }

    /// Takes up the report of an earlier run. `is_final`: no client was served between that report and this run.
    pub(crate) fn restore(&mut self, stored: ClientsReport, is_final: bool) {
        let before_start = |age_ms: i64| -age_ms.clamp(0, REMEMBERED_MS);
        if is_final && !self.has_lost {
            self.complete_since_ms = before_start(stored.complete_ms);
        }
        self.has_lost |= stored.has_lost || !is_final;
        for SeenClient { identity, seen, topics } in stored.clients {
            let client = Arc::new(identity);
            let uses = topics.into_iter().filter_map(|TopicUse { topic, role, seen, periods, .. }| {
                Some((Some((TopicName::new(&topic).ok()?, role)), seen, periods))
            });
            for (used, seen, periods) in uses.chain([(None, seen, Vec::new())]) {
                let seen = Now { running_ms: before_start(seen.age_ms), wall_ms: seen.time_ms };
                let periods = periods.into_iter().map(|(age_ms, bytes)| (before_start(age_ms), bytes)).collect();
                let entry = Entry { added_ms: 0, seen, window_bytes: [0; 2], periods };
                self.entries.entry((Arc::clone(&client), used)).or_insert(entry);
            }
        }
    }
}

/// Bytes expire by the period, so a total covers 21 to 24 hours.
const PERIOD_MS: i64 = REMEMBERED_MS / 8;
const ENTRIES_MAX: usize = 50_000;
const RATE_SPAN_MS_MIN: i64 = 1_000;

#[cfg(test)]
mod tests {
    use super::*;

    fn at(running_ms: i64) -> Now {
        Now { running_ms, wall_ms: 1_000_000 + running_ms }
    }

    fn client(user: &str, client_id: &str) -> Arc<ClientIdentity> {
        Arc::new(ClientIdentity { user: user.to_owned(), client_id: client_id.to_owned(), ..Default::default() })
    }

    fn wrote(topic: &str, bytes: u64) -> [(TopicName, Role, u64); 1] {
        [(TopicName::new(topic).unwrap(), Role::Writer, bytes)]
    }

    fn all(record: &ClientRecord, now_ms: i64) -> ClientsReport {
        record.report(at(now_ms), &ClientQuery::default(), None)
    }

    #[test]
    fn a_rate_is_right_at_once_and_falls_to_zero_after_two_windows() {
        let mut record = ClientRecord::default();
        record.add(at(25_000), 20_000, &client("a", "x"), wrote("t", 5_000));
        let rate = |record: &ClientRecord, now_ms| all(record, now_ms).clients[0].topics[0].bytes_per_second;
        assert_eq!(rate(&record, 25_000), 1_000);
        record.begin_window(at(30_000));
        assert_eq!(rate(&record, 30_000), 500);
        record.begin_window(at(60_000));
        assert_eq!(rate(&record, 60_000), 0);
    }

    /// Goal: downtime and the wall clock expire nothing, and a crash is reported. Method: restore a month later.
    #[test]
    fn a_client_is_remembered_for_a_day_of_running_time() {
        let mut first = ClientRecord::default();
        first.add(at(1_000), 0, &client("a", "x"), wrote("t", 1));
        for (is_final, complete_ms) in [(true, 3_500), (false, 500)] {
            let mut second = ClientRecord::default();
            second.restore(all(&first, 3_000), is_final);
            second.begin_window(Now { running_ms: 500, wall_ms: 31 * REMEMBERED_MS });
            let report = all(&second, 500);
            assert_eq!((report.complete_ms, report.has_lost), (complete_ms, !is_final));
            assert_eq!(report.clients[0].topics[0].periods, [(2_500, 1)]);
            assert_eq!(report.clients[0].topics[0].seen, LastSeen { time_ms: 1_001_000, age_ms: 2_500 });

            second.begin_window(at(REMEMBERED_MS - 2_000));
            assert_eq!(second.entries.len(), 2);
            second.begin_window(at(REMEMBERED_MS));
            assert_eq!((second.entries.len(), all(&second, REMEMBERED_MS).complete_ms), (0, REMEMBERED_MS));
        }
    }

    #[test]
    fn a_user_with_endless_client_ids_displaces_only_its_own_and_the_loss_is_reported() {
        let mut record = ClientRecord::default();
        record.add(at(0), 0, &client("quiet", "x"), wrote("t", 1));
        (1..=60_000).for_each(|ms| record.add(at(ms), ms, &client("busy", &ms.to_string()), []));
        assert!(record.entries.len() <= ENTRIES_MAX);

        let report = all(&record, 60_000);
        let (quiet, busy) = report.clients.split_last().unwrap();
        assert_eq!((quiet.identity.user.as_str(), quiet.topics.len()), ("quiet", 1));
        assert_eq!(report.complete_ms, busy.len() as i64, "one client for each millisecond");
        assert!(busy.iter().all(|one| one.seen.age_ms < report.complete_ms));
    }

    #[test]
    fn clients_of_many_topics_do_not_displace_the_only_client_of_another() {
        let mut record = ClientRecord::default();
        record.add(at(0), 0, &client("a", "only"), wrote("rare", 1));
        for pod in 1..=100 {
            let uses = (0..600).flat_map(|topic| wrote(&format!("t{topic}"), 0));
            record.add(at(pod), 0, &client("a", &pod.to_string()), uses);
        }
        let busiest = ClientQuery { entry_count_max: Some(1), ..ClientQuery::default() };
        record.add(at(100), 0, &client("a", "busy"), wrote("t1", 1_000));
        assert_eq!(record.report(at(100), &busiest, None).clients[0].identity.client_id, "busy");
        let rare = ClientQuery { among: ["rare".to_owned()].into(), ..ClientQuery::default() };
        let report = record.report(at(100), &rare, None);
        assert_eq!((report.clients.len(), report.has_lost), (1, true));
    }

    #[test]
    fn the_bytes_of_a_steady_writer_are_those_of_the_last_day() {
        let mut record = ClientRecord::default();
        for hour in 0..=72 {
            record.add(at(hour * 3_600_000), 0, &client("a", "x"), wrote("t", 1));
            record.begin_window(at(hour * 3_600_000 + 1));
        }
        let periods = &all(&record, 72 * 3_600_000 + 1).clients[0].topics[0].periods;
        assert_eq!(periods.iter().map(|(_, bytes)| bytes).sum::<u64>(), 22);
    }

    #[test]
    fn a_restricted_report_reveals_nothing_but_the_use_of_its_topics() {
        let mut record = ClientRecord::default();
        record.add(at(1_000), 0, &client("a", "x"), wrote("own", 1));
        record.add(at(2_000), 0, &client("a", "x"), wrote("other", 1));
        record.add(at(2_000), 0, &client("b", "y"), wrote("other", 1));
        let report = record.report(at(3_000), &ClientQuery::default(), Some(&|topic| topic == "own"));
        let [only] = report.clients.as_slice() else { panic!("{report:?}") };
        assert_eq!((only.seen.age_ms, only.topics.len(), only.topics[0].topic.as_str()), (2_000, 1, "own"));
    }
}
