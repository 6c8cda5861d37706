//! Hands a classic group over to a consumer group (KIP-848).

use thalweg_proto::v1::{GroupMember, GroupProtocol};

use super::member::Waiter;
use super::{Group, PendingIds, refused_join, refused_sync};
use crate::session::Ticket;
use crate::session::events::Reply;

impl Group {
    /// The members that have been in a generation. `None` while a change is in flight.
    pub(crate) fn settled_members(&self) -> Option<Vec<GroupMember>> {
        let members = self.members.iter().filter(|(_, member)| !member.is_new);
        self.in_flight.is_none().then(|| members.map(|(id, member)| member.to_record(id)).collect())
    }

    pub(crate) fn is_storing(&self) -> bool {
        self.in_flight.is_some()
    }

    pub(crate) fn pending_ids(&self) -> &PendingIds {
        &self.pending
    }

    /// Each member's first protocol, and its assignment.
    pub(crate) fn preferred_protocols(&self) -> impl Iterator<Item = (&GroupProtocol, &[u8])> {
        self.members.values().filter_map(|member| Some((member.protocols.first()?, &member.assignment[..])))
    }

    /// The responses to all waiting requests.
    pub(crate) fn dissolve(self) -> Vec<(Ticket, Reply)> {
        let mut replies = Vec::new();
        for (id, member) in self.members.iter() {
            let refused = || if member.is_new { self.unknown(id) } else { self.rebalancing() };
            replies.extend(member.joining.map(|Waiter(ticket)| (ticket, refused_join(id, refused()))));
            replies.extend(member.syncing.map(|ticket| (ticket, refused_sync(refused()))));
        }
        replies
    }
}
