//! Proposes the expiry of empty share groups; [`crate::registry::shares::expiry`] decides.

use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{ShareExpiry, ShareGroupUpdate};

use crate::registry::state::State;
use crate::session::events::Effect;
use crate::session::expiry::GROUP_ROWS;
use crate::session::{Purpose, Session};

impl Session {
    pub(in crate::session) fn expire_share_groups(&mut self, state: &State, out: &mut Vec<Effect>) {
        let groups = self
            .expiry
            .share_groups
            .slice(|from| state.shares.groups_from(from), |_, group| GROUP_ROWS + group.partitions.len());
        let empty = groups.into_iter().filter(|(_, group)| group.members.is_empty());
        let (dated, undated): (Vec<_>, Vec<_>) = empty.partition(|(_, group)| group.empty_since_ms != 0);
        // An expiry has the earliest possible time, so a command with the latest must start the retention.
        for (id, _) in undated {
            let update = ShareGroupUpdate { group_id: id.to_owned(), ..Default::default() };
            self.propose(Purpose::Unwatched, super::command(update), out);
        }
        if !dated.is_empty() {
            let group_ids = dated.into_iter().map(|(id, _)| id.to_owned()).collect();
            let expiry = ShareExpiry { group_ids, retention_ms: self.offsets_retention_ms(state) };
            self.propose(Purpose::Unwatched, Kind::ExpireShareGroups(expiry), out);
        }
    }
}
