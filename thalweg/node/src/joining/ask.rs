//! Sends the join request to the coordinators.

use std::collections::VecDeque;
use std::error::Error;
use std::iter::successors;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use thalweg_coordinator::{CoordinatorPeer, JoinToken};
use thalweg_model::{Backoff, ErrorCode};
use thalweg_proto::v1::certificates_client::CertificatesClient;
use thalweg_proto::v1::nodes_client::NodesClient;
use thalweg_proto::v1::{
    CertificateRequest, EnrollRequest, EnrollResponse, JoinClusterRequest, JoinClusterResponse, Levels,
};
use thalweg_security::authority::NewKey;
use thalweg_world::lasting::{LEADER_CHANGE, Lasting};
use tokio::time::{Instant, sleep};
use tonic::metadata::AsciiMetadataValue;
use tonic::metadata::MetadataMap;
use tonic::transport::Endpoint;
use tonic::{Code, Status};
use tracing::warn;

use crate::node::config::{NodeConfig, Role};
use crate::node::identity;

struct Application {
    request: EnrollRequest,
    pin: Option<[u8; 32]>,
    addresses: Option<AsciiMetadataValue>,
}

/// Asks until the leading coordinator answers. Stores the certificate that a token with a pin buys.
pub(super) async fn ask(config: &NodeConfig, address: &str, token: &JoinToken) -> Result<JoinClusterResponse> {
    let join = JoinClusterRequest {
        token: token.to_string(),
        broker: config.has_role(Role::Broker),
        coordinator: config.has_role(Role::Coordinator),
        levels: Some(Levels::ours()),
        version: env!("CARGO_PKG_VERSION").to_owned(),
    };
    let key = NewKey::generate()?;
    let certificate = CertificateRequest { public_key: key.public_key.clone().into(), hosts: identity::hosts(config)? };
    let request = EnrollRequest { join: Some(join), certificate: Some(certificate) };
    let addresses = own_addresses(config, address)?.join(",").parse().ok();
    let response = ask_patiently(address, &Application { request, pin: token.pin(), addresses }).await?;
    let joined = accepted(response.joined.unwrap_or_default())?;
    if token.pin().is_some() {
        let certified = key.with_certificate(response.certificate_pem).certified()?;
        identity::Files::of(config)?.save_enrollment(&response.ca_pem, &certified)?;
    }
    Ok(joined)
}

/// The addresses under which the cluster knows this machine if it has been a node before.
fn own_addresses(config: &NodeConfig, cluster: &str) -> Result<Vec<String>> {
    let reachable = |listen: SocketAddr| {
        let local = listen.ip().is_unspecified().then(|| super::local_address(cluster)).flatten();
        SocketAddr::new(local.unwrap_or(listen.ip()), listen.port())
    };
    let mut addresses = Vec::new();
    if config.has_role(Role::Coordinator) {
        let section = &config.coordinator;
        addresses.push(section.advertised.clone().unwrap_or_else(|| reachable(section.listen).to_string()));
    }
    if let Some(listener) = config.listeners()?.first().filter(|_| config.has_role(Role::Broker)) {
        let bound = reachable(listener.address);
        addresses.push(match &listener.advertised {
            Some(advertised) => format!("{}:{}", advertised.host, advertised.port),
            None => format!("{}:{}", bound.ip(), bound.port()),
        });
    }
    Ok(addresses)
}

async fn ask_patiently(address: &str, application: &Application) -> Result<EnrollResponse> {
    let deadline = Instant::now() + PATIENCE;
    let mut backoff = Backoff::from_millis(100, 2_000);
    let outage = Lasting::new();
    loop {
        let cause = match ask_once(address, application).await? {
            Ok(answer) => return Ok(answer),
            Err(cause) => cause,
        };
        let wait = backoff.next(rand::random());
        if Instant::now() + wait >= deadline {
            bail!(
                "no coordinator leader responds at {address}, for {} s: {cause}; --join takes a coordinator's \
                 address (port \
                 9093 unless that says otherwise), which listens beyond its own machine only with --coordinator-listen",
                PATIENCE.as_secs()
            );
        }
        if let Some(lasted_seconds) = outage.failed_for(LEADER_CHANGE) {
            warn!(address, cause, lasted_seconds, "no coordinator answers yet, asking again");
        }
        sleep(wait).await;
    }
}

fn accepted(answer: JoinClusterResponse) -> Result<JoinClusterResponse> {
    let error = answer.error.clone().unwrap_or_default();
    if error.code != i32::from(ErrorCode::None.code()) {
        bail!("the cluster refused this node: {}", error.message);
    }
    if let Some(wrong) = answer.coordinators.iter().find(|peer| peer.parse::<CoordinatorPeer>().is_err()) {
        bail!("the cluster names a coordinator '{wrong}', which is no id@host:port; are both of one version?");
    }
    Ok(answer)
}

/// Asks the address, and then the leader that it names, once each. The inner error is worth another round.
async fn ask_once(address: &str, application: &Application) -> Result<Result<EnrollResponse, String>> {
    let mut left = VecDeque::from([address.to_owned()]);
    let mut asked = Vec::new();
    let mut cause = String::new();
    while let Some(address) = left.pop_front() {
        if asked.contains(&address) {
            continue;
        }
        asked.push(address.clone());
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .map_err(|_| anyhow!("--join: '{address}' is not HOST[:PORT]"))?;
        let status = match call(endpoint, application).await {
            Ok(answer) => return Ok(Ok(answer)),
            Err(status) => status,
        };
        if status.code() == Code::Unauthenticated {
            bail!(
                "the cluster at {address} requires node identity, and this token pins no CA; create another with `thalweg \
                 cluster token create`"
            );
        }
        if thalweg_node_tls::is_refusal(&status) {
            bail!(
                "{address} is not a coordinator with the CA that the token pins ({}); check the address, or create another \
                 token there",
                status_text(&status)
            );
        }
        left.extend(named_leader(status.metadata()));
        cause = format!("{address}: {}", status_text(&status));
    }
    Ok(Err(cause))
}

async fn call(endpoint: Endpoint, application: &Application) -> Result<EnrollResponse, Status> {
    let endpoint = endpoint.connect_timeout(CONNECT_TIMEOUT).timeout(CALL_TIMEOUT);
    let request = application.request.clone();
    let Some(pin) = application.pin else {
        let mut request = tonic::Request::new(request.join.unwrap_or_default());
        if let Some(addresses) = &application.addresses {
            request.metadata_mut().insert(thalweg_proto::headers::ADDRESSES, addresses.clone());
        }
        let joined = NodesClient::new(thalweg_node_tls::channel(endpoint, None)).join(request).await?;
        return Ok(EnrollResponse { joined: Some(joined.into_inner()), ..EnrollResponse::default() });
    };
    let mut client = CertificatesClient::new(thalweg_node_tls::pinned_channel(endpoint, pin));
    Ok(client.enroll(request).await?.into_inner())
}

/// The innermost cause, which is what the machine said.
fn status_text(status: &Status) -> String {
    let innermost = successors(status.source(), |cause: &&(dyn Error + 'static)| (*cause).source()).last();
    innermost.map_or_else(|| status.message().to_owned(), ToString::to_string)
}

/// The address to which a coordinator refers its caller.
pub(super) fn named_leader(headers: &MetadataMap) -> Option<String> {
    Some(headers.get(LEADER)?.to_str().ok()?.split_once('@')?.1.to_owned())
}

const LEADER: &str = "thalweg-leader";
const PATIENCE: Duration = Duration::from_secs(60);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
