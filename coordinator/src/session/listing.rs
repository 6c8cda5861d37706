//! The list of all groups. Only the states of live groups come from the session, so the rest can be read on another thread.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use thalweg_model::collect::CollectTree;
use thalweg_proto::v1::{ListRequest, ListResponse, ListedGroup};

use super::Session;
use super::group::Group;
use crate::registry::consumers::PROTOCOL_TYPE;
use crate::registry::ok;
use crate::registry::state::State;
use crate::registry::streams::PROTOCOL_TYPE as STREAMS;

/// What the session knows about groups and the registries do not.
#[derive(Default)]
pub(crate) struct LiveGroups(BTreeMap<String, LiveGroup>);

struct LiveGroup {
    state: &'static str,
    group_type: &'static str,
    protocol_type: Option<String>,
    /// A classic group is listed before its first generation is stored.
    has_classic_session: bool,
}

impl LiveGroups {
    /// Adds the next groups in order of id. Returns whether they were the last.
    pub(crate) fn read_slice(&mut self, session: &Session) -> bool {
        let from = self.0.last_key_value().map_or(Bound::Unbounded, |(id, _)| Bound::Excluded(id.as_str()));
        let mut ids: BTreeSet<&str> = session.groups.ids_from(from).take(SLICE_GROUPS).collect_tree();
        ids.extend(session.consumers.ids_from(from).take(SLICE_GROUPS));
        ids.extend(session.streams.ids_from(from).take(SLICE_GROUPS));
        let is_last = ids.len() < SLICE_GROUPS;
        for id in ids.into_iter().take(SLICE_GROUPS) {
            let classic = session.groups.get(id);
            let (state, group_type) = (session.consumers.state_name(id).zip(Some(PROTOCOL_TYPE)))
                .or(session.streams.state_name(id).zip(Some(STREAMS)))
                .unwrap_or((classic.map_or(EMPTY, Group::state_name), CLASSIC));
            let group = LiveGroup {
                state,
                group_type,
                protocol_type: classic.and_then(Group::protocol_type).map(str::to_owned),
                has_classic_session: classic.is_some(),
            };
            self.0.insert(id.to_owned(), group);
        }
        is_last
    }

    /// In order of id. `state` must not be newer than the first slice: a group that started since would be listed as empty.
    pub(crate) fn list(&self, state: &State, request: &ListRequest) -> ListResponse {
        let stored = state.groups().map(|(id, stored)| (id, stored.protocol_type.as_str()));
        let unstored = self.0.iter().filter(|(id, live)| live.has_classic_session && state.group(id).is_none());
        let groups =
            stored.chain(unstored.map(|(id, _)| (id.as_str(), ""))).map(|(id, protocol)| match self.0.get(id) {
                Some(live) => [id, live.protocol_type.as_deref().unwrap_or(protocol), live.state, live.group_type],
                None if state.streams.get(id).is_some() => [id, protocol, EMPTY, STREAMS],
                None => [id, protocol, EMPTY, if state.consumers.get(id).is_some() { PROTOCOL_TYPE } else { CLASSIC }],
            });
        let shares = state.shares.groups().map(|(id, group)| [id.as_str(), SHARE, group.state_name(), SHARE]);
        let (states, types) = (Filter::new(&request.states), Filter::new(&request.types));
        let matching = groups.chain(shares).filter(|[_, _, state, kind]| states.admits(state) && types.admits(kind));
        let listed = matching.map(|fields| {
            let [group_id, protocol_type, state, group_type] = fields.map(str::to_owned);
            ListedGroup { group_id, protocol_type, state, group_type }
        });
        let mut groups: Vec<ListedGroup> = listed.collect();
        groups.sort_by(|a, b| a.group_id.cmp(&b.group_id));
        ListResponse { error: Some(ok()), groups }
    }
}

/// Names in lower case. An empty filter admits every name.
struct Filter(BTreeSet<String>);

impl Filter {
    fn new(names: &[String]) -> Filter {
        Filter(names.iter().map(|name| name.to_ascii_lowercase()).collect())
    }

    fn admits(&self, name: &str) -> bool {
        self.0.is_empty() || self.0.contains(&name.to_ascii_lowercase())
    }
}

const SLICE_GROUPS: usize = 500;
const EMPTY: &str = "Empty";
const CLASSIC: &str = "classic";
const SHARE: &str = "share";
