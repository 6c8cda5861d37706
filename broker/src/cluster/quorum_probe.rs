//! Queries every coordinator for a health report. Needs no leader, so it works while the quorum is lost.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_inspect::health::{QuorumReport, VoterRack};
use thalweg_model::Backoff;
use thalweg_model::collect::CollectTree;
use thalweg_node_tls::NodeTls;
use thalweg_proto::v1::admin_client::AdminClient;
use thalweg_proto::v1::{DescribeCoordinatorsRequest, DescribeCoordinatorsResponse};
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::{Channel, Endpoint};

use crate::machine::cluster::quorum_survey::{Responses, Survey, members, response_of};

/// Queries `seeds` (`host:port`) and the members that they name, until all are healthy or three seconds have passed.
/// Takes at most about seven seconds. Responses of a cluster other than `cluster_id` are ignored, unless that is empty.
/// `tls` is the identity of a node or an admin.
pub async fn survey(seeds: Vec<String>, cluster_id: &str, tls: Option<&Arc<NodeTls>>) -> QuorumReport {
    let started = Instant::now();
    let mut channels = connect(seeds, tls);
    let mut survey = Survey::default();
    let mut backoff = Backoff::around(PAUSE_MIN, PAUSE_MAX);
    loop {
        let elapsed_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
        let mut responses = query(&channels, cluster_id).await;
        let named = responses.values().flat_map(members);
        let unknown =
            named.filter(|node| !channels.contains_key(&node.address) && response_of(&responses, node).is_none());
        let added = connect(unknown.map(|node| node.address.clone()).collect(), tls);
        responses.extend(query(&added, cluster_id).await);
        channels.extend(added);
        let (report, is_final) = survey.observe(&responses, elapsed_ms);
        // One round cannot show progress, however long it took.
        if is_final || (backoff.is_failing() && started.elapsed() >= SURVEY_TIME) {
            return QuorumReport { addresses: channels.into_keys().collect(), ..report };
        }
        // Health checks must add little load to coordinators that are behind already.
        sleep(backoff.next(rand::random()).min(SURVEY_TIME.saturating_sub(started.elapsed())).max(PAUSE_MIN)).await;
    }
}

/// Asks each voter of `view` for its rack.
pub(crate) async fn voter_racks(view: &DescribeCoordinatorsResponse, tls: Option<&Arc<NodeTls>>) -> Vec<VoterRack> {
    let voters = Vec::from_iter(view.nodes.iter().filter(|node| node.voter));
    let channels = connect(voters.iter().map(|node| node.address.clone()).collect(), tls);
    let responses = query(&channels, &view.cluster_id).await;
    let racks = voters.into_iter().map(|node| {
        let own = response_of(&responses, node);
        VoterRack { id: node.id, responds: own.is_some(), rack: own.and_then(|own| own.responder_rack.clone()) }
    });
    racks.collect()
}

fn connect(addresses: Vec<String>, tls: Option<&Arc<NodeTls>>) -> BTreeMap<String, Channel> {
    let connect = |address: String| {
        let endpoint = Endpoint::from_shared(format!("http://{address}")).ok()?;
        Some((address, thalweg_node_tls::channel(endpoint.connect_timeout(REQUEST_TIMEOUT), tls)))
    };
    addresses.into_iter().filter_map(connect).collect_tree()
}

async fn query(channels: &BTreeMap<String, Channel>, cluster_id: &str) -> Responses {
    let requests = channels.clone().into_iter().map(|(address, channel)| async move {
        let mut client = AdminClient::new(channel);
        let response = timeout(REQUEST_TIMEOUT, client.describe_coordinators(DescribeCoordinatorsRequest {})).await;
        Some((address, response.ok()?.ok()?.into_inner()))
    });
    let mut responses: Responses = join_all(requests).await.into_iter().flatten().collect();
    responses.retain(|_, response| cluster_id.is_empty() || ["", cluster_id].contains(&response.cluster_id.as_str()));
    responses
}

const SURVEY_TIME: Duration = Duration::from_secs(3);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_millis(800);
