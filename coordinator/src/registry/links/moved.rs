//! Protects the progress and the rights of applications that run here while a link still copies.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::acl::{Acl, Operation, PatternType, Permission, ResourceType, WILDCARD, are_opposed, share_a_user};
use thalweg_model::collect::CollectTree;
use thalweg_model::{ErrorCode, TopicId};
use thalweg_proto::LEVEL_OF_COMPLETE_LINKS;
use thalweg_proto::LEVEL_OF_USER_GROUPS;
use thalweg_proto::v1::linked_item_record::Item;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{AclRecord, LinkRecord, Record};

use super::groups::{is_in_use, partitions_of};
use super::{Change, Checked, has_complete_links};
use crate::registry::error;
use crate::registry::features::VERSION;
use crate::registry::shares::start_offset;
use crate::registry::state::State;

/// A fresh copy gets only the source's offsets, so deleting a copy would discard what groups have read here.
pub(crate) fn check_deletion(state: &State, name: &str, id: TopicId) -> Checked {
    if !has_complete_links(state) || state.links.unpromoted(name, id).is_none_or(|(_, topic)| topic.needs_rewind) {
        return Ok(());
    }
    let committed = state.offsets_in(name).map(|(group, _)| group);
    let started = state.shares.partitions_in(id).filter(|one| start_offset(one).is_some());
    let shared = started.filter_map(|one| Some(one.key.as_ref()?.group_id.as_str()));
    let moved: BTreeSet<&str> = committed.chain(shared).filter(|group| is_in_use(state, group)).collect_tree();
    if moved.is_empty() {
        return Ok(());
    }
    let shown: Vec<String> = moved.iter().take(SHOWN_MAX).map(|group| format!("'{group:.200}'")).collect();
    let message = format!(
        "{} group(s) would lose their progress in the linked topic '{name}': {}. Stop each, note its offsets with \
         `thalweg group describe GROUP`, and run `thalweg group offset-delete GROUP -t {name}`. When a fresh copy has \
         caught up, `thalweg group seek` sets them again",
        moved.len(),
        shown.join(", ")
    );
    Err(error(ErrorCode::PolicyViolation, message))
}

/// If `changes` bring the level of `copies_wide_acls`, sets it on each link that has copied such ACLs. Clients may depend on them.
pub(super) fn keep_wide_acls(state: &State, changes: &[Record]) -> Vec<Record> {
    let reaches_level = |change: &Record| matches!(&change.kind, Some(Kind::Feature(one)) if one.name == VERSION && one.level >= LEVEL_OF_COMPLETE_LINKS);
    if has_complete_links(state) || !changes.iter().any(reaches_level) {
        return Vec::new();
    }
    let narrow_types = [ResourceType::Topic, ResourceType::Group, ResourceType::TransactionalId];
    let mut records = Vec::new();
    for (id, link) in state.links.links().filter(|(_, link)| link.copies_acls) {
        let mut acls = state.links.items_of(id).filter_map(|record| {
            let Some(Item::Acl(acl)) = &record.item else { return None };
            acl.to_acl()
        });
        if acls.any(|acl| {
            acl.pattern != PatternType::Literal || acl.name == WILDCARD || !narrow_types.contains(&acl.resource_type)
        }) {
            records.push(super::record(Kind::Link(LinkRecord { copies_wide_acls: true, ..link.clone() })));
        }
    }
    records
}

impl Change<'_> {
    /// Refuses each change that would take a right from what has moved, or reach a local group or transactional id.
    pub(super) fn check_acls(&self, changes: &[AclRecord]) -> Vec<Checked> {
        let state = self.state;
        if !has_complete_links(state) {
            return vec![Ok(()); changes.len()];
        }
        let moved = Moved::of(self);
        let local_ids: BTreeSet<&str> =
            state.transactions().all().map(|one| one.transactional_id.as_str()).collect_tree();
        // An old primary still knows the groups and transactional ids of the applications that have left it.
        let owned = state.links.items_of(self.id).filter(|_| self.link.is_standby).filter_map(|record| {
            let Some(Item::Acl(acl)) = &record.item else { return None };
            acl.to_acl().map(|acl| (acl.resource_type, acl.name))
        });
        let owned: BTreeSet<(ResourceType, String)> = owned.collect_tree();
        let is_local = |acl: &Acl| {
            let is_known = (acl.resource_type == ResourceType::Group && is_in_use(state, &acl.name))
                || (acl.resource_type == ResourceType::TransactionalId && local_ids.contains(acl.name.as_str()));
            is_known && !owned.contains(&(acl.resource_type, acl.name.clone()))
        };
        let check = |record: &AclRecord| {
            let Some(acl) = record.to_acl() else { return Ok(()) };
            let reason = if takes_right(record) && moved.needs(&acl) {
                "an application that has moved depends on it"
            } else if !self.link.copies_wide_acls && is_local(&acl) {
                "that name is in use here"
            } else {
                return Ok(());
            };
            Err(error(ErrorCode::PolicyViolation, format!("'{acl}' differs at the source, but {reason}")))
        };
        let mut results: Vec<Checked> = changes.iter().map(check).collect();
        // Else a client would get a right that the source gave neither before nor after these changes.
        let refused = changes.iter().zip(&results).filter(|(one, result)| result.is_err() && takes_right(one));
        let refused: Vec<(Acl, Checked)> =
            refused.filter_map(|(one, result)| Some((one.to_acl()?, result.clone()))).collect();
        let has_groups = self.state.feature_level(crate::registry::features::VERSION) >= LEVEL_OF_USER_GROUPS;
        let opposes = |one: &Acl, other: &Acl| are_opposed(one, other) && (has_groups || share_a_user(one, other));
        for (one, result) in changes.iter().zip(&mut results).filter(|(one, _)| !takes_right(one)) {
            let opposed = one.to_acl().and_then(|acl| refused.iter().find(|(other, _)| opposes(&acl, other)));
            if let Some((_, refusal)) = opposed {
                result.clone_from(refusal);
            }
        }
        results
    }
}

/// The principals that the link has given a right on a promoted topic, or on a group that is now in use here.
struct Moved<'a> {
    /// With the topics that such groups read.
    principals: BTreeMap<String, BTreeSet<&'a str>>,
}

impl<'a> Moved<'a> {
    fn of(change: &Change<'a>) -> Moved<'a> {
        let (state, link) = (change.state, change.id);
        let groups = state.links.groups_of(link).filter(|id| is_in_use(state, id)).collect();
        let promoted = state
            .links
            .topics_of(link)
            .filter(|topic| !topic.follows_source())
            .map(|topic| topic.name.as_str())
            .collect();
        let mut principals = BTreeMap::<String, BTreeSet<&str>>::new();
        for record in state.links.items_of(link) {
            let Some(Item::Acl(acl)) = &record.item else { continue };
            let Some(acl) = acl.to_acl().filter(|acl| acl.permission == Permission::Allow) else { continue };
            if acl.resource_type == ResourceType::Group {
                for id in covered(&acl, &groups) {
                    let topics = partitions_of(state, id).into_iter().map(|(topic, _)| topic);
                    principals.entry(acl.principal.clone()).or_default().extend(topics);
                }
            } else if acl.resource_type == ResourceType::Topic && covered(&acl, &promoted).next().is_some() {
                principals.entry(acl.principal).or_default();
            }
        }
        Moved { principals }
    }

    /// The supervisor itself leaves the ACLs of promoted topics alone.
    fn needs(&self, acl: &Acl) -> bool {
        let is_for_reading = [Operation::Read, Operation::Describe, Operation::All].contains(&acl.operation);
        let is_needed = |topics: &BTreeSet<&str>| {
            acl.resource_type != ResourceType::Topic || (is_for_reading && covered(acl, topics).next().is_some())
        };
        if acl.principal == EVERYONE {
            return self.principals.values().any(is_needed);
        }
        self.principals.get(&acl.principal).is_some_and(is_needed)
    }
}

fn takes_right(change: &AclRecord) -> bool {
    (change.permission == i32::from(Permission::Allow.code())) == change.removed
}

fn covered<'a>(acl: &'a Acl, names: &'a BTreeSet<&'a str>) -> impl Iterator<Item = &'a str> {
    let first = if acl.pattern == PatternType::Literal && acl.name == WILDCARD { "" } else { acl.name.as_str() };
    names.range(first..).copied().take_while(|name| acl.covers(name))
}

const EVERYONE: &str = "User:*";
const SHOWN_MAX: usize = 10;
