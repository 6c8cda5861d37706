//! Combines the figures of all brokers. The notes name each broker that does not respond.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use serde::Serialize;
use thalweg_client::admin::Admin;
use thalweg_client::admin::placement::PlacedBroker;
use thalweg_client::{BrokerInfo, Metadata, Result};
use thalweg_inspect::history::{GroupLag, ThroughputSample, TopicUsage};
use thalweg_model::{ErrorCode, NodeId};

use crate::Notes;
use crate::broker::describe::LogDirView;
use crate::broker::state::state;
use crate::failure::{Failure, is_denial};

/// The brokers of the cluster, including those that are down.
pub async fn brokers(admin: &Admin, cluster: &Metadata, notes: &mut Notes) -> Result<ClusterView> {
    let placement = admin.placement().await?;
    let dirs = from_each(cluster, notes, |node| admin.log_dirs(node)).await?;
    let partitions = || placement.topics.iter().flat_map(|topic| &topic.partitions);
    let mut counts: BTreeMap<i32, ReplicaCounts> = BTreeMap::new();
    for partition in partitions() {
        for id in &partition.replicas {
            let count = counts.entry(*id).or_default();
            count.replicas += 1;
            count.leaders += usize::from(partition.leader == Some(*id));
            count.out_of_sync += usize::from(!partition.isr.contains(id));
        }
    }
    let broker = |broker: &PlacedBroker| {
        let (id, node) = (broker.id, NodeId(broker.id));
        PlacedBrokerView {
            broker: id,
            address: cluster.brokers.get(&node).map(BrokerInfo::address),
            rack: broker.rack.clone(),
            up: !broker.is_fenced && dirs.contains_key(&node),
            cordoned: broker.is_cordoned,
            draining: broker.is_draining,
            state: state(&placement, broker),
            counts: counts.get(&id).copied().unwrap_or_default(),
            log_dirs: dirs.get(&node).into_iter().flatten().map(LogDirView::of).collect(),
        }
    };
    Ok(ClusterView {
        cluster_id: placement.cluster_id.clone(),
        topics: placement.topics.len(),
        partitions: partitions().count(),
        brokers: placement.brokers.iter().map(broker).collect(),
    })
}

#[derive(Serialize)]
pub struct ClusterView {
    pub cluster_id: String,
    pub topics: usize,
    pub partitions: usize,
    pub brokers: Vec<PlacedBrokerView>,
}

#[derive(Serialize)]
pub struct PlacedBrokerView {
    pub broker: i32,
    pub address: Option<String>,
    pub rack: Option<String>,
    pub up: bool,
    pub cordoned: bool,
    pub draining: bool,
    pub state: &'static str,
    #[serde(flatten)]
    pub counts: ReplicaCounts,
    pub log_dirs: Vec<LogDirView>,
}

#[derive(Clone, Copy, Default, Serialize)]
pub struct ReplicaCounts {
    pub leaders: usize,
    pub replicas: usize,
    pub out_of_sync: usize,
}

/// The bytes and records per second of the whole cluster, oldest first.
pub async fn throughput(admin: &Admin, cluster: &Metadata, notes: &mut Notes) -> Result<Vec<ThroughputSample>> {
    let histories = from_each(cluster, notes, |node| admin.throughput_history(node)).await?;
    // A sample that only some brokers have taken yet would show as a drop.
    let newest_ms = histories.values().filter_map(|samples| Some(samples.last()?.time_ms)).min();
    let mut sums: BTreeMap<i64, ThroughputSample> = BTreeMap::new();
    for sample in histories.values().flatten().filter(|sample| Some(sample.time_ms) <= newest_ms) {
        let sum = sums.entry(sample.time_ms).or_default();
        sum.time_ms = sample.time_ms;
        sum.bytes_in += sample.bytes_in;
        sum.bytes_out += sample.bytes_out;
        sum.records_in += sample.records_in;
    }
    Ok(sums.into_values().collect())
}

/// Of the topics that the user may see.
pub async fn topic_usage(admin: &Admin, cluster: &Metadata, notes: &mut Notes) -> Result<BTreeMap<String, TopicUsage>> {
    let request = |node| async move {
        match thalweg_calls::topic_usage(admin, node).await {
            Err(error) if error.code() == Some(ErrorCode::InvalidRequest) => usage_of_older_broker(admin, node).await,
            usage => usage.map(Vec::from_iter),
        }
    };
    let mut topics: BTreeMap<String, TopicUsage> = BTreeMap::new();
    for (topic, part) in from_each(cluster, notes, request).await?.into_values().flatten() {
        let usage = topics.entry(topic).or_default();
        usage.size_bytes += part.size_bytes;
        usage.bytes_in += part.bytes_in;
        usage.bytes_out += part.bytes_out;
    }
    Ok(topics)
}

/// Needs Describe on the cluster.
async fn usage_of_older_broker(admin: &Admin, node: NodeId) -> Result<Vec<(String, TopicUsage)>> {
    let (dirs, traffic) = (admin.log_dirs(node).await?, admin.traffic(node).await?);
    let sizes = dirs.iter().flat_map(|dir| &dir.partitions);
    let sizes = sizes.map(|(tp, &size_bytes)| (tp.topic.to_string(), TopicUsage { size_bytes, ..Default::default() }));
    let rates = traffic.partitions.into_iter();
    let rates =
        rates.map(|one| (one.topic, TopicUsage { size_bytes: 0, bytes_in: one.bytes_in, bytes_out: one.bytes_out }));
    Ok(sizes.chain(rates).collect())
}

pub async fn group_lags(admin: &Admin, cluster: &Metadata, notes: &mut Notes) -> Result<BTreeMap<String, GroupLag>> {
    let reports = from_each(cluster, notes, |node| admin.group_lags(node)).await?;
    if admin.topics().await?.values().flat_map(|topic| &topic.partitions).any(|partition| partition.leader.is_none()) {
        notes.push("some partitions have no leader and are not counted in the lag".to_owned());
    }
    let mut groups: BTreeMap<String, GroupLag> = BTreeMap::new();
    for (group, lag) in reports.into_values().flatten() {
        groups.entry(group).or_default().merge(lag);
    }
    Ok(groups)
}

#[derive(Serialize)]
pub struct LagSample {
    time_ms: i64,
    #[serde(flatten)]
    lag: GroupLag,
}

pub async fn lag_history(admin: &Admin, cluster: &Metadata, group: &str, notes: &mut Notes) -> Result<Vec<LagSample>> {
    let histories = from_each(cluster, notes, |node| admin.lag_history(node, group)).await?;
    // A time that one broker lacks is left out: the sum would be too low.
    let sample = |time_ms: &i64| {
        let mut lag = GroupLag::default();
        for history in histories.values() {
            lag.merge(*history.get(time_ms)?);
        }
        Some(LagSample { time_ms: *time_ms, lag })
    };
    Ok(histories.values().take(1).flat_map(BTreeMap::keys).filter_map(sample).collect())
}

/// Asks all brokers at once, and returns the answers of those that respond.
///
/// # Errors
/// A broker denies the request.
pub async fn from_each<T, F: Future<Output = Result<T>>>(
    cluster: &Metadata,
    notes: &mut Notes,
    request: impl Fn(NodeId) -> F,
) -> Result<BTreeMap<NodeId, T>> {
    from_each_within(BROKER_TIMEOUT, cluster, notes, request).await
}

/// As [`from_each`], for answers that may take long.
pub(crate) async fn from_each_within<T, F: Future<Output = Result<T>>>(
    wait: Duration,
    cluster: &Metadata,
    notes: &mut Notes,
    request: impl Fn(NodeId) -> F,
) -> Result<BTreeMap<NodeId, T>> {
    let requests = cluster.brokers.keys().map(|node| tokio::time::timeout(wait, request(*node)));
    let mut reports = BTreeMap::new();
    for (node, response) in cluster.brokers.keys().zip(join_all(requests).await) {
        let cause = match response {
            Ok(Ok(report)) => {
                reports.insert(*node, report);
                continue;
            }
            Ok(Err(error)) if error.is_retriable() => error.to_string(),
            Ok(Err(error)) if error.code().is_some_and(is_denial) => return Err(error),
            Ok(Err(error)) => Failure::from(error).message().to_owned(),
            Err(_) => "it does not respond".to_owned(),
        };
        notes.push(format!("the figures of broker {node} are missing: {cause}"));
    }
    Ok(reports)
}

pub(crate) const BROKER_TIMEOUT: Duration = Duration::from_secs(5);
