//! Client quotas: which one applies to a client, and how long a client that exceeds it must pause.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::time::Duration;

use siphasher::sip::SipHasher13;
use thalweg_model::MonoTime;
use thalweg_model::quota::{EntityName, QuotaEntity, QuotaKey};
use thalweg_proto::v1::QuotaRecord;

use crate::machine::image::SharedMap;

/// The cluster's quotas by user, then by client id.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct QuotaTable(Level<Level<Values>>);

type Values = BTreeMap<QuotaKey, f64>;

/// Invariant: no value of `named` is empty.
#[derive(Clone, Debug, Default, PartialEq)]
struct Level<T> {
    named: SharedMap<String, T>,
    default: T,
    absent: T,
}

/// The quota that applies to one client.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limit<'a> {
    key: QuotaKey,
    /// Bytes, or seconds of a thread.
    per_second: f64,
    user: Match<'a>,
    client_id: Match<'a>,
}

/// How a name matched. Clients with equal matches share a bucket.
#[derive(Clone, Copy, Debug, Hash)]
enum Match<'a> {
    Named(&'a str),
    Default(&'a str),
    Absent,
}

/// One token bucket for each group of clients that shares a quota. As in Kafka, usage is forgotten after [`WINDOW_COUNT`] windows,
/// also if the pause that it caused was longer: the client may have left, and others would pay for it.
#[derive(Debug)]
pub(crate) struct QuotaBuckets {
    /// By a keyed hash, because a client id can have 32 KiB. A missing bucket is full.
    buckets: BTreeMap<u64, Bucket>,
    hasher: SipHasher13,
    /// A full bucket holds the quota for this long. Whole seconds.
    window: Duration,
    swept_at: MonoTime,
}

#[derive(Clone, Copy, Debug, Default)]
struct Bucket {
    /// What was missing from a full bucket at `at`. It exceeds the capacity while the clients are throttled.
    used: f64,
    at: MonoTime,
    per_second: f64,
    /// What was charged in the window of `at`, and in each window before it.
    recent: [Usage; WINDOW_COUNT],
}

#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    amount: f64,
    request_count: f64,
}

impl QuotaTable {
    pub(crate) fn apply(&mut self, record: &QuotaRecord) {
        let (Some(key), entity) = (QuotaKey::from_name(&record.key), record.entity()) else { return };
        self.0.update(entity.user, |of_user| {
            of_user.update(entity.client_id, |values| {
                values.remove(&key);
                values.extend(record.value.map(|value| (key, value)));
            });
        });
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self == QuotaTable::default()
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = (QuotaEntity, &Values)> {
        self.0.iter().flat_map(|(user, of_user)| {
            let set = of_user.iter().filter(|(_, values)| !values.is_empty());
            set.map(move |(client_id, values)| (QuotaEntity { user: user.clone(), client_id }, values))
        })
    }

    /// The value that is stored for exactly this entity.
    pub(crate) fn value(&self, entity: &QuotaEntity, key: QuotaKey) -> Option<f64> {
        self.0.get(entity.user.as_ref())?.get(entity.client_id.as_ref())?.get(&key).copied()
    }

    /// The most specific value of `key`. The user counts before the client id (KIP-55).
    pub(crate) fn limit<'a>(&self, key: QuotaKey, user: &'a str, client_id: &'a str) -> Option<Limit<'a>> {
        let unit = if key == QuotaKey::RequestPercentage { 0.01 } else { 1.0 };
        self.0.matching(user).find_map(|(user, of_user)| {
            let mut found = of_user.matching(client_id);
            found.find_map(|(client_id, values)| {
                Some(Limit { key, per_second: values.get(&key)? * unit, user, client_id })
            })
        })
    }
}

impl<T: Clone + Default + PartialEq> Level<T> {
    fn update(&mut self, name: Option<EntityName>, change: impl FnOnce(&mut T)) {
        match name {
            None => change(&mut self.absent),
            Some(EntityName::Default) => change(&mut self.default),
            Some(EntityName::Named(name)) => {
                let mut value = self.named.get(&name).cloned().unwrap_or_default();
                change(&mut value);
                if value == T::default() {
                    self.named.remove_mut(&name);
                } else {
                    self.named.insert_mut(name, value);
                }
            }
        }
    }

    fn get(&self, name: Option<&EntityName>) -> Option<&T> {
        match name {
            None => Some(&self.absent),
            Some(EntityName::Default) => Some(&self.default),
            Some(EntityName::Named(name)) => self.named.get(name),
        }
    }

    fn iter(&self) -> impl Iterator<Item = (Option<EntityName>, &T)> {
        let named = self.named.iter().map(|(name, value)| (Some(EntityName::Named(name.clone())), value));
        named.chain([(Some(EntityName::Default), &self.default), (None, &self.absent)])
    }

    /// In the order of precedence.
    fn matching<'a>(&self, name: &'a str) -> impl Iterator<Item = (Match<'a>, &T)> {
        let named = self.named.get(name).map(|value| (Match::Named(name), value));
        named.into_iter().chain([(Match::Default(name), &self.default), (Match::Absent, &self.absent)])
    }
}

impl QuotaBuckets {
    /// `hash_key` must be secret, so that no client can choose a name that shares another's bucket.
    pub(crate) fn new(window: Duration, hash_key: &[u8; 16]) -> QuotaBuckets {
        let hasher = SipHasher13::new_with_key(hash_key);
        QuotaBuckets { buckets: BTreeMap::new(), hasher, window, swept_at: MonoTime::ZERO }
    }

    /// Counts `amount`, in bytes or seconds, and returns how long the client must pause.
    pub(crate) fn charge(&mut self, now: MonoTime, limit: Limit<'_>, amount: f64) -> Duration {
        let window = self.window;
        if now.since(self.swept_at) >= SWEEP_INTERVAL {
            self.buckets.retain(|_, bucket| bucket.advanced(now, window).used > 0.0);
            self.swept_at = now;
        }
        let (per_second, capacity) = (limit.per_second, self.capacity(limit));
        let bucket = self.buckets.entry(self.bucket_id(limit)).or_default();
        *bucket = Bucket { per_second, ..bucket.advanced(now, window) };
        bucket.used += amount;
        bucket.recent[0].amount += amount;
        bucket.recent[0].request_count += f64::from(amount > 0.0);
        // A small request among large ones waits only until those are forgotten, and for the debt of as many requests of its own size.
        let request_count: f64 = bucket.recent.iter().map(|usage| usage.request_count).sum();
        let owed = (bucket.used - capacity).min(capacity * WINDOW_COUNT as f64 + amount * request_count);
        // A stalled thread is not the client's fault, and longer pauses would make it miss heartbeats (KIP-124).
        let pause_max = if limit.key == QuotaKey::RequestPercentage { window } else { PAUSE_MAX };
        let seconds = owed.max(0.0) / per_second;
        Duration::try_from_secs_f64(seconds).unwrap_or(pause_max).min(pause_max)
    }

    /// How many bytes the next fetch may return. Small responses keep the pauses short.
    pub(crate) fn allowance(&self, now: MonoTime, limit: Limit<'_>) -> usize {
        let used =
            self.buckets.get(&self.bucket_id(limit)).map_or(0.0, |bucket| bucket.advanced(now, self.window).used);
        ((self.capacity(limit) - used).max(0.0) + limit.per_second * OVERDRAFT_SECONDS).ceil() as usize
    }

    fn capacity(&self, limit: Limit<'_>) -> f64 {
        limit.per_second * self.window.as_secs_f64()
    }

    /// Beyond [`BUCKETS_MAX`], the new client ids of a user share a bucket. Beyond twice that, so do the new users of a default.
    fn bucket_id(&self, limit: Limit<'_>) -> u64 {
        let id = |user: Match<'_>, client_id: Match<'_>| {
            let mut hasher = self.hasher;
            (limit.key, user, client_id).hash(&mut hasher);
            hasher.finish()
        };
        let within = |count_max, id| (self.buckets.len() < count_max || self.buckets.contains_key(&id)).then_some(id);
        within(BUCKETS_MAX, id(limit.user, limit.client_id))
            .or_else(|| within(2 * BUCKETS_MAX, id(limit.user, limit.client_id.shared())))
            .unwrap_or_else(|| id(limit.user.shared(), limit.client_id.shared()))
    }
}

impl Limit<'_> {
    /// How long `amount` takes at this rate.
    pub(crate) fn time_for(&self, amount: f64) -> Duration {
        Duration::try_from_secs_f64(amount / self.per_second).unwrap_or(PAUSE_MAX).min(PAUSE_MAX)
    }
}

impl Match<'_> {
    fn shared(self) -> Self {
        if let Match::Default(_) = self { Match::Default("") } else { self }
    }
}

impl Bucket {
    /// The bucket at `now`: refilled, and owing no more than its recent usage.
    fn advanced(&self, now: MonoTime, window: Duration) -> Bucket {
        let number = |time: MonoTime| time.since(MonoTime::ZERO).as_secs() / window.as_secs().max(1);
        let passed = number(now).saturating_sub(number(self.at)).min(WINDOW_COUNT as u64) as usize;
        let mut recent = [Usage::default(); WINDOW_COUNT];
        recent[passed..].copy_from_slice(&self.recent[..WINDOW_COUNT - passed]);
        let used = (self.used - now.since(self.at).as_secs_f64() * self.per_second).max(0.0);
        let used = used.min(recent.iter().map(|usage| usage.amount).sum());
        Bucket { used, at: now.max(self.at), per_second: self.per_second, recent }
    }
}

const BUCKETS_MAX: usize = 50_000;
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);
/// The range of `throttle_time_ms`.
const PAUSE_MAX: Duration = Duration::from_millis(i32::MAX as u64);
/// Kafka's default for `quota.window.num`.
const WINDOW_COUNT: usize = 11;
const OVERDRAFT_SECONDS: f64 = 0.25;
