//! Reads a source's topic configurations, offsets, ACLs and quotas. Each call makes one attempt.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_client::{Client, ClientError, Result, TopicInfo};
use thalweg_model::acl::{ANY, Operation};
use thalweg_model::{ErrorCode, NodeId};
use thalweg_wire::messages::describe_acls::DescribeAclsResource;
use thalweg_wire::messages::describe_client_quotas::EntryData;
use thalweg_wire::messages::describe_configs::{DescribeConfigsResource, DescribeConfigsResourceResult};
use thalweg_wire::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use thalweg_wire::messages::metadata::MetadataRequestTopic;
use thalweg_wire::messages::{
    ConsumerGroupDescribeRequest, DescribeAclsRequest, DescribeClientQuotasRequest, DescribeConfigsRequest,
    ListConfigResourcesRequest, ListOffsetsRequest, MetadataRequest,
};

type Configs = BTreeMap<String, Result<Vec<DescribeConfigsResourceResult>>>;

/// The effective configuration of each topic, or the reason why the source does not give it.
///
/// # Errors
/// No broker responds.
pub async fn topic_configs(client: &Client, names: &[&str]) -> Result<Configs> {
    configs(client, TOPIC_RESOURCE, names, None).await
}

/// As [`topic_configs`], with only the keys that decide which records are deleted.
///
/// # Errors
/// No broker responds.
pub async fn retention_configs(client: &Client, names: &[&str]) -> Result<Configs> {
    let keys = ["cleanup.policy", "retention.bytes", "retention.ms"].map(str::to_owned);
    configs(client, TOPIC_RESOURCE, names, Some(&keys[..])).await
}

/// As [`topic_configs`]. Before Kafka 4.0, groups have no settings.
///
/// # Errors
/// No broker responds.
pub async fn group_configs(client: &Client, ids: &[&str]) -> Result<Configs> {
    // An older source would log an error for each request.
    match client.call_any(&ConsumerGroupDescribeRequest::default()).await {
        Err(ClientError::UnsupportedApi { .. }) => {
            return Ok(ids.iter().map(|id| ((*id).to_owned(), Ok(Vec::new()))).collect());
        }
        other => drop(other?),
    }
    let mut found = configs(client, GROUP_RESOURCE, ids, None).await?;
    for entries in found.values_mut() {
        if entries.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::InvalidRequest)) {
            *entries = Ok(Vec::new());
        }
    }
    Ok(found)
}

/// The groups that have settings. They need not exist.
///
/// # Errors
/// The source is older than Kafka 4.1, or denies DescribeConfigs on the cluster (31).
pub async fn configured_groups(client: &Client, broker: NodeId) -> Result<Vec<String>> {
    let connection = client.shared_connection(broker).await?;
    // Version 0 lists only subscriptions to client metrics.
    if connection.version_of::<ListConfigResourcesRequest>(1)? == 0 {
        return Ok(Vec::new());
    }
    let request = ListConfigResourcesRequest { resource_types: vec![GROUP_RESOURCE] };
    let response = connection.call(&request, Duration::ZERO).await?;
    ClientError::check(response.error_code, || "ListConfigResources".to_owned(), None)?;
    Ok(response.config_resources.into_iter().map(|resource| resource.resource_name).collect())
}

async fn configs(client: &Client, resource_type: i8, names: &[&str], keys: Option<&[String]>) -> Result<Configs> {
    let mut configs = BTreeMap::new();
    for names in names.chunks(TOPICS_PER_REQUEST) {
        let resource = |name: &&str| DescribeConfigsResource {
            resource_type,
            resource_name: (*name).to_owned(),
            configuration_keys: keys.map(<[String]>::to_vec),
        };
        let request = DescribeConfigsRequest { resources: names.iter().map(resource).collect(), ..Default::default() };
        for result in client.call_any(&request).await?.results {
            let checked = ClientError::check(result.error_code, || "DescribeConfigs".to_owned(), None);
            configs.insert(result.resource_name, checked.map(|()| result.configs));
        }
    }
    Ok(configs)
}

/// Those of the topics on which the source denies Read. A source before Kafka 2.3 names none (KIP-430).
///
/// # Errors
/// No broker responds.
pub async fn unreadable_topics(client: &Client, names: &[&str]) -> Result<Vec<String>> {
    denied_topics(client, names, Operation::Read).await
}

/// Those of the topics that the user may describe, but on which it is denied `operation`.
///
/// # Errors
/// No broker responds.
pub async fn denied_topics(client: &Client, names: &[&str], operation: Operation) -> Result<Vec<String>> {
    let topic = |name: &&str| MetadataRequestTopic { name: Some((*name).to_owned()), ..Default::default() };
    let request = MetadataRequest {
        topics: Some(names.iter().map(topic).collect()),
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: true,
        ..Default::default()
    };
    let bit = 1_i32 << operation.code();
    let topics = client.call_any(&request).await?.topics.into_iter();
    let denied = topics.filter(|topic| {
        topic.error_code == 0 && topic.topic_authorized_operations > 0 && topic.topic_authorized_operations & bit == 0
    });
    Ok(denied.filter_map(|topic| topic.name).collect())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogBound {
    Start,
    LastStable,
    HighWatermark,
}

/// By topic and partition. Partitions whose leader gives no offset are left out.
pub async fn log_offsets(
    client: &Client,
    topics: &[&TopicInfo],
    bound: LogBound,
) -> BTreeMap<String, BTreeMap<i32, i64>> {
    let mut by_leader: BTreeMap<NodeId, BTreeMap<&str, Vec<ListOffsetsPartition>>> = BTreeMap::new();
    for topic in topics {
        for partition in &topic.partitions {
            let Some(leader) = partition.leader else { continue };
            by_leader.entry(leader).or_default().entry(&topic.name).or_default().push(ListOffsetsPartition {
                partition_index: partition.index,
                current_leader_epoch: partition.leader_epoch.0,
                timestamp: if bound == LogBound::Start { EARLIEST } else { LATEST },
            });
        }
    }
    let calls = by_leader.into_iter().map(|(leader, topics)| {
        let topic = |(name, partitions): (&str, _)| ListOffsetsTopic { name: name.to_owned(), partitions };
        let request = ListOffsetsRequest {
            replica_id: -1,
            isolation_level: i8::from(bound == LogBound::LastStable),
            topics: topics.into_iter().map(topic).collect(),
            timeout_ms: i32::try_from(client.config().request_timeout.as_millis()).unwrap_or(i32::MAX),
        };
        async move { client.call_broker(leader, &request).await }
    });
    let calls: Vec<_> = calls.collect();
    let mut offsets: BTreeMap<String, BTreeMap<i32, i64>> = BTreeMap::new();
    for topic in join_all(calls).await.into_iter().flatten().flat_map(|response| response.topics) {
        let found = topic.partitions.iter().filter(|partition| partition.error_code == 0 && partition.offset >= 0);
        offsets.entry(topic.name).or_default().extend(found.map(|found| (found.partition_index, found.offset)));
    }
    offsets
}

/// All ACLs, including those of kinds that Thalweg does not know.
///
/// # Errors
/// The source has no authorizer (54), or denies Describe on the cluster (31).
pub async fn acls(client: &Client) -> Result<Vec<DescribeAclsResource>> {
    let request = DescribeAclsRequest {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    };
    let response = client.call_any(&request).await?;
    ClientError::check(response.error_code, || "DescribeAcls".to_owned(), None)?;
    Ok(response.resources)
}

/// All quotas, including those of kinds that Thalweg does not know.
///
/// # Errors
/// The source is older than Kafka 2.6, or denies DescribeConfigs on the cluster (31).
pub async fn quotas(client: &Client) -> Result<Vec<EntryData>> {
    let response = client.call_any(&DescribeClientQuotasRequest::default()).await?;
    ClientError::check(response.error_code, || "DescribeClientQuotas".to_owned(), None)?;
    Ok(response.entries.unwrap_or_default())
}

const TOPIC_RESOURCE: i8 = 2;
const GROUP_RESOURCE: i8 = 32;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
/// A response then has about half a megabyte.
const TOPICS_PER_REQUEST: usize = 250;
