//! Clients whose requests the brokers have refused lately, or have converted.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use thalweg_common::text::printable;
use thalweg_common::time;
use thalweg_inspect::obstacles::{RefusalCause, RefusedRequests};

use super::findings::Finding;
use crate::commands::Commands;

/// One warning for each cause, topic and client.
pub(super) fn examine(refusals: Vec<RefusedRequests>, commands: &Commands) -> Vec<Finding> {
    let merged = merge(refusals);
    let mut found = Vec::from_iter(merged.iter().take(SHOWN_MAX).map(|one| describe(one, commands)));
    if merged.len() > SHOWN_MAX {
        let what = format!("and {} more kinds of refusals", merged.len() - SHOWN_MAX);
        found.push(Finding::warning(ABOUT, what, "the brokers' logs name them"));
    }
    found
}

/// Names the clients of the old message formats. They are served, so this is no warning.
pub(super) fn examine_conversions(conversions: Vec<RefusedRequests>) -> Vec<Finding> {
    let merged = merge(conversions);
    let describe = |RefusedRequests { topic, client, reason, count, .. }: &RefusedRequests| {
        let what = format!(
            "{client} needs conversion for topic {topic}: {reason}, {count} time(s); this works, but costs more CPU than the protocol of Kafka 0.11 and later"
        );
        Finding::good(ABOUT, printable(&what))
    };
    let mut found = Vec::from_iter(merged.iter().take(SHOWN_MAX).map(describe));
    if merged.len() > SHOWN_MAX {
        found.push(Finding::good(
            ABOUT,
            format!("and {} more pairs of client and topic need conversion", merged.len() - SHOWN_MAX),
        ));
    }
    found
}

/// Adds up the entries of all brokers, and puts the most frequent first.
fn merge(refusals: Vec<RefusedRequests>) -> Vec<RefusedRequests> {
    let mut merged: BTreeMap<_, RefusedRequests> = BTreeMap::new();
    for one in refusals {
        let key = (one.cause, one.topic.clone(), one.client.clone());
        let sum = merged.entry(key).or_insert_with(|| RefusedRequests { count: 0, ..one.clone() });
        sum.count = sum.count.saturating_add(one.count);
        if one.age_ms < sum.age_ms {
            (sum.age_ms, sum.reason) = (one.age_ms, one.reason);
        }
    }

    let mut merged = Vec::from_iter(merged.into_values());
    merged.sort_by_key(|one| Reverse(one.count));
    merged
}

fn describe(refused: &RefusedRequests, commands: &Commands) -> Finding {
    let RefusedRequests { cause, topic, client, reason, count, age_ms } = refused;
    let place = if topic.is_empty() { String::new() } else { format!(" for topic {topic}") };
    let age = time::span(i64::try_from(*age_ms).unwrap_or(i64::MAX));
    let what = format!("{client} was refused {count} time(s){place}, last {age} ago: {reason}");

    let remedy = match cause {
        RefusalCause::Records => "correct the producer, or the topic's setting that refuses its records".to_owned(),
        RefusalCause::LinkedTopic => "send its records to the link's source, or promote the topic".to_owned(),
        RefusalCause::Version => "upgrade the client, or remove the setting that pins its protocol version".to_owned(),
        RefusalCause::Malformed => "check the client's port, its use of TLS, and the size of its requests".to_owned(),
        RefusalCause::Denied => format!("{} names the deciding rule", commands.line("acl explain")),
        RefusalCause::Login => "the broker's audit log has the user and the cause".to_owned(),
        RefusalCause::Creation => format!("remove that cause, or use {}", commands.line("topic create")),
        RefusalCause::Post => "correct the sender or the topic; log shippers drop the refused records".to_owned(),
        RefusalCause::PostToRetry => "log shippers try again, but fall behind while this lasts".to_owned(),
        RefusalCause::FullLimit => format!("producers retry until their timeout; see {}", commands.line("limit list")),
        RefusalCause::Other => "the broker's log has more".to_owned(),
    };
    Finding::warning(ABOUT, printable(&what), remedy)
}

const ABOUT: &str = "clients";
const SHOWN_MAX: usize = 20;
