//! What brokers report on themselves and on their partitions. An `Option` is `None` from Apache Kafka, and from a release without that report.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_client::raw::{Connection, document};
use thalweg_client::{Admin, ClientError, Result};
use thalweg_inspect::clients::{ClientQuery, ClientsReport};
use thalweg_inspect::compression::DirSample;
use thalweg_inspect::health::VoterRack;
use thalweg_inspect::history::{FirstRecord, Position, TopicUsage};
use thalweg_inspect::holds::GroupHold;
use thalweg_inspect::obstacles::Obstacles;
use thalweg_inspect::paths::TriedPath;
use thalweg_inspect::placement::PlacementReport;
use thalweg_inspect::tiering::TieredSpace;
use thalweg_inspect::{TypedQuestion, typed};
use thalweg_model::NodeId;
use thalweg_wire::messages::ApiVersionsRequest;
use thalweg_wire::messages::api_versions::ApiVersion;

/// The racks of the voting coordinators, which a broker asks them for.
///
/// # Errors
/// The broker does not respond, or reaches no coordinator.
pub async fn voter_racks(admin: &Admin, node: NodeId) -> Result<Option<Vec<VoterRack>>> {
    admin.optional_report::<typed::VoterRacks>(node, "", SURVEY_TIME_MAX).await
}

/// # Errors
/// The broker does not respond.
pub async fn obstacles(admin: &Admin, node: NodeId) -> Result<Option<Obstacles>> {
    admin.optional_report::<typed::Obstacles>(node, "", Duration::ZERO).await
}

/// # Errors
/// The broker does not respond, or the user may not see the clients of the topic.
pub async fn seen_clients(admin: &Admin, node: NodeId, query: &ClientQuery) -> Result<Option<ClientsReport>> {
    admin.optional_report::<typed::Clients>(node, &serde_json::json!(query).to_string(), Duration::ZERO).await
}

/// What compression would save of the batches that a log directory is storing. Takes a few seconds.
///
/// # Errors
/// The broker does not respond.
pub async fn compression_sample(admin: &Admin, node: NodeId, dir: &str) -> Result<Option<DirSample>> {
    admin.optional_report::<typed::Compression>(node, dir, SURVEY_TIME_MAX).await
}

/// Has a broker try to reach every other. Takes a few seconds if a path is cut.
///
/// # Errors
/// The broker does not respond.
pub async fn try_paths(admin: &Admin, node: NodeId) -> Result<Option<Vec<TriedPath>>> {
    admin.optional_report::<typed::Paths>(node, "", SURVEY_TIME_MAX).await
}

/// Asks one of [`Obstacles::fenced_addresses`].
///
/// # Errors
/// No broker responds there, or it has no such report.
pub async fn obstacles_at(admin: &Admin, address: &str) -> Result<Obstacles> {
    let request = typed::Obstacles::about("");
    let connection = Connection::open(address, admin.client().connection_config()).await?;
    let response = connection.call(&request, Duration::ZERO).await?;
    document(NodeId::NONE, response, &format!("the broker at {address}"))
}

/// What the bucket saves on the broker's disks. Empty for a broker of an earlier version.
///
/// # Errors
/// The broker does not respond.
pub async fn tiered_space(admin: &Admin, node: NodeId) -> Result<TieredSpace> {
    Ok(admin.optional_report::<typed::TieredSpace>(node, "", Duration::ZERO).await?.unwrap_or_default())
}

/// See [`thalweg_inspect::Question::Holds`].
///
/// # Errors
/// The broker does not answer, or denies access.
pub async fn group_holds(admin: &Admin, node: NodeId, topic: &str) -> Result<Vec<GroupHold>> {
    Ok(admin.optional_report::<typed::Holds>(node, topic, Duration::ZERO).await?.unwrap_or_default())
}

/// The broker's share of each topic that the caller may see.
///
/// # Errors
/// A broker before 0.7.0 does not know the request (42).
pub async fn topic_usage(admin: &Admin, node: NodeId) -> Result<BTreeMap<String, TopicUsage>> {
    admin.inspect::<typed::Usage>(node, "", format!("broker {node}")).await
}

/// The tiers and the link of each topic that has either. `None` from a broker before 0.8.0.
///
/// # Errors
/// The broker does not respond.
pub async fn topic_copies(admin: &Admin, node: NodeId) -> Result<Option<<typed::Copies as TypedQuestion>::Answer>> {
    admin.optional_report::<typed::Copies>(node, "", Duration::ZERO).await
}

/// By topic and led partition, where the records begin that arrived late within the last `age_ms`.
///
/// # Errors
/// A broker before 0.8.0 does not know the request (42).
pub async fn recent_arrivals(admin: &Admin, node: NodeId, age_ms: i64) -> Result<BTreeMap<String, BTreeMap<i32, i64>>> {
    admin.inspect::<typed::RecentArrivals>(node, &age_ms.to_string(), format!("broker {node}")).await
}

/// The first record from each position on, of at most [`thalweg_inspect::history::POSITION_COUNT_MAX`].
///
/// # Errors
/// The broker does not answer.
pub async fn first_records(admin: &Admin, node: NodeId, positions: &[Position]) -> Result<Option<Vec<FirstRecord>>> {
    admin.optional_report::<typed::FirstRecords>(node, &serde_json::json!(positions).to_string(), Duration::ZERO).await
}

/// The APIs that a broker offers to Kafka's clients. It offers others to the software name `thalweg`.
///
/// # Errors
/// The broker does not answer.
pub async fn api_versions(admin: &Admin, node: NodeId) -> Result<Vec<ApiVersion>> {
    let request = ApiVersionsRequest {
        client_software_name: "kafka-broker-api-versions".to_owned(),
        client_software_version: env!("CARGO_PKG_VERSION").to_owned(),
        ..ApiVersionsRequest::default()
    };
    let answer = admin.client().call_broker(node, &request).await?;
    ClientError::check(answer.error_code, || format!("API versions of broker {node}"), None)?;
    Ok(answer.api_keys)
}

/// As [`Admin::placement`], for a caller that waits for a state. A report that `is_final` is read again, with all changes that
/// were committed before this call. Brokers before 0.5.0 do not confirm that.
pub async fn confirmed_placement(
    admin: &Admin,
    is_final: impl Fn(&PlacementReport) -> bool,
) -> Result<PlacementReport> {
    let report = admin.placement().await?;
    if !is_final(&report) {
        return Ok(report);
    }
    admin.retrying(|| admin.inspect_any::<typed::Placement>("current", "a broker")).await
}

/// How long a broker may wait for the other nodes, or watch a disk.
const SURVEY_TIME_MAX: Duration = Duration::from_secs(8);
