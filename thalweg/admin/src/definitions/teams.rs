//! Expands teams to plain ACLs and quotas.

use std::collections::BTreeMap;

use thalweg_client::admin::quota::{EntityName, QuotaEntity};
use thalweg_common::text::shell_word;
use thalweg_model::acl::Operation::{All, DescribeConfigs, Read, Write};
use thalweg_model::acl::ResourceType::{Group, Topic, TransactionalId};
use thalweg_model::acl::{Acl, Operation, PatternType, ResourceType};

use super::Definitions;
use crate::quota::Limits;

pub(super) struct Team {
    pub name: String,
    pub prefixes: Vec<String>,
    pub owners: Vec<String>,
    pub writers: Vec<String>,
    pub readers: Vec<String>,
    pub quota: Option<Limits>,
}

/// The prefix, that of its dead letters, and that of the group and the transactional id which replay them.
pub(super) fn derived_prefixes(prefix: &str) -> [String; 3] {
    [prefix.to_owned(), format!("dlq.{prefix}"), format!("thalweg-replay.dlq.{prefix}")]
}

/// Adds what the teams stand for. Returns the errors.
pub(super) fn expand(teams: &[Team], found: &mut Definitions) -> Vec<String> {
    let (mut errors, mut quotas) = (Vec::new(), BTreeMap::<QuotaEntity, (&Limits, &str)>::new());
    for team in teams {
        let prefixes = team.prefixes.iter().flat_map(|prefix| derived_prefixes(prefix));
        found.managed.team_prefixes.extend(prefixes.map(|prefix| (prefix, team.name.clone())));
        for acl in team.acls() {
            errors.extend(acl.check().err().map(|cause| located(found, &team.name, &cause)));
            found.acls.insert(acl);
        }
        let Some(quota) = &team.quota else { continue };
        if team.members().next().is_some() && team.users().next().is_none() {
            let message = "its quota applies to named users, and it has none; for groups, set a default-user quota";
            errors.push(located(found, &team.name, message));
        }
        for entity in team.users().filter(|entity| !found.quotas.contains_key(entity)) {
            if let Some((_, other)) =
                quotas.insert(entity.clone(), (quota, &team.name)).filter(|(one, _)| *one != quota)
            {
                let message =
                    format!("{entity} has another quota in team {other}; give it one of its own under quotas");
                errors.push(located(found, &team.name, &message));
            }
        }
    }
    found.quotas.extend(quotas.into_iter().map(|(entity, (quota, _))| (entity, quota.clone())));
    errors.extend(overlap(found));
    errors.dedup();
    errors
}

/// In sorted order, the names that begin with a prefix follow it directly.
fn overlap(found: &Definitions) -> Option<String> {
    let mut all = Vec::from_iter(&found.managed.team_prefixes);
    all.sort();
    let mut outer = *all.first()?;
    for next @ (prefix, team) in all {
        if !prefix.starts_with(&outer.0) {
            outer = next;
        } else if *team != outer.1 {
            let (other_prefix, other) = outer;
            let message = format!(
                "the prefix {prefix} of team {team} overlaps with {other_prefix} of team {other}; end each with a \
                 separator such as '.', and begin none with another"
            );
            return Some(located(found, team, &message));
        }
    }
    None
}

fn located(found: &Definitions, team: &str, message: &str) -> String {
    found.located(&format!("team {}", shell_word(team)), message)
}

impl Team {
    /// What its limit covers.
    pub(super) fn topic_prefixes(&self) -> Vec<String> {
        self.prefixes.iter().flat_map(|prefix| derived_prefixes(prefix).into_iter().take(2)).collect()
    }

    fn members(&self) -> impl Iterator<Item = &String> {
        self.owners.iter().chain(&self.writers).chain(&self.readers)
    }

    fn users(&self) -> impl Iterator<Item = QuotaEntity> {
        let names = self.members().filter_map(|member| member.strip_prefix("User:")).filter(|name| *name != "*");
        names.map(|name| QuotaEntity { user: Some(EntityName::Named(name.to_owned())), client_id: None })
    }

    /// A schema follows the ACLs of its topic.
    fn acls(&self) -> Vec<Acl> {
        let mut acls = Vec::new();
        for [own, letters, replay] in self.prefixes.iter().map(|prefix| derived_prefixes(prefix)) {
            let mut allow = |members: &[String], operation: Operation, resources: &[(ResourceType, &String)]| {
                for member in members {
                    let acl = |(kind, name): &(ResourceType, &String)| Acl::allow(member, operation, *kind, name);
                    acls.extend(resources.iter().map(|one| Acl { pattern: PatternType::Prefixed, ..acl(one) }));
                }
            };
            let readable = [(Topic, &own), (Topic, &letters), (Group, &own)];
            allow(&self.owners, All, &readable);
            allow(&self.owners, All, &[(TransactionalId, &own), (Group, &replay), (TransactionalId, &replay)]);
            allow(&self.writers, Write, &[(Topic, &own), (TransactionalId, &own)]);
            allow(&self.writers, DescribeConfigs, &[(Topic, &own)]);
            allow(&self.readers, Read, &readable);
            allow(&self.readers, DescribeConfigs, &readable);
        }
        acls
    }
}
