//! Routes that combine the reports of all brokers. A broker that does not respond is named in the notes.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::http::StatusCode;
use futures_util::future::join_all;
use serde::Serialize;
use serde_json::{Value, json};
use thalweg_client::admin::placement::PlacedBroker;
use thalweg_client::{BrokerInfo, Metadata};
use thalweg_model::NodeId;
use thalweg_wire::history::{GroupLag, ThroughputSample};

use super::call::{Call, Reply};
use super::error::{ApiError, Result};
use crate::admin::group::problems;
use crate::admin::health::quorum::survey_quorum;
use crate::cli::broker::log_dir_value;

/// Unlike `broker list`, includes the brokers that are down.
pub async fn brokers(call: &mut Call) -> Result<Reply> {
    let (admin, cluster) = (call.link.client.admin(), cluster(call).await?);
    let placement = admin.placement().await?;
    let (dirs, notes) = from_each(&cluster, |node| admin.log_dirs(node)).await?;
    let partitions = || placement.topics.iter().flat_map(|topic| &topic.partitions);
    let broker = |broker: &PlacedBroker| {
        let (id, node) = (broker.id, NodeId(broker.id));
        let held = || partitions().filter(|partition| partition.replicas.contains(&id));
        json!({
            "broker": id,
            "address": cluster.brokers.get(&node).map(BrokerInfo::address),
            "rack": broker.rack,
            "up": !broker.is_fenced && dirs.contains_key(&node),
            "cordoned": broker.is_cordoned,
            "draining": broker.is_draining,
            "leaders": held().filter(|partition| partition.leader == Some(id)).count(),
            "replicas": held().count(),
            "out_of_sync": held().filter(|partition| !partition.isr.contains(&id)).count(),
            "log_dirs": dirs.get(&node).into_iter().flatten().map(log_dir_value).collect::<Value>(),
        })
    };
    let data = json!({
        "cluster_id": placement.cluster_id,
        "topics": placement.topics.len(),
        "partitions": partitions().count(),
        "brokers": placement.brokers.iter().map(broker).collect::<Value>(),
    });
    Ok(call.command("broker/list", None).reply(data, notes))
}

pub async fn coordinators(call: &mut Call) -> Result<Reply> {
    let (admin, cluster) = (call.link.client.admin(), cluster(call).await?);
    // The survey would report a denial as a lost quorum.
    admin.explain_any_broker().await?;
    Ok(call.command("coordinator/list", None).reply(json!(survey_quorum(&admin, &cluster).await), Vec::new()))
}

pub async fn throughput(call: &mut Call) -> Result<Reply> {
    let (admin, cluster) = (call.link.client.admin(), cluster(call).await?);
    let (histories, notes) = from_each(&cluster, |node| admin.throughput_history(node)).await?;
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
    Ok(Reply { data: sums.values().map(|sum| json!(sum)).collect(), command: None, notes })
}

#[derive(Default, Serialize)]
struct Usage {
    size_bytes: u64,
    bytes_in: u64,
    bytes_out: u64,
}

pub async fn topic_usage(call: &mut Call) -> Result<Reply> {
    let (admin, cluster) = (&call.link.client.admin(), cluster(call).await?);
    let request = |node| async move { Ok((admin.log_dirs(node).await?, admin.traffic(node).await?)) };
    let (reports, notes) = from_each(&cluster, request).await?;
    let mut topics: BTreeMap<&str, Usage> = BTreeMap::new();
    for (dirs, traffic) in reports.values() {
        for (tp, size_bytes) in dirs.iter().flat_map(|dir| &dir.partitions) {
            topics.entry(tp.topic.as_str()).or_default().size_bytes += size_bytes;
        }
        for partition in &traffic.partitions {
            let usage = topics.entry(&partition.topic).or_default();
            usage.bytes_in += partition.bytes_in;
            usage.bytes_out += partition.bytes_out;
        }
    }
    Ok(Reply { data: json!(topics), command: None, notes })
}

pub async fn group_lags(call: &mut Call) -> Result<Reply> {
    let (admin, cluster) = (call.link.client.admin(), cluster(call).await?);
    let (reports, mut notes) = from_each(&cluster, |node| admin.group_lags(node)).await?;
    if admin.topics().await?.values().flat_map(|topic| &topic.partitions).any(|partition| partition.leader.is_none()) {
        notes.push("some partitions have no leader and are not counted in the lag".to_owned());
    }
    let mut groups: BTreeMap<String, GroupLag> = BTreeMap::new();
    for (group, lag) in reports.into_values().flatten() {
        groups.entry(group).or_default().merge(lag);
    }
    Ok(Reply { data: json!(groups), command: None, notes })
}

pub async fn lag_history(call: &mut Call) -> Result<Reply> {
    let group = call.parameters.required("group")?;
    let (admin, cluster) = (call.link.client.admin(), cluster(call).await?);
    let (histories, notes) = from_each(&cluster, |node| admin.lag_history(node, &group)).await?;
    // A time that one broker lacks is left out: the sum would be too low.
    let sample = |time_ms: &i64| {
        let mut sum = GroupLag::default();
        for history in histories.values() {
            sum.merge(*history.get(time_ms)?);
        }
        Some(json!({ "time_ms": time_ms, "records": sum.records, "seconds": sum.seconds }))
    };
    let data = histories.values().take(1).flat_map(BTreeMap::keys).filter_map(sample).collect();
    Ok(Reply { data, command: None, notes })
}

pub async fn queue_problems(call: &mut Call) -> Result<Reply> {
    let only = call.parameters.text("group")?;
    call.parameters.finish()?;
    let problems = problems::queue_problems(&call.link.client.admin(), only.as_deref(), &call.commands()).await;
    Ok(Reply { data: json!(problems), ..Reply::default() })
}

async fn cluster(call: &Call) -> Result<Metadata> {
    call.parameters.finish()?;
    Ok(call.link.client.fetch_brokers().await?)
}

/// # Errors
/// A broker denies the request.
async fn from_each<T, F: Future<Output = thalweg_client::Result<T>>>(
    cluster: &Metadata,
    request: impl Fn(NodeId) -> F,
) -> Result<(BTreeMap<NodeId, T>, Vec<String>)> {
    let requests = cluster.brokers.keys().map(|node| tokio::time::timeout(BROKER_TIMEOUT, request(*node)));
    let (mut reports, mut notes) = (BTreeMap::new(), Vec::new());
    for (node, response) in cluster.brokers.keys().zip(join_all(requests).await) {
        match response.map(|response| response.map_err(ApiError::from)) {
            Ok(Ok(report)) => drop(reports.insert(*node, report)),
            Ok(Err(error)) if matches!(error.status, StatusCode::FORBIDDEN | StatusCode::UNAUTHORIZED) => {
                return Err(error);
            }
            Ok(Err(error)) => notes.push(format!("the figures of broker {node} are missing: {}", error.message)),
            Err(_) => notes.push(format!("the figures of broker {node} are missing: it does not respond")),
        }
    }
    Ok((reports, notes))
}

const BROKER_TIMEOUT: Duration = Duration::from_secs(5);
