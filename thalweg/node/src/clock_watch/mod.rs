//! Runs a node's [`ClockGuard`]: ticks it, compares clocks through the coordinators, and stores its estimate.

mod file;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use prometheus_client::metrics::gauge::Gauge;
use thalweg_broker::Services;
use thalweg_coordinator::Coordinator;
use thalweg_inspect::clocks::{ClockDoubt, ClockReport, DoubtCause};
use thalweg_model::clock::{ClockGuard, Reading, Standing};
use thalweg_node_tls::NodeTls;
use thalweg_proto::v1::clocks_client::ClocksClient;
use thalweg_proto::v1::{self, ClockNode, ClockStanding, CompareClocksRequest, CompareClocksResponse};
use thalweg_world::Clock;
use thalweg_world::lasting::Lasting;
use thalweg_world::net::own_address;
use tokio::time::{sleep, timeout};
use tonic::transport::{Channel, Endpoint};
use tracing::{info, warn};

use self::file::ClockFile;
use crate::node::config::NodeConfig;

pub struct ClockWatch {
    clock: Clock,
    guard: ClockGuard,
    file: ClockFile,
    /// By address.
    links: BTreeMap<String, Link>,
    /// As the links name it, so that the coordinators of another cluster compare no clock.
    cluster_id: Option<String>,
    doubt: Option<(Standing, i64)>,
    error_seconds: Gauge,
}

/// The connection to one coordinator.
struct Link {
    client: ClocksClient<Channel>,
    /// Its uptime less this machine's, as of its last response.
    uptime_difference_ms: Option<i64>,
}

impl ClockWatch {
    /// From here on [`Clock::bounds`] is guarded, so this comes before the roles start.
    pub fn new(data_dir: &Path, clock: Clock) -> ClockWatch {
        let file = ClockFile::read(data_dir);
        let guard = file.guard(clock.reading());
        clock.set_estimate(guard.estimate());
        ClockWatch {
            clock,
            guard,
            file,
            links: BTreeMap::new(),
            cluster_id: None,
            doubt: None,
            error_seconds: Gauge::default(),
        }
    }

    pub fn clock(&self) -> &Clock {
        &self.clock
    }

    /// How far the wall clock is ahead; 0 while it is trusted.
    pub fn error_seconds(&self) -> Gauge {
        self.error_seconds.clone()
    }

    pub async fn run(
        mut self,
        config: &NodeConfig,
        broker: Option<Arc<Services>>,
        coordinator: Option<&Coordinator>,
    ) -> Infallible {
        let broker = broker.as_ref();
        let mut quick_rounds = 0..QUICK_ROUNDS;
        loop {
            self.connect(addresses(broker, coordinator), cluster_id(broker, coordinator), config.tls.as_ref());
            let node = ClockNode {
                coordinator_id: coordinator.map_or(0, |_| config.coordinator.number()),
                broker_id: broker.and_then(|broker| broker.registered_id()).map_or(-1, |id| id.0),
            };
            self.guard.tick(self.clock.reading());
            let others = if node.coordinator_id > 0 || node.broker_id >= 0 { self.compare(node).await } else { vec![] };
            self.clock.set_estimate(self.guard.estimate());
            let now = self.clock.reading();
            self.announce(now);
            if let Some(broker) = broker {
                let others = others.into_iter().filter(|doubt| doubt.node != Some(node));
                let mut report = ClockReport::default();
                report.doubts = self.own_doubt(node, now).into_iter().chain(others).map(document).collect();
                broker.set_clock_report(report);
            }
            self.file.keep(&self.guard, INTERVAL).await;
            let is_starting = quick_rounds.next().is_some() && self.guard.standing(now) != Standing::Steady;
            sleep(if is_starting { QUICK_INTERVAL } else { INTERVAL }).await;
        }
    }

    fn connect(&mut self, addresses: Vec<String>, cluster_id: Option<String>, tls: Option<&Arc<NodeTls>>) {
        if self.cluster_id != cluster_id {
            self.links.clear();
            self.cluster_id = cluster_id;
        }
        self.links.retain(|address, _| addresses.contains(address));
        for address in addresses {
            let endpoint =
                Endpoint::from_shared(format!("http://{address}")).and_then(|endpoint| match &self.cluster_id {
                    Some(cluster_id) => endpoint.user_agent(thalweg_proto::headers::user_agent(cluster_id)),
                    None => Ok(endpoint),
                });
            let Ok(endpoint) = endpoint else { continue };
            self.links.entry(address).or_insert_with(|| Link {
                client: ClocksClient::new(thalweg_node_tls::channel(endpoint.connect_timeout(CALL_TIMEOUT), tls)),
                uptime_difference_ms: None,
            });
        }
    }

    /// Reports to all coordinators, and goes by the one that hears from the most nodes. Returns its list of doubted clocks.
    async fn compare(&mut self, node: ClockNode) -> Vec<v1::ClockDoubt> {
        let sent = self.clock.reading();
        let request = CompareClocksRequest {
            node: Some(node),
            wall_ms: sent.wall.0,
            standing: ClockStanding::from(self.guard.standing(sent)).into(),
            machine: self.file.machine(),
            doubt: self.own_doubt(node, sent),
            sent_at_ms: None,
        };
        let calls = self.links.iter_mut().map(|(address, link)| async {
            (address.clone(), timeout(CALL_TIMEOUT, link.call(request, sent, &self.clock)).await)
        });
        let mut responses = Vec::new();
        for (address, outcome) in join_all(calls).await {
            match outcome {
                Ok(response) => responses.extend(response),
                // The connection may be dead without the kernel knowing.
                Err(_) => drop(self.links.remove(&address)),
            }
        }
        if responses.iter().any(|(_, response)| response.accept) {
            info!("an operator has accepted this machine's clock");
            self.guard.accept(sent);
        }
        let Some((received, best)) = responses.into_iter().max_by_key(|(_, response)| response.node_count) else {
            return Vec::new();
        };
        self.guard.compared(received, (&best).into());
        best.doubts
    }

    fn own_doubt(&self, node: ClockNode, now: Reading) -> Option<v1::ClockDoubt> {
        let (cause, ahead_ms) = self.guard.doubt(now)?;
        Some(v1::ClockDoubt { node: Some(node), cause: ClockStanding::from(cause).into(), ahead_ms })
    }

    fn announce(&mut self, now: Reading) {
        static FAULT: Lasting = Lasting::new();
        let doubt = self.guard.doubt(now);
        self.error_seconds.set(doubt.map_or(0, |(_, ahead_ms)| ahead_ms / 1_000));
        match (std::mem::replace(&mut self.doubt, doubt), doubt) {
            (Some((Standing::Rebooted, _)), Some((Standing::Rebooted, _))) => {}
            (_, Some((Standing::Rebooted, off_ms))) => {
                info!(
                    off_ms,
                    "only this machine's clock says how long it was off; expiry leaves that time out for now"
                );
            }
            (_, Some((cause, ahead_ms))) => {
                let fault = if cause == Standing::Disagrees { "disagrees with other nodes" } else { "has jumped" };
                if let Some(lasted_seconds) = FAULT.failed_as(fault, std::time::Duration::ZERO) {
                    warn!(ahead_ms, lasted_seconds, "this machine's clock {fault}; nothing expires by it");
                }
            }
            (Some(_), None) => {
                let lasted_seconds = FAULT.ended();
                info!(lasted_seconds, "this machine's clock is trusted again");
            }
            (None, None) => {}
        }
    }
}

impl Link {
    /// The response and when it came. `None` if the coordinator did not compare the clock, or took too long for that.
    async fn call(
        &mut self,
        request: CompareClocksRequest,
        sent: Reading,
        clock: &Clock,
    ) -> Option<(Reading, CompareClocksResponse)> {
        // The first response only tells the coordinator's uptime.
        for _ in 0..2 {
            let sent_at_ms = self.uptime_difference_ms.map(|difference| sent.uptime_ms.saturating_add(difference));
            let response = self.client.compare_clocks(CompareClocksRequest { sent_at_ms, ..request }).await.ok()?;
            let (response, received) = (response.into_inner(), clock.reading());
            if received.uptime_ms - sent.uptime_ms > thalweg_proto::CLOCK_DELAY_MS_MAX {
                return None;
            }
            self.uptime_difference_ms = Some(response.uptime_ms.saturating_sub(received.uptime_ms));
            if response.node_count > 0 {
                return Some((received, response));
            }
        }
        None
    }
}

fn addresses(broker: Option<&Arc<Services>>, coordinator: Option<&Coordinator>) -> Vec<String> {
    // A spare coordinator knows no members, but its broker does.
    let mut addresses: Vec<String> = match coordinator.and_then(Coordinator::other_members) {
        Some(others) => others.into_iter().map(|member| member.address).collect(),
        None => broker.map(|broker| broker.coordinators.addresses()).unwrap_or_default(),
    };
    addresses.extend(coordinator.map(|own| own_address(own.local_addr()).to_string()));
    addresses
}

fn cluster_id(broker: Option<&Arc<Services>>, coordinator: Option<&Coordinator>) -> Option<String> {
    match coordinator {
        Some(own) => {
            let id = *own.cluster_id().borrow();
            id.map(|id| id.to_base64())
        }
        None => broker.map(|broker| broker.image().cluster_id.to_string()).filter(|id| !id.is_empty()),
    }
}

/// The form for the Inspect API and the command line.
pub fn document(doubt: v1::ClockDoubt) -> ClockDoubt {
    let mut document = ClockDoubt::default();
    document.node = doubt.node.unwrap_or_default().to_string();
    document.ahead_ms = doubt.ahead_ms;
    document.cause = match doubt.cause() {
        ClockStanding::Disagrees => DoubtCause::Disagrees,
        ClockStanding::Rebooted => DoubtCause::Rebooted,
        ClockStanding::Jumped | ClockStanding::New | ClockStanding::Steady => DoubtCause::Jumped,
    };
    document
}

const INTERVAL: Duration = Duration::from_secs(2);
/// A new cluster expires nothing before its first comparison.
const QUICK_INTERVAL: Duration = Duration::from_millis(200);
const QUICK_ROUNDS: u64 = 25;
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
