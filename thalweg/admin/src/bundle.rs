//! Collects a debug bundle. A part that cannot be read is listed as missing, and the others are still collected.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use serde_json::{Value, json};
use thalweg_broker::quorum_probe;
use thalweg_client::admin::placement::{PlacedPartition, PlacedTopic, PlacementReport};
use thalweg_client::admin::{Admin, ConfigEntry, ConfigResource, ConfigSource};
use thalweg_common::redact::{HIDDEN, is_secret_name, redact_all};
use thalweg_common::time;
use thalweg_model::NodeId;
use thalweg_node_tls::NodeTls;
use thalweg_proto::v1::DiagnoseRequest;
use thalweg_proto::v1::node_operations_client::NodeOperationsClient;
use thalweg_wire::health::QuorumReport;
use tokio::time::timeout;
use tonic::Code;
use tonic::transport::Endpoint;

use crate::broker::describe::log_dir_value;
use crate::broker::state::state;
use crate::commands::Commands;
use crate::doctor::diagnose_after;
use crate::doctor::findings::Finding;
use crate::failure::Failure;
use crate::health::examine;
use crate::health::quorum::survey_quorum;

#[derive(Debug, Default)]
pub struct Bundle {
    parts: serde_json::Map<String, Value>,
    /// Each part that is missing, with the cause.
    pub missing: Vec<String>,
    quorum: Option<QuorumReport>,
    /// Those whose process has been read through its broker.
    covered_coordinators: BTreeSet<u64>,
}

impl Bundle {
    pub fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Everything that the brokers' Kafka port offers.
    pub async fn add_brokers(&mut self, admin: &Admin) {
        let Some(cluster) = self.read("metadata", admin.cluster()).await else { return };
        let placement = self.read("placement", admin.placement()).await.unwrap_or_default();
        let ids: BTreeSet<i32> =
            cluster.brokers.keys().map(|id| id.0).chain(placement.brokers.iter().map(|broker| broker.id)).collect();
        let mut brokers = Vec::new();
        for one in join_all(ids.into_iter().map(|id| of_broker(admin, &placement, id))).await {
            self.missing.extend(one.missing);
            self.covered_coordinators.extend(one.covered_coordinators);
            brokers.push(one.parts);
        }
        self.put("cluster_id", json!(cluster.cluster_id));
        self.put("brokers", json!(brokers));
        self.put("plan", json!(placement.plan));
        self.add_topics(admin, &placement.topics).await;
        if let Some(groups) = self.read("groups", admin.groups()).await {
            let groups = groups.iter().map(|one| json!({"group": one.group_id, "type": one.kind, "state": one.state}));
            self.put("groups", groups.collect());
        }
        // Without the caller's flags, which name its user and files.
        let commands = Commands::default();
        if let Some(health) = self.read_within("health", CHECKS_TIMEOUT, examine(admin, &commands)).await {
            self.put("health", health.to_json());
            let findings = diagnose_after(&health, admin, &cluster, &commands);
            if let Some(findings) = self.read_within("doctor", CHECKS_TIMEOUT, findings).await {
                self.put("doctor", findings.iter().map(Finding::to_json).collect());
            }
        }
        let survey = async { Ok::<_, Failure>(survey_quorum(admin, &cluster).await) };
        self.quorum = self.read_within("quorum", CHECKS_TIMEOUT, survey).await.flatten();
    }

    async fn add_topics(&mut self, admin: &Admin, topics: &[PlacedTopic]) {
        let mut values: Vec<Value> = topics.iter().map(topic_value).collect();
        let describe =
            async |topic: &PlacedTopic| admin.describe_configs(&ConfigResource::Topic(topic.name.clone())).await;
        let mut responses = stream::iter(topics)
            .map(describe)
            .buffered(CALLS_MAX)
            .take_until(Box::pin(tokio::time::sleep(CHECKS_TIMEOUT)));
        let (mut read_count, mut cause) = (0, "timed out".to_owned());
        for value in &mut values {
            match responses.next().await {
                Some(Ok(entries)) => {
                    value["configs"] = configs(entries.iter().filter(|entry| entry.source == ConfigSource::Topic));
                    read_count += 1;
                }
                Some(Err(error)) => cause = error.to_string(),
                None => break,
            }
        }
        if read_count < topics.len() {
            self.missing.push(format!("the configuration of {} topic(s): {cause}", topics.len() - read_count));
        }
        self.put("topics", values.into());
    }

    /// The quorum, and the coordinators whose process no broker has described. `seeds` may be empty if a broker has named some.
    pub async fn add_coordinators(&mut self, seeds: &[String], tls: Option<&Arc<NodeTls>>) {
        let mut quorum = self.quorum.take().filter(|report| !report.members.is_empty());
        if quorum.is_none() && !seeds.is_empty() {
            quorum = Some(quorum_probe::survey_with_tls(seeds.to_vec(), "", tls).await);
        }
        let Some(quorum) = quorum.filter(|report| !report.members.is_empty()) else {
            let remedy = "name them with --coordinators, and on a secured cluster add --identity-dir";
            return self.missing.push(format!("coordinators: none responds; {remedy}"));
        };
        let uncovered = quorum.members.iter().filter(|member| !self.covered_coordinators.contains(&member.id));
        let asked =
            join_all(uncovered.map(async |member| (member.id, of_coordinator(&member.address, tls).await))).await;
        let mut nodes = Vec::new();
        for (id, result) in asked {
            match result {
                Ok(node) => nodes.push(json!({"coordinator": id, "node": node})),
                Err(cause) => self.missing.push(format!("coordinator {id}: {cause}")),
            }
        }
        self.put("quorum", json!(quorum));
        self.put("coordinators", nodes.into());
    }

    pub fn to_json(&self) -> Value {
        let mut value = Value::Object(self.parts.clone());
        value["collected_at"] = time::format(time::now()).into();
        value["version"] = env!("CARGO_PKG_VERSION").into();
        value["missing"] = json!(self.missing);
        redact_all(&mut value, &[]);
        value
    }

    fn put(&mut self, name: &str, value: Value) {
        self.parts.insert(name.to_owned(), value);
    }

    async fn read<T>(&mut self, part: &str, request: impl Future<Output = Result<T, impl Into<Failure>>>) -> Option<T> {
        self.read_within(part, REQUEST_TIMEOUT, request).await
    }

    async fn read_within<T>(
        &mut self,
        part: &str,
        limit: Duration,
        request: impl Future<Output = Result<T, impl Into<Failure>>>,
    ) -> Option<T> {
        let failure = match timeout(limit, request).await {
            Ok(Ok(value)) => return Some(value),
            Ok(Err(error)) => error.into(),
            Err(_) => Failure::failed(format!("no answer within {} s", limit.as_secs())),
        };
        self.missing.push(format!("{part}: {}", failure.message()));
        None
    }
}

async fn of_broker(admin: &Admin, placement: &PlacementReport, id: i32) -> Bundle {
    let (mut found, node) = (Bundle::default(), NodeId(id));
    let placed = placement.brokers.iter().find(|broker| broker.id == id);
    found.put("broker", id.into());
    found.put("state", placed.map(|broker| state(placement, broker)).into());
    if placed.is_some_and(|broker| broker.is_fenced) {
        found.missing.push(format!("broker {id}: it is down or fenced; attach its log"));
        return found;
    }
    // One request first, so that a broker that hangs costs one timeout.
    let Some(report) = found.read(&format!("broker {id}"), admin.explain_broker(node)).await else { return found };
    found.put("report", json!(report));
    let part = |name: &str| format!("{name} of broker {id}");
    let health = found.read(&part("health"), admin.broker_health(node)).await.flatten();
    if let Some(dirs) = found.read(&part("log directories"), admin.log_dirs(node)).await {
        found.put("log_dirs", dirs.iter().map(log_dir_value).collect());
    }
    if let Some(entries) =
        found.read(&part("configuration"), admin.describe_configs(&ConfigResource::Broker(node))).await
    {
        found.put("configs", configs(entries.iter().filter(|entry| entry.source != ConfigSource::Default)));
    }
    let document = async { parse(admin.diagnostics(node).await?.ok_or_else(|| Failure::failed(TOO_OLD))?) };
    if let Some(document) = found.read(&part("metrics and log"), document).await {
        found.put("node", document);
        found.covered_coordinators.extend(health.as_ref().and_then(|health| health.coordinator_id));
    }
    found.put("health", json!(health));
    found
}

async fn of_coordinator(address: &str, tls: Option<&Arc<NodeTls>>) -> Result<Value, String> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|cause| cause.to_string())?;
    let mut client = NodeOperationsClient::new(thalweg_node_tls::channel(endpoint, tls));
    let response = timeout(REQUEST_TIMEOUT, client.diagnose(DiagnoseRequest {})).await;
    match response.map_err(|_| format!("no answer at {address}"))? {
        Ok(response) => parse(response.into_inner().document).map_err(|failure| failure.message().to_owned()),
        Err(status) if status.code() == Code::Unimplemented => Err(TOO_OLD.to_owned()),
        Err(status) => Err(format!("{address}: {}; attach its log", status.message())),
    }
}

fn parse(document: String) -> Result<Value, Failure> {
    Ok(serde_json::from_str(&document)?)
}

fn configs<'a>(entries: impl Iterator<Item = &'a ConfigEntry>) -> Value {
    let value = |entry: &ConfigEntry| {
        let is_secret = entry.is_sensitive || is_secret_name(&entry.name);
        let value = if is_secret { Some(HIDDEN) } else { entry.value.as_deref() };
        json!({"name": entry.name, "value": value, "source": entry.source.name()})
    };
    entries.map(value).collect()
}

/// One line for each partition keeps the file small.
fn topic_value(topic: &PlacedTopic) -> Value {
    let line =
        |(index, one): (usize, &PlacedPartition)| format!("{index}: {}", json!(one).to_string().replace('"', ""));
    let partitions: Vec<String> = topic.partitions.iter().enumerate().map(line).collect();
    json!({"topic": topic.name, "id": topic.id, "min_isr": topic.min_isr, "partitions": partitions})
}

const TOO_OLD: &str = "the node runs an earlier version, or is still starting; attach its log";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
const CHECKS_TIMEOUT: Duration = Duration::from_secs(60);
const CALLS_MAX: usize = 16;
