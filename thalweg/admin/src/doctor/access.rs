//! Compares the brokers' settings for logins and ACLs. A client's rights depend on the broker if they differ.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use thalweg_client::admin::{Admin, ConfigEntry, ConfigResource};
use thalweg_common::text::printable;
use thalweg_inspect::obstacles::TokenKeys;
use thalweg_model::NodeId;
use thalweg_model::acl::{Acl, GROUP_PREFIX, Permission};
use thalweg_model::collect::CollectTree;

use super::findings::Finding;
use crate::acl;
use crate::commands::Commands;

/// Differences are warnings, because a rolling change passes through them.
pub(super) async fn examine(admin: &Admin, brokers: &BTreeSet<NodeId>, commands: &Commands) -> Vec<Finding> {
    if brokers.len() < 2 {
        return Vec::new();
    }

    let mut found = Vec::new();
    let mut brokers_by_value = BTreeMap::<&str, BTreeMap<String, Vec<String>>>::new();
    for &broker in brokers {
        match admin.describe_configs(&ConfigResource::Broker(broker)).await {
            Ok(entries) => {
                for (key, value) in settings(&entries) {
                    brokers_by_value.entry(key).or_default().entry(value).or_default().push(broker.to_string());
                }
            }
            Err(error) if found.is_empty() => found.push(Finding::unchecked(ABOUT, &error.to_string())),
            Err(_) => {}
        }
    }

    for (key, values) in brokers_by_value.into_iter().filter(|(_, values)| values.len() > 1) {
        let values = Vec::from_iter(
            values.iter().map(|(value, brokers)| format!("\"{}\" on broker {}", printable(value), brokers.join(", "))),
        );
        let effect = if key == AUTHORIZER { "; a broker without it ignores all ACLs" } else { "" };
        let problem = format!("{key} is {}{effect}", values.join(", and "));
        let remedy = format!("restart the brokers with the same value; see {}", commands.line("broker describe ID"));
        found.push(Finding::warning(ABOUT, problem, remedy));
    }
    found
}

/// Also finds the ACLs that a link has copied from a cluster that reads groups.
pub(super) async fn examine_groups(admin: &Admin, brokers: &BTreeSet<NodeId>) -> Vec<Finding> {
    let Ok(acls) = admin.acls(&Default::default()).await else { return Vec::new() };
    if let Some(problem) = acl::unread_groups(admin, &acls).await {
        return vec![Finding::warning(ABOUT, problem, "set it on every broker and restart them, or delete those ACLs")];
    }
    let is_denial = |acl: &&Acl| acl.permission == Permission::Deny && acl.principal.starts_with(GROUP_PREFIX);
    let Some(denial) = acls.iter().find(is_denial) else { return Vec::new() };
    let requests: Vec<_> = brokers.iter().map(|broker| thalweg_calls::obstacles(admin, *broker)).collect();
    let reports = join_all(requests).await.into_iter().flatten().flatten();
    unseen_claims(&denial.principal, reports.flat_map(|report| report.token_keys).flatten())
}

/// A token without the claim counts as one without groups, so a wrong path or a missing scope disables every Deny for a group.
fn unseen_claims(denied: &str, listeners: impl Iterator<Item = TokenKeys>) -> Vec<Finding> {
    let mut counts = BTreeMap::<(String, String), (u64, u64)>::new();
    for TokenKeys { listener, groups_claim, .. } in listeners {
        let Some(claim) = groups_claim else { continue };
        let (present, absent) = counts.entry((listener, claim.name)).or_default();
        (*present, *absent) = (present.saturating_add(claim.present_count), absent.saturating_add(claim.absent_count));
    }
    // Then a listener that has had no token at all says nothing.
    let is_seen = counts.values().any(|(present, _)| *present > 0);
    let unseen = counts.into_iter().filter(|(_, (present, absent))| *present == 0 && (*absent > 0 || !is_seen));
    let findings = unseen.map(|((listener, claim), (_, absent))| {
        let problem = format!(
            "an ACL denies {}, but no access token on listener {} has had the claim {} since the brokers started, and \
             {absent} came without it; the Deny binds none of those",
            printable(denied),
            printable(&listener),
            printable(&claim)
        );
        let remedy = "log in as a member of a group; if this stays, check sasl.oauthbearer.groups.claim.name and the \
                      scopes that clients request";
        Finding::warning(ABOUT, problem, remedy)
    });
    findings.collect()
}

/// The values that a broker shows, in one spelling. A setting that is left out is empty.
fn settings(entries: &[ConfigEntry]) -> Vec<(&'static str, String)> {
    let value = |key: &str| {
        let entry = entries.iter().find(|entry| entry.name == key && !entry.is_sensitive)?;
        Some(normalized(key, entry.value.as_deref().unwrap_or_default()))
    };
    let has_authorizer = value(AUTHORIZER).is_some_and(|text| text == "true")
        || value("authorizer.class.name").is_some_and(|class| !class.is_empty());

    let others = KEYS.into_iter().filter_map(|key| Some((key, value(key)?)));
    others.chain([(AUTHORIZER, has_authorizer.to_string())]).collect()
}

fn normalized(key: &str, value: &str) -> String {
    let sorted = |list: &str, separator: &str| {
        let items: BTreeSet<&str> = list.split(separator).map(str::trim).filter(|item| !item.is_empty()).collect_tree();
        Vec::from_iter(items).join(separator)
    };
    match key {
        AUTHORIZER | "allow.everyone.if.no.acl.found" | "sasl.oauthbearer.allow.reserved.names" | "ssl.client.auth" => {
            value.to_ascii_lowercase()
        }
        "sasl.enabled.mechanisms" => sorted(&value.to_ascii_uppercase(), ","),
        "sasl.oauthbearer.expected.audience" => sorted(value, ","),
        "super.users" => sorted(value, ";"),
        _ => value.to_owned(),
    }
}

const ABOUT: &str = "access settings";
const AUTHORIZER: &str = "authorizer.enable";
const KEYS: [&str; 11] = [
    "allow.everyone.if.no.acl.found",
    "connections.old.password.grace.ms",
    "sasl.enabled.mechanisms",
    "sasl.oauthbearer.allow.reserved.names",
    "sasl.oauthbearer.expected.audience",
    "sasl.oauthbearer.expected.issuer",
    "sasl.oauthbearer.groups.claim.name",
    "sasl.oauthbearer.sub.claim.name",
    "ssl.client.auth",
    "ssl.principal.mapping.rules",
    "super.users",
];
