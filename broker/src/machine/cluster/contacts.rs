//! Which followers still send fetches to this broker (REPLICATION L5).
//!
//! A fetch session names a partition only when its position changes. For an idle partition, the session's requests are therefore the
//! only evidence that the follower is still there.

use std::collections::BTreeMap;

use thalweg_model::{MonoTime, NodeId};

/// One per broker.
#[derive(Debug, Default)]
pub struct Contacts(BTreeMap<NodeId, Contact>);

#[derive(Debug)]
struct Contact {
    /// Requests that this broker has not answered. Their delay is not the follower's fault.
    open_count: usize,
    silent_at: MonoTime,
}

impl Contacts {
    /// A request of `follower` has arrived.
    pub fn began(&mut self, follower: NodeId) {
        self.0.entry(follower).or_insert(Contact { open_count: 0, silent_at: MonoTime::ZERO }).open_count += 1;
    }

    /// That request was answered or dropped. The next one is due before `silent_at`.
    pub fn ended(&mut self, follower: NodeId, silent_at: MonoTime) {
        if let Some(contact) = self.0.get_mut(&follower) {
            *contact = Contact { open_count: contact.open_count.saturating_sub(1), silent_at };
        }
    }

    /// Whether `follower` has fetched before and its next request is overdue.
    pub fn is_silent(&self, now: MonoTime, follower: NodeId) -> bool {
        self.0.get(&follower).is_some_and(|contact| contact.open_count == 0 && contact.silent_at <= now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_is_not_silent_while_it_waits_for_a_response() {
        let (mut contacts, follower) = (Contacts::default(), NodeId(2));
        contacts.began(follower);
        contacts.began(follower);
        contacts.ended(follower, MonoTime(10));
        assert!(!contacts.is_silent(MonoTime(50), follower));
        contacts.ended(follower, MonoTime(60));
        assert_eq!([59, 60].map(|now| contacts.is_silent(MonoTime(now), follower)), [false, true]);
    }
}
