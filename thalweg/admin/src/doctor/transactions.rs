//! Transactions that block `read_committed` consumers.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_client::admin::{Admin, OpenTransaction, TransactionDescription};
use thalweg_client::{ClientError, Metadata};
use thalweg_common::text::shell_word;
use thalweg_common::time;
use thalweg_model::ProducerId;
use thalweg_model::collect::CollectTree;

use super::findings::{Finding, Level};
use crate::commands::Commands;
use crate::txn::{abort_command, ask_leaders, open_in, open_ms, timeout_ms};

/// Starts from the partitions, so that it also finds transactions that no coordinator has open.
pub(super) async fn examine(admin: &Admin, cluster: &Metadata, commands: &Commands) -> Vec<Finding> {
    let (open, answered_count) = ask_leaders(admin, cluster, |_| true).await;
    let mut found = judge(admin, cluster, oldest_of_each_partition(open), commands).await;
    let count: usize = cluster.topics.values().map(|topic| topic.partitions.len()).sum();
    if answered_count < count {
        found.retain(|finding| finding.level != Level::Good);
        let cause = format!("{} of {count} partition(s) have no leader that responds", count - answered_count);
        found.push(Finding::unchecked(ABOUT, &cause));
    }
    found
}

async fn judge(admin: &Admin, cluster: &Metadata, open: Vec<OpenTransaction>, commands: &Commands) -> Vec<Finding> {
    if open.is_empty() {
        return vec![Finding::good(ABOUT, "no leader reports an open transaction".to_owned())];
    }
    match of_transactions(admin, cluster, open, commands).await {
        Ok(found) if found.is_empty() => {
            vec![Finding::good(ABOUT, format!("none has blocked consumers for more than {}", time::span(OPEN_MS_MAX)))]
        }
        Ok(found) => found,
        Err(error) => vec![Finding::warning(
            ABOUT,
            format!("open transactions cannot be described: {}", error.to_string().escape_debug()),
            format!("run {}", commands.line("cluster health")),
        )],
    }
}

/// Only the oldest transaction sets a partition's last stable offset.
fn oldest_of_each_partition(mut open: Vec<OpenTransaction>) -> Vec<OpenTransaction> {
    open.sort_by(|a, b| (&a.tp, a.first_offset).cmp(&(&b.tp, b.first_offset)));
    open.dedup_by(|later, first| later.tp == first.tp);
    open
}

async fn of_transactions(
    admin: &Admin,
    cluster: &Metadata,
    open: Vec<OpenTransaction>,
    commands: &Commands,
) -> Result<Vec<Finding>, ClientError> {
    let mut by_producer: BTreeMap<ProducerId, Vec<OpenTransaction>> = BTreeMap::new();
    for transaction in open {
        by_producer.entry(transaction.producer_id).or_default().push(transaction);
    }
    let mut found = Vec::new();
    let mut unknown = Vec::new();
    let listings = admin.transactions().await?.into_iter();
    let blocking: BTreeMap<String, Vec<OpenTransaction>> =
        listings.filter_map(|one| Some((one.transactional_id, by_producer.remove(&one.producer_id)?))).collect_tree();
    let described = admin.describe_transactions(&Vec::from_iter(blocking.keys().cloned())).await;
    for (open, transaction) in blocking.into_values().zip(described.into_values()) {
        let transaction = transaction?;
        let (own, other): (Vec<_>, Vec<_>) =
            open.into_iter().partition(|open| transaction.partitions.contains(&open.tp));
        found.extend(of_transaction(&transaction, &own, commands));
        unknown.extend(other);
    }
    unknown.extend(by_producer.into_values().flatten());
    // Most of these have ended between our requests.
    let partitions = BTreeSet::from_iter(unknown.iter().map(|open| &open.tp));
    let still_open = open_in(admin, cluster, |tp| partitions.contains(tp)).await;
    let still_open = BTreeSet::from_iter(still_open.iter().map(|open| (&open.tp, open.first_offset)));
    unknown = unknown.iter().filter(|open| still_open.contains(&(&open.tp, open.first_offset))).cloned().collect();
    if !unknown.is_empty() {
        found.push(Finding::warning(
            ABOUT,
            format!("transactions that no coordinator has open block read_committed consumers of {}", places(&unknown)),
            format!("a Thalweg leader ends them itself; if they stay, run {}", commands.line("cluster health")),
        ));
    }
    Ok(found)
}

fn of_transaction(
    transaction: &TransactionDescription,
    blocked: &[OpenTransaction],
    commands: &Commands,
) -> Option<Finding> {
    let open_ms = open_ms(transaction, time::now()).filter(|ms| *ms > OPEN_MS_MAX && !blocked.is_empty())?;
    let what = format!(
        "the transaction of {} has been open for {} and blocks read_committed consumers of {}",
        shell_word(&transaction.transactional_id),
        time::span(open_ms),
        places(blocked)
    );
    let remedy = if transaction.is_ongoing() {
        format!(
            "it times out in {}; if its producer will not return, run {}",
            time::span((timeout_ms(transaction) - open_ms).max(0)),
            abort_command(&transaction.transactional_id, commands)
        )
    } else {
        format!("it is decided and ends when these partitions are writable; run {}", commands.line("cluster health"))
    };
    Some(Finding::warning(ABOUT, what, remedy))
}

fn places(open: &[OpenTransaction]) -> String {
    let shown = open.iter().take(PLACES_MAX).map(|open| format!("{} at offset {}", open.tp, open.first_offset));
    let more = (open.len() > PLACES_MAX).then(|| format!("and {} more", open.len() - PLACES_MAX));
    shown.chain(more).collect::<Vec<_>>().join(", ")
}

const ABOUT: &str = "transactions";
/// Half the default transaction timeout of Kafka Streams.
const OPEN_MS_MAX: i64 = 5_000;
const PLACES_MAX: usize = 3;
