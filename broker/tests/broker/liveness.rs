//! Heartbeats distinguish a busy broker from a hung one.

use std::sync::Arc;
use std::time::{Duration, Instant};

use thalweg_coordinator::CoordinatorSettings;
use thalweg_world::disk::SimDisk;
use tokio::runtime::{Builder, Runtime};

use crate::support::{Cluster, until};

/// Method: the broker's runtime is not driven after the start, so its queue never moves. The test counts responses in its place.
#[test]
fn a_broker_keeps_its_lease_for_as_long_as_it_sends_responses() {
    let (coordination, network) =
        (Runtime::new().unwrap(), Builder::new_current_thread().enable_all().build().unwrap());
    let settings = CoordinatorSettings { broker_lease_ms: 4_000, ..CoordinatorSettings::default() };
    let cluster = coordination.block_on(Cluster::start_with(settings));
    let broker = network.block_on(cluster.broker(Arc::new(SimDisk::new()), &[("broker.heartbeat.interval.ms", "100")]));
    let is_fenced = || cluster.coordinator.shared().machine().state().brokers().all(|(_, broker)| broker.fenced);

    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(5) {
        broker.metrics().response_bytes.inc();
        std::thread::sleep(Duration::from_millis(20));
    }
    assert!(!is_fenced());

    coordination.block_on(until("the hung broker to be fenced", is_fenced));
    network.block_on(until("the broker to return", || !is_fenced()));
    network.block_on(broker.shutdown());
}
