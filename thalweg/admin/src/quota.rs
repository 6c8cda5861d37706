//! Client quotas. Arrays of three limits are in the order of [`QuotaKey::ALL`].

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::Serialize;
use thalweg_client::Client;
use thalweg_client::admin::Admin;
use thalweg_client::admin::quota::{EntityName, QuotaEntity, QuotaKey};
use thalweg_common::format::bytes;
use thalweg_inspect::limit::Quota;
pub use thalweg_inspect::limit::ThrottledUser;
use thalweg_model::acl::GROUP_PREFIX;

use crate::commands::Commands;
use crate::failure::{Failure, is_denial};
use crate::limit::own_instead;
use crate::{Notes, revert};

pub type Limits = BTreeMap<QuotaKey, f64>;

/// In the order of precedence. A user who may not list all quotas gets its own and the defaults, and a note.
pub async fn list(admin: &Admin, notes: &mut Notes) -> Result<Vec<(QuotaEntity, Limits)>, Failure> {
    let quotas = match admin.quotas().await {
        Ok(all) => all,
        Err(error) => own_instead(admin, None, error, notes).await?.quotas.iter().filter_map(parsed).collect(),
    };
    Ok(quotas.into_iter().rev().collect())
}

fn parsed(quota: &Quota) -> Option<(QuotaEntity, Limits)> {
    let parts = quota.entity.iter().map(|(kind, name)| (kind.as_str(), name.as_deref()));
    let values = quota.values.iter().filter_map(|(key, value)| Some((QuotaKey::from_name(key)?, *value)));
    Some((QuotaEntity::from_parts(parts).ok()?, values.collect()))
}

/// The users that quotas have paused in the last ten minutes. `notes` names the brokers that do not respond.
pub async fn throttled(client: &Client, notes: &mut Notes) -> Result<Vec<ThrottledUser>, Failure> {
    let (admin, mut users) = (client.admin(), Vec::new());
    for node in client.fetch_brokers().await?.brokers.keys() {
        let throttled = match thalweg_calls::limit_report(&admin, Some(*node)).await {
            Ok(report) => Ok(report.throttled),
            Err(error) => own_instead(&admin, Some(*node), error, notes).await.map(|own| own.throttled),
        };
        match throttled {
            Ok(throttled) => users.extend(throttled),
            Err(error) if error.code().is_some_and(is_denial) => return Err(error.into()),
            Err(error) => notes.push(format!("broker {node} is left out: {error}")),
        }
    }
    Ok(merge_throttled(users))
}

/// Adds up the entries of all brokers, and puts the longest pauses first.
pub(crate) fn merge_throttled(users: impl IntoIterator<Item = ThrottledUser>) -> Vec<ThrottledUser> {
    let mut merged = BTreeMap::new();
    for one in users {
        let key = (one.user.clone(), one.quota.clone());
        let sum = merged.entry(key).or_insert_with(|| ThrottledUser { paused_ms: 0, ..one.clone() });
        (sum.paused_ms, sum.age_ms) = (sum.paused_ms.saturating_add(one.paused_ms), sum.age_ms.min(one.age_ms));
    }
    let mut merged = Vec::from_iter(merged.into_values());
    merged.sort_by_key(|one| Reverse(one.paused_ms));
    merged
}

#[derive(Serialize)]
pub struct QuotaView<'a> {
    /// The name for each entity type; `None` stands for the default.
    pub entity: BTreeMap<&'static str, Option<&'a str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub producer_byte_rate: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consumer_byte_rate: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request_percentage: Option<f64>,
}

impl QuotaView<'_> {
    pub fn of((entity, limits): &(QuotaEntity, Limits)) -> QuotaView<'_> {
        QuotaView {
            entity: entity.parts().collect(),
            producer_byte_rate: limits.get(&QuotaKey::ProducerByteRate).map(|rate| *rate as u64),
            consumer_byte_rate: limits.get(&QuotaKey::ConsumerByteRate).map(|rate| *rate as u64),
            request_percentage: limits.get(&QuotaKey::RequestPercentage).copied(),
        }
    }
}

/// One part of an entity, from its two flags.
pub fn entity_name(name: Option<String>, is_default: bool) -> Option<EntityName> {
    name.map(EntityName::Named).or(is_default.then_some(EntityName::Default))
}

/// Refuses names for which a new quota would match no client. Such quotas can still be deleted.
pub fn check_new(entity: &QuotaEntity) -> Result<(), Failure> {
    if entity.user.as_ref().and_then(EntityName::name).is_some_and(|user| user.starts_with("User:")) {
        return Err(Failure::usage("--user takes the name without User:"));
    }
    if entity.user.as_ref().and_then(EntityName::name).is_some_and(|user| user.starts_with(GROUP_PREFIX)) {
        return Err(Failure::usage("quotas take no groups; name each user, or use --default-user"));
    }
    if entity.parts().any(|(_, name)| matches!(name, Some("*" | DEFAULT))) {
        return Err(Failure::usage("quotas have no wildcards; use --default-user or --default-client-id"));
    }
    Ok(())
}

/// A limit that is `None` stays as it is.
pub async fn set(admin: &Admin, entity: &QuotaEntity, limits: [Option<f64>; 3]) -> Result<Notes, Failure> {
    let changes: Vec<_> = QuotaKey::ALL.into_iter().zip(limits).filter(|(_, value)| value.is_some()).collect();
    let way_back = alter(admin, entity, &changes).await?;
    Ok([format!("set the quota of {entity}")].into_iter().chain(way_back).collect())
}

/// A warning for each stored limit that [`set`] would replace. Empty if the user may not read the quotas.
pub async fn overwritten(admin: &Admin, entity: &QuotaEntity, limits: [Option<f64>; 3]) -> Notes {
    let stored = admin.quotas().await.ok().and_then(|mut all| all.remove(entity)).unwrap_or_default();
    let warnings = QuotaKey::ALL.into_iter().zip(limits).filter_map(|(key, after)| {
        let (before, after) = stored.get(&key).copied().zip(after).filter(|(a, b)| a.total_cmp(b).is_ne())?;
        let shown = |value: f64| match key {
            QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate => format!("{}/s", bytes(value as u64)),
            QuotaKey::RequestPercentage => format!("{value}%"),
        };
        Some(format!("This replaces the {} of {entity}: {} becomes {}.", key.name(), shown(before), shown(after)))
    });
    warnings.collect()
}

/// A limit that is `None` is deleted. Returns the note on how to revert the changes.
pub async fn alter(
    admin: &Admin,
    entity: &QuotaEntity,
    changes: &[(QuotaKey, Option<f64>)],
) -> Result<Option<String>, Failure> {
    let before = admin.quotas().await.ok().map(|mut all| all.remove(entity).unwrap_or_default());
    admin.alter_quota(entity, changes).await?;
    Ok(before.and_then(|before| {
        let changed = changes.iter().map(|(key, after)| (*key, before.get(key).copied(), *after));
        revert_note(entity, changed.filter(|(_, before, after)| before != after).map(|(key, before, _)| (key, before)))
    }))
}

/// Deletes the named limits, or all if none is named.
pub async fn delete(
    admin: &Admin,
    entity: &QuotaEntity,
    is_named: [bool; 3],
    commands: &Commands,
) -> Result<Notes, Failure> {
    let limits = find_to_delete(admin, entity, is_named, commands).await?;
    admin.alter_quota(entity, &limits.keys().map(|key| (*key, None)).collect::<Vec<_>>()).await?;
    let deleted = limits.iter().map(|(key, value)| format!("deleted {}={value} of {entity}", key.name()));
    Ok(deleted.chain(revert_note(entity, limits.iter().map(|(key, value)| (*key, Some(*value))))).collect())
}

/// The limits that [`delete`] deletes.
///
/// # Errors
/// There is none.
pub async fn find_to_delete(
    admin: &Admin,
    entity: &QuotaEntity,
    is_named: [bool; 3],
    commands: &Commands,
) -> Result<Limits, Failure> {
    let mut limits = admin.quotas().await?.remove(entity).unwrap_or_default();
    let flags = QuotaKey::ALL.into_iter().zip(is_named);
    let named: Vec<QuotaKey> = flags.filter_map(|(key, is_named)| is_named.then_some(key)).collect();
    limits.retain(|key, _| named.is_empty() || named.contains(key));
    if limits.is_empty() {
        let list = commands.line("quota list");
        return Err(Failure::not_found(format!("there is no such quota for {entity}; see {list}")));
    }
    Ok(limits)
}

fn revert_note(entity: &QuotaEntity, before: impl Iterator<Item = (QuotaKey, Option<f64>)>) -> Option<String> {
    let part = |(kind, name): (&str, Option<&str>)| match name {
        Some(name) => revert::flag(kind, name),
        None => format!(" --default-{kind}"),
    };
    let whose: String = entity.parts().map(part).collect();
    let (mut set, mut deleted) = (String::new(), String::new());
    for (key, value) in before {
        let flag = match key {
            QuotaKey::ProducerByteRate => "produce",
            QuotaKey::ConsumerByteRate => "fetch",
            QuotaKey::RequestPercentage => "request-time",
        };
        match value {
            Some(value) => set += &format!(" --{flag} {value}"),
            None => deleted += &format!(" --{flag}"),
        }
    }
    let steps = [("set", set), ("delete", deleted)].into_iter().filter(|(_, flags)| !flags.is_empty());
    revert::note(steps.map(|(verb, flags)| format!("quota {verb}{whose}{flags}")))
}

pub fn byte_rate(text: &str) -> Result<f64, &'static str> {
    let bytes =
        thalweg_common::values::bytes::<u64>(text.strip_suffix("/s").unwrap_or(text)).ok().map(|bytes| bytes as f64);
    bytes
        .filter(|bytes| QuotaKey::ProducerByteRate.check(*bytes).is_ok())
        .ok_or("expected a size above 0, such as 10MiB")
}

pub fn percentage(text: &str) -> Result<f64, &'static str> {
    let percent = text.strip_suffix('%').unwrap_or(text).trim().parse().ok();
    percent.filter(|percent| QuotaKey::RequestPercentage.check(*percent).is_ok()).ok_or("expected a number above 0")
}

/// Stands for the default entity in tables.
pub const DEFAULT: &str = "<default>";
