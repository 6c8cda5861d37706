//! Decides which chunks of the bucket are downloaded, and which leave the cache.
//!
//! ```text
//! Queued --there is room--> Loading --> Unread --its end was served--> Read --room is needed--> dropped
//! ```
//!
//! A download waits for room and does not evict an unread chunk, so a replay of more partitions than the cache holds downloads
//! each chunk once. Room goes to the client with the fewest unread bytes, and to its chunks in the order of their requests.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use thalweg_model::MonoTime;

#[derive(Debug)]
pub(crate) struct ChunkAdmission<K> {
    pub limits: Limits,
    held: BTreeMap<K, Held>,
    queued: BTreeMap<K, Queued>,
    /// No queue is empty.
    queues: BTreeMap<ClientId, VecDeque<K>>,
    admitted_at: MonoTime,
}

/// Identifies a connection or a group, for fair shares of the cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ClientId(pub u64);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Limits {
    /// Includes the downloads.
    pub cache: Amount,
    pub downloads: Amount,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Amount {
    pub bytes: u64,
    pub count: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step<K> {
    Download(K),
    /// The chunk has left the cache or the queue.
    Drop(K),
}

#[derive(Debug)]
struct Held {
    bytes: u64,
    client: ClientId,
    phase: Phase,
    used_at: MonoTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Read,
    Unread,
    Loading,
}

#[derive(Clone, Copy, Debug)]
struct Queued {
    bytes: u64,
    since: MonoTime,
    used_at: MonoTime,
}

impl Amount {
    /// One chunk always fits, whatever its size.
    fn admits(self, used: Amount, bytes: u64) -> bool {
        used.count == 0 || (used.count < self.count && used.bytes + bytes <= self.bytes)
    }

    fn quarters(self, quarters: u64) -> Amount {
        Amount { bytes: self.bytes / 4 * quarters, count: self.count / 4 * quarters }
    }

    fn plus(self, bytes: u64) -> Amount {
        Amount { bytes: self.bytes + bytes, count: self.count + 1 }
    }
}

impl<K: Copy + Ord> ChunkAdmission<K> {
    pub(crate) fn new(limits: Limits) -> ChunkAdmission<K> {
        let (held, queued, queues) = Default::default();
        ChunkAdmission { limits, held, queued, queues, admitted_at: MonoTime::ZERO }
    }

    /// Notes that a client wants the chunk. Returns whether it is cached, loading or queued.
    pub(crate) fn touch(&mut self, now: MonoTime, key: K, client: ClientId) -> bool {
        if let Some(held) = self.held.get_mut(&key) {
            (held.phase, held.client, held.used_at) = (held.phase.max(Phase::Unread), client, now);
            return true;
        }
        self.queued.get_mut(&key).map(|queued| queued.used_at = now).is_some()
    }

    /// The request ends unless [`ChunkAdmission::touch`] repeats it.
    pub(crate) fn request(&mut self, now: MonoTime, key: K, bytes: u64, client: ClientId) {
        if !self.touch(now, key, client) {
            self.queued.insert(key, Queued { bytes, since: now, used_at: now });
            self.queues.entry(client).or_default().push_back(key);
        }
    }

    /// Requests a chunk that no client wants yet, if that delays no other. Returns whether it did.
    pub(crate) fn read_ahead(&mut self, now: MonoTime, key: K, bytes: u64, client: ClientId) -> bool {
        let has_room = self.queued.is_empty()
            && !self.held.contains_key(&key)
            && self.limits.cache.quarters(2).admits(self.sum(|held| held.phase != Phase::Read), bytes)
            && self.limits.downloads.quarters(3).admits(self.sum(|held| held.phase == Phase::Loading), bytes);
        if has_room {
            self.request(now, key, bytes, client);
        }
        has_room
    }

    pub(crate) fn loaded(&mut self, now: MonoTime, key: K) {
        if let Some(held) = self.held.get_mut(&key) {
            (held.phase, held.used_at) = (Phase::Unread, now);
        }
    }

    /// A client needs no more of the chunk.
    pub(crate) fn finished(&mut self, key: K) {
        if let Some(held) = self.held.get_mut(&key).filter(|held| held.phase == Phase::Unread) {
            held.phase = Phase::Read;
        }
    }

    pub(crate) fn failed(&mut self, key: K) {
        self.held.remove(&key);
    }

    /// Call it after each other change.
    pub(crate) fn advance(&mut self, now: MonoTime) -> Vec<Step<K>> {
        let mut steps = Vec::new();
        while let Some((client, own, key, queued)) = self.next() {
            if !self.limits.downloads.admits(self.sum(|held| held.phase == Phase::Loading), queued.bytes) {
                break;
            }
            // The last quarter is for other clients.
            let has_share = self.limits.cache.quarters(3).admits(own, queued.bytes);
            if has_share && self.limits.cache.admits(self.sum(|_| true), queued.bytes) {
                self.admit(now, client, key, queued.bytes);
                steps.push(Step::Download(key));
                continue;
            }
            // A client that returns after a pause gets a moment to touch its chunks.
            let has_waited = now.since(queued.since) >= GRACE;
            let is_starved = own.count == 0 && now.since(queued.since.max(self.admitted_at)) >= UNREAD_KEPT;
            let may_go = |held: &Held| match held.phase {
                Phase::Loading => false,
                Phase::Read => has_share,
                Phase::Unread if !has_share && held.client != client => false,
                Phase::Unread => is_starved || (has_waited && now.since(held.used_at) >= UNREAD_KEPT),
            };
            let Some(victim) = self.oldest(may_go) else { break };
            self.held.remove(&victim);
            steps.push(Step::Drop(victim));
        }
        steps
    }

    /// Drops what has not been wanted for a while, and read chunks beyond a limit that was lowered.
    pub(crate) fn expire(&mut self, now: MonoTime) -> Vec<Step<K>> {
        let mut dropped = Vec::new();
        let mut keeps = |key: &K, is_over: bool| {
            dropped.extend(is_over.then_some(*key));
            !is_over
        };
        self.held.retain(|key, held| keeps(key, held.phase != Phase::Loading && now.since(held.used_at) >= IDLE_KEPT));
        self.queued.retain(|key, queued| keeps(key, now.since(queued.used_at) >= REQUEST_KEPT));
        self.queues.retain(|_, queue| {
            queue.retain(|key| self.queued.contains_key(key));
            !queue.is_empty()
        });
        while self.sum(|_| true).bytes > self.limits.cache.bytes
            && let Some(victim) = self.oldest(|held| held.phase == Phase::Read)
        {
            self.held.remove(&victim);
            dropped.push(victim);
        }
        dropped.into_iter().map(Step::Drop).collect()
    }

    /// The client whose turn it is, its unread chunks, and its oldest request.
    fn next(&self) -> Option<(ClientId, Amount, K, Queued)> {
        let mut unread: BTreeMap<ClientId, Amount> = BTreeMap::new();
        for held in self.held.values().filter(|held| held.phase != Phase::Read) {
            let amount = unread.entry(held.client).or_default();
            *amount = amount.plus(held.bytes);
        }
        let firsts = self.queues.iter().filter_map(|(client, queue)| {
            let key = *queue.front()?;
            Some((*client, unread.get(client).copied().unwrap_or_default(), key, *self.queued.get(&key)?))
        });
        firsts.min_by_key(|(_, own, _, queued)| (own.bytes, queued.since))
    }

    fn admit(&mut self, now: MonoTime, client: ClientId, key: K, bytes: u64) {
        self.queued.remove(&key);
        if self.queues.get_mut(&client).is_some_and(|queue| queue.pop_front().is_some() && queue.is_empty()) {
            self.queues.remove(&client);
        }
        self.held.insert(key, Held { bytes, client, phase: Phase::Loading, used_at: now });
        self.admitted_at = now;
    }

    fn oldest(&self, is_candidate: impl Fn(&Held) -> bool) -> Option<K> {
        let candidates = self.held.iter().filter(|(_, held)| is_candidate(held));
        candidates.min_by_key(|(_, held)| (held.phase, held.used_at)).map(|(key, _)| *key)
    }

    fn sum(&self, counts: impl Fn(&Held) -> bool) -> Amount {
        self.held.values().filter(|held| counts(held)).fold(Amount::default(), |sum, held| sum.plus(held.bytes))
    }
}

const GRACE: Duration = Duration::from_secs(1);
const REQUEST_KEPT: Duration = Duration::from_secs(5);
/// While other chunks wait for room.
const UNREAD_KEPT: Duration = Duration::from_secs(10);
const IDLE_KEPT: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const MIB: u64 = 1 << 20;
    const CHUNK: u64 = 4 * MIB;

    /// A partition and the number of a chunk.
    type Key = (u64, u64);

    /// Downloads end at once.
    struct Cache {
        admission: ChunkAdmission<Key>,
        now: MonoTime,
        cached: BTreeSet<Key>,
        downloaded_bytes: u64,
    }

    impl Cache {
        fn new(bytes: u64) -> Cache {
            let limits =
                Limits { cache: Amount { bytes, count: 256 }, downloads: Amount { bytes: 64 * MIB, count: 64 } };
            let admission = ChunkAdmission::new(limits);
            Cache { admission, now: MonoTime::ZERO, cached: BTreeSet::new(), downloaded_bytes: 0 }
        }

        fn has(&mut self, client: u64, key: Key) -> bool {
            self.admission.request(self.now, key, CHUNK, ClientId(client));
            self.cached.contains(&key)
        }

        fn settle(&mut self) {
            let mut steps = self.admission.expire(self.now);
            steps.extend(self.admission.advance(self.now));
            while !steps.is_empty() {
                for step in steps {
                    match step {
                        Step::Download(key) => {
                            self.downloaded_bytes += CHUNK;
                            self.cached.insert(key);
                            self.admission.loaded(self.now, key);
                        }
                        Step::Drop(key) => drop(self.cached.remove(&key)),
                    }
                    assert!(self.cached.len() as u64 * CHUNK <= self.admission.limits.cache.bytes.max(CHUNK));
                }
                steps = self.admission.advance(self.now);
            }
        }

        fn pass_ms(&mut self, ms: u64) {
            for _ in 0..ms.div_ceil(500) {
                self.now = self.now.plus_ms(ms.min(500));
                self.settle();
            }
        }
    }

    /// Each fetch takes 1 MiB of up to 50 partitions, which then go to the end of the session.
    #[test]
    fn a_thousand_partitions_download_each_chunk_once_at_any_pace() {
        for pause_ms in [10, 4_000, 30_000] {
            let mut cache = Cache::new(256 * MIB);
            let mut session: Vec<(u64, u64)> = (0..1_000).map(|partition| (partition, 0)).collect();
            let mut served_bytes = 0;
            for _ in 0..400 {
                let mut served = Vec::new();
                session.retain(|(partition, position)| {
                    let is_served = cache.has(1, (*partition, position / CHUNK)) && served.len() < 50;
                    served.extend(is_served.then_some((*partition, position + MIB)));
                    !is_served
                });
                for (partition, position) in served.iter().filter(|(_, position)| position % CHUNK == 0) {
                    cache.admission.finished((*partition, position / CHUNK - 1));
                }
                served_bytes += served.len() as u64 * MIB;
                session.extend(served.into_iter().filter(|(_, position)| *position < 2 * CHUNK));
                cache.settle();
                cache.pass_ms(pause_ms);
            }
            assert_eq!((session.len(), served_bytes), (0, 2_000 * CHUNK), "{pause_ms}");
            assert_eq!(cache.downloaded_bytes, served_bytes, "{pause_ms}");
        }
    }

    #[test]
    fn a_client_with_many_requests_delays_no_other() {
        let mut cache = Cache::new(64 * MIB);
        (0..1_000).for_each(|partition| assert!(!cache.has(1, (partition, 0))));
        cache.settle();
        for number in 0..100 {
            assert!(!cache.has(2, (0, 1 + number)));
            cache.settle();
            assert!(cache.has(2, (0, 1 + number)));
            cache.admission.finished((0, 1 + number));
        }
    }

    #[test]
    fn unread_chunks_give_way_in_the_end_whether_abandoned_or_not() {
        for is_abandoned in [true, false] {
            let mut cache = Cache::new(CHUNK);
            cache.has(1, (1, 0));
            cache.settle();
            let waiting_client = if is_abandoned { 1 } else { 2 };
            let mut waited_s = 0;
            while !cache.has(waiting_client, (2, 0)) {
                assert!(waited_s < 20 && (is_abandoned || cache.has(1, (1, 0))));
                cache.pass_ms(1_000);
                waited_s += 1;
            }
            assert_eq!(waited_s, 10);
        }
    }

    #[test]
    fn downloads_are_bounded_and_requests_that_are_not_repeated_end() {
        let mut cache = Cache::new(1_024 * MIB);
        (0..100).for_each(|partition| assert!(!cache.has(1, (partition, 0))));
        assert_eq!(cache.admission.advance(cache.now).len(), 16);
        cache.pass_ms(5_000);
        (0..16).for_each(|partition| cache.admission.failed((partition, 0)));
        assert_eq!(cache.admission.advance(cache.now), []);
    }

    #[test]
    fn read_ahead_takes_half_of_the_cache_and_yields_to_requests() {
        let mut cache = Cache::new(32 * MIB);
        let ahead = |cache: &mut Cache, number| {
            let is_taken = cache.admission.read_ahead(cache.now, (0, number), CHUNK, ClientId(1));
            cache.settle();
            is_taken
        };
        assert_eq!((0..8).filter(|number| ahead(&mut cache, *number)).count(), 4);
        cache.pass_ms(60_000);
        assert!(cache.cached.is_empty());
        cache.has(2, (1, 0));
        assert!(!ahead(&mut cache, 0));
    }
}
