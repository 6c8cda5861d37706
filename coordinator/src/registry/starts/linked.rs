//! A link copies what a group subscribes to, so that the group gets the same starts after a promotion as it would at the source.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_proto::v1::{Record, SubscribedTopics};

use super::{are_served, has_level, subscribes, subscriptions};
use crate::registry::state::State;
use crate::registry::streams::inputs_of;

/// What a source tells a link. It is empty for a group that gets no starts, and `None` if the cluster stores no subscriptions.
pub(crate) fn report(state: &State, id: &str) -> Option<SubscribedTopics> {
    let reported = || SubscribedTopics {
        names: BTreeSet::from_iter(names(state, id)).into_iter().map(str::to_owned).collect(),
        patterns: patterns(state, id).map(str::to_owned).collect(),
    };
    has_level(state).then(|| are_served(state, id).then(reported).unwrap_or_default())
}

/// Of the group's stored subscription or its topology. A name may come twice.
pub(crate) fn names<'a>(state: &'a State, id: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let stored = state.subscriptions.get(id).into_iter().flat_map(|one| &one.topics).map(String::as_str);
    let subtopologies = state.streams.get(id).into_iter().flat_map(|group| &group.topology.subtopologies);
    stored.chain(subtopologies.flat_map(inputs_of))
}

fn patterns<'a>(state: &'a State, id: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    state.subscriptions.get(id).into_iter().flat_map(|one| one.patterns.keys()).map(String::as_str)
}

/// A group's subscription at a link's source.
pub(in crate::registry) struct Source<'a> {
    /// The copied topics in which the group gets positions now, if it has had members there.
    pub positioned: BTreeSet<&'a str>,
    /// The rest, if the source has reported it.
    pub reported: Option<&'a SubscribedTopics>,
    /// Precedes the creation of each of the link's topics. If a pattern matches one that is not among the names, no member has
    /// seen that topic at the source, so all its records are new.
    pub index: u64,
}

/// Adds the source's subscription to the stored one.
pub(in crate::registry) fn extended<'a>(state: &'a State, id: &str, source: Source<'a>) -> Option<Record> {
    let Source { positioned: mut topics, reported, index } = source;
    if !has_level(state) || (reported.is_none() && topics.iter().all(|name| subscribes(state, id, name))) {
        return None;
    }
    let stored = state.subscriptions.get(id).into_iter().flat_map(|one| &one.topics);
    topics.extend(stored.chain(reported.into_iter().flat_map(|one| &one.names)).map(String::as_str));
    let added = reported.into_iter().flat_map(|one| &one.patterns).map(String::as_str);
    subscriptions::replaced(state, id, topics, patterns(state, id).chain(added), index)
}

/// Replaces the stored subscription by the source's, as far as that is known. The topics of stored positions stay.
pub(in crate::registry) fn followed<'a>(state: &'a State, id: &str, source: Source<'a>) -> Option<Record> {
    let Some(reported) = source.reported.filter(|_| has_level(state)) else { return extended(state, id, source) };
    let mut topics = source.positioned;
    let stored = state.offsets_of(id).into_iter().flat_map(BTreeMap::keys).filter(|name| subscribes(state, id, name));
    topics.extend(stored.chain(&reported.names).map(String::as_str));
    subscriptions::replaced(state, id, topics, reported.patterns.iter().map(String::as_str), source.index)
}
