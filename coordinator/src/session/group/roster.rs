//! A group's members and pending member ids, indexed so that one request costs O(log n) in the size of the group.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

use thalweg_model::MonoTime;

use super::member::Member;
use crate::session::Ticket;

/// Members by id. It can be read as a map; every change goes through a method that updates the indexes.
#[derive(Default)]
pub(super) struct Roster {
    members: BTreeMap<String, Member>,
    index: Index,
    /// How many members offer each protocol.
    protocols: BTreeMap<String, usize>,
    bytes: usize,
}

#[derive(Default)]
struct Index {
    deadlines: BTreeSet<(MonoTime, String)>,
    /// The member of each waiting JoinGroup and SyncGroup.
    tickets: BTreeMap<Ticket, String>,
    joining_count: usize,
    unsynced_count: usize,
}

impl Roster {
    pub(super) fn insert(&mut self, id: String, member: Member) {
        self.remove(&id);
        self.index.add(&id, &member);
        self.bytes += member.bytes();
        for name in member.protocol_names() {
            *self.protocols.entry(name.to_owned()).or_default() += 1;
        }
        self.members.insert(id, member);
    }

    pub(super) fn remove(&mut self, id: &str) -> Option<Member> {
        let member = self.members.remove(id)?;
        self.index.remove(id, &member);
        self.bytes -= member.bytes();
        for name in member.protocol_names() {
            match self.protocols.get_mut(name) {
                Some(count) if *count > 1 => *count -= 1,
                Some(_) | None => {
                    self.protocols.remove(name);
                }
            }
        }
        Some(member)
    }

    /// Changes a member's session state or assignment. For [`Member::update`], remove the member and insert it again.
    pub(super) fn edit<T>(&mut self, id: &str, edit: impl FnOnce(&mut Member) -> T) -> Option<T> {
        let member = self.members.get_mut(id)?;
        self.index.remove(id, member);
        let result = edit(member);
        self.index.add(id, member);
        Some(result)
    }

    /// [`Roster::edit`] for every member, in order of id.
    pub(super) fn edit_all(&mut self, mut edit: impl FnMut(&str, &mut Member)) {
        self.index = Index::default();
        for (id, member) in &mut self.members {
            edit(id, member);
            self.index.add(id, member);
        }
    }

    /// The earliest deadline, and its member.
    pub(super) fn next_expiry(&self) -> Option<&(MonoTime, String)> {
        self.index.deadlines.first()
    }

    pub(super) fn waiting_with(&self, ticket: Ticket) -> Option<String> {
        self.index.tickets.get(&ticket).cloned()
    }

    pub(super) fn joining_count(&self) -> usize {
        self.index.joining_count
    }

    pub(super) fn have_all_synced(&self) -> bool {
        self.index.unsynced_count == 0
    }

    /// True for an empty group.
    pub(super) fn all_offer(&self, protocol: &str) -> bool {
        self.protocols.get(protocol).copied().unwrap_or(0) == self.members.len()
    }

    /// The sum of [`Member::bytes`].
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Deref for Roster {
    type Target = BTreeMap<String, Member>;

    fn deref(&self) -> &Self::Target {
        &self.members
    }
}

impl Index {
    fn add(&mut self, id: &str, member: &Member) {
        self.deadlines.insert((member.deadline, id.to_owned()));
        self.tickets.extend(member.tickets().map(|ticket| (ticket, id.to_owned())));
        self.joining_count += usize::from(member.joining.is_some());
        self.unsynced_count += usize::from(!member.has_synced);
    }

    fn remove(&mut self, id: &str, member: &Member) {
        self.deadlines.remove(&(member.deadline, id.to_owned()));
        for ticket in member.tickets() {
            self.tickets.remove(&ticket);
        }
        self.joining_count -= usize::from(member.joining.is_some());
        self.unsynced_count -= usize::from(!member.has_synced);
    }
}

/// Member ids that were issued and have not joined yet, each with its deadline (KIP-394).
#[derive(Clone, Default)]
pub(in crate::session) struct PendingIds {
    by_id: BTreeMap<String, MonoTime>,
    by_deadline: BTreeSet<(MonoTime, String)>,
}

impl PendingIds {
    pub(crate) fn insert(&mut self, id: String, deadline: MonoTime) {
        self.remove(&id);
        self.by_deadline.insert((deadline, id.clone()));
        self.by_id.insert(id, deadline);
    }

    /// Whether the id was pending.
    pub(crate) fn remove(&mut self, id: &str) -> bool {
        self.by_id.remove_entry(id).is_some_and(|(id, deadline)| self.by_deadline.remove(&(deadline, id)))
    }

    /// Removes the ids whose deadline has passed. Returns whether there were any.
    pub(crate) fn expire(&mut self, now: MonoTime) -> bool {
        let before = self.by_id.len();
        while self.next_deadline().is_some_and(|deadline| deadline <= now)
            && let Some((_, id)) = self.by_deadline.pop_first()
        {
            self.by_id.remove(&id);
        }
        self.by_id.len() < before
    }

    pub(crate) fn next_deadline(&self) -> Option<MonoTime> {
        self.by_deadline.first().map(|(deadline, _)| *deadline)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }
}
