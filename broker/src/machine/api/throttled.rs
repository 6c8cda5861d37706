//! The users that quotas have paused lately.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_inspect::limit::ThrottledUser;
use thalweg_model::MonoTime;
use thalweg_model::quota::QuotaKey;

/// By user and quota, the sum of the pauses and the start of the last. A full table forgets its oldest entry.
#[derive(Debug, Default)]
pub(crate) struct ThrottledUsers(BTreeMap<(String, QuotaKey), (Duration, MonoTime)>);

impl ThrottledUsers {
    pub(crate) fn note(&mut self, now: MonoTime, user: &str, key: QuotaKey, pause: Duration) {
        let id = (format!("{user:.USER_CHARS_MAX$}"), key);
        let before = self.0.remove(&id).filter(|(_, at)| now.since(*at) < KEPT_FOR);
        if self.0.len() >= ENTRIES_MAX
            && let Some(oldest) = self.0.iter().min_by_key(|(_, (_, at))| *at).map(|(id, _)| id.clone())
        {
            self.0.remove(&oldest);
        }
        self.0.insert(id, (before.map_or(pause, |(sum, _)| sum.saturating_add(pause)), now));
    }

    pub(crate) fn recent(&self, now: MonoTime) -> Vec<ThrottledUser> {
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let recent = self.0.iter().filter(|(_, (_, at))| now.since(*at) < KEPT_FOR);
        let users = recent.map(|((user, key), (sum, at))| ThrottledUser {
            user: user.clone(),
            quota: key.name().to_owned(),
            paused_ms: ms(*sum),
            age_ms: ms(now.since(*at)),
        });
        users.collect()
    }
}

const ENTRIES_MAX: usize = 256;
const USER_CHARS_MAX: usize = 300;
const KEPT_FOR: Duration = Duration::from_secs(600);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_add_up_until_a_user_is_quiet_or_displaced() {
        let (mut table, key) = (ThrottledUsers::default(), QuotaKey::ProducerByteRate);
        let at = |seconds: u64| MonoTime::ZERO.plus_ms(seconds * 1_000);
        let mut sum_after = |seconds| {
            table.note(at(seconds), "a", key, Duration::from_secs(1));
            table.recent(at(seconds))[0].paused_ms
        };
        assert_eq!([0, 599, 1_199].map(&mut sum_after), [1_000, 2_000, 1_000]);

        (0..ENTRIES_MAX).for_each(|user| table.note(at(1_200), &user.to_string(), key, Duration::from_secs(1)));
        let users = table.recent(at(1_200));
        assert!(users.len() == ENTRIES_MAX && users.iter().all(|one| one.user != "a"));
        assert_eq!(table.recent(at(1_800)), []);
    }
}
