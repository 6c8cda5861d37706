//! The routes `cluster/*`.

use std::net::IpAddr;

use serde_json::{Value, json};
use thalweg_admin::broker::config;
use thalweg_admin::configs::ConfigView;
use thalweg_admin::health::examine;
use thalweg_admin::health::quorum::survey_quorum;
use thalweg_admin::topic::losses;
use thalweg_admin::{Notes, figures};
use thalweg_broker::Advertised;
use thalweg_client::admin::ConfigChange;
use thalweg_client::admin::report::NodeReport;
use thalweg_client::{BrokerInfo, ErrorCode};
use thalweg_common::text::may_hold_secret;
use thalweg_model::acl::{CLUSTER_NAME, ResourceType};

use super::{flags, live_brokers};
use crate::call::{Call, Reply};
use crate::error::{ApiError, Result};

pub(super) async fn health(call: &mut Call) -> Result<Reply> {
    call.parameters.finish()?;
    let found = examine(&call.admin(), &call.commands()).await?;
    Ok(call.command("cluster/health", None).reply(json!(found.view()), Notes::new()))
}

pub(super) async fn brokers(call: &mut Call) -> Result<Reply> {
    let (mut cluster, mut notes) = (live_brokers(call).await?, Notes::new());
    if cluster.brokers.values().any(is_loopback) {
        let report = call.admin().explain_any_broker().await?;
        cluster.brokers.values_mut().filter(|broker| is_loopback(broker)).for_each(|one| use_registered(one, &report));
    }
    let data = json!(figures::brokers(&call.admin(), &cluster, &mut notes).await?);
    Ok(call.command("broker/list", None).reply(data, notes))
}

fn is_loopback(broker: &BrokerInfo) -> bool {
    broker.host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

/// A broker that listens on every address gives each client the one that the client used, and the console uses loopback.
fn use_registered(broker: &mut BrokerInfo, report: &NodeReport) {
    let registered = report.brokers.iter().filter(|one| one.node_id == broker.node.0);
    let mut endpoints = registered.flat_map(|one| &one.endpoints);
    let found =
        endpoints.find(|one| one.listener.eq_ignore_ascii_case(&report.asker.listener) && one.clients.is_none());
    if let Some(Advertised { host, port }) = found.and_then(|one| one.address.parse().ok()) {
        (broker.host, broker.port) = (host, port);
    }
}

pub(super) async fn coordinators(call: &mut Call) -> Result<Reply> {
    let (admin, cluster) = (call.admin(), live_brokers(call).await?);
    // The survey would report a denial as a lost quorum.
    admin.explain_any_broker().await?;
    Ok(call.command("coordinator/list", None).reply(json!(survey_quorum(&admin, &cluster).await), Notes::new()))
}

pub(super) async fn throughput(call: &mut Call) -> Result<Reply> {
    let (cluster, mut notes) = (live_brokers(call).await?, Notes::new());
    let data = json!(figures::throughput(&call.admin(), &cluster, &mut notes).await?);
    Ok(Reply { data, command: None, notes })
}

pub(super) async fn rights(call: &mut Call) -> Result<Reply> {
    let (topic, group) = (call.parameters.text("topic")?, call.parameters.text("group")?);
    call.parameters.finish()?;
    let (resource_type, name) = match (topic, group) {
        (None, None) => (ResourceType::Cluster, CLUSTER_NAME.to_owned()),
        (Some(topic), None) => (ResourceType::Topic, topic),
        (None, Some(group)) => (ResourceType::Group, group),
        (Some(_), Some(_)) => return Err(ApiError::invalid("give either topic or group")),
    };
    let rights = thalweg_calls::rights(&call.admin(), resource_type, &[name]).await?.pop().unwrap_or_default();
    if !rights.is_empty() || resource_type != ResourceType::Cluster {
        return Ok(Reply { data: json!(rights), ..Reply::default() });
    }

    // An older broker does not tell, so this tries a request that needs each right.
    let is_allowed = |result: thalweg_client::Result<()>| match result {
        Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => Ok(false),
        result => result.map(|()| true),
    };
    let describe = is_allowed(call.admin().explain_any_broker().await.map(drop))?;
    let describe_configs = is_allowed(call.admin().quotas().await.map(drop))?;
    Ok(Reply { data: json!({ "describe": describe, "describe_configs": describe_configs }), ..Reply::default() })
}

pub(super) async fn list_config(call: &mut Call) -> Result<Reply> {
    let broker = call.parameters.parsed::<i32>("broker")?;
    live_brokers(call).await?;
    let mut line = call.command("cluster/config/list", None);
    line.option("--broker", broker);
    line.switch("--all", true);
    let entries = config::list(&call.link.client, broker).await?;
    Ok(line.reply_list(entries.iter().map(ConfigView::of), Notes::new()))
}

pub(super) async fn set_config(call: &mut Call) -> Result<Reply> {
    let parameters = &mut call.parameters;
    let (broker, set, unset) =
        (parameters.parsed::<i32>("broker")?, parameters.list("set")?, parameters.list("unset")?);
    let is_dry_run = parameters.finish_with_dry_run()?;
    let changes = flags::changes(&set, &unset)?;
    live_brokers(call).await?;
    let entries = config::list(&call.link.client, broker).await?;
    let is_secret = |key: &str| {
        entries.iter().find(|entry| entry.name == key).map_or(may_hold_secret(key), |entry| entry.is_sensitive)
    };
    let has_password = |value: &str| url::Url::parse(value).is_ok_and(|url| url.password().is_some());
    if changes
        .iter()
        .any(|change| matches!(change, ConfigChange::Set(key, value) if is_secret(key) || has_password(value)))
    {
        return Err(ApiError::invalid("the console does not set secrets; put them into the node's configuration file"));
    }
    let mut line = call.command("cluster/config/set", None);
    line.option("--set", set);
    line.option("--unset", unset);
    line.option("--broker", broker);
    // A dialog sends a dry run for each unfinished value, and validating a bucket's URL would contact it.
    let sets_bucket = changes.iter().any(|change| matches!(change, ConfigChange::Set(key, _) if key == BUCKET_KEY));
    if is_dry_run && sets_bucket && !losses::concerns_defaults(&changes) {
        return Ok(line.reply_losses(&[], Notes::new()));
    }
    let notes = config::change(&call.link.client, broker, &changes, is_dry_run).await?;
    if !is_dry_run {
        return Ok(line.reply(Value::Null, notes));
    }
    Ok(line.reply_losses(&losses::of_defaults(&call.link.client, broker, &changes).await?, notes))
}

const BUCKET_KEY: &str = "remote.storage.url";
