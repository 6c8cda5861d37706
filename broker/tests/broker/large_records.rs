//! A broker follows the feed whatever the coordinators have stored.

use std::sync::Arc;

use thalweg_coordinator::registry::keys;
use thalweg_coordinator::store::{Batch, Space};
use thalweg_coordinator::{Coordinator, CoordinatorConfig, KvStore, MemStore};
use thalweg_model::ErrorCode;
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{ConfigRecord, Record};
use thalweg_world::Clock;
use thalweg_world::disk::SimDisk;

use crate::support::{Client, Cluster, batch, produce};

/// Release 147c77e accepted such a value. No request can store one now, so the test writes it to the store.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_serves_although_a_stored_value_exceeds_64_mib() {
    let config = ConfigRecord {
        resource: Resource::Topic.into(),
        name: "other".to_owned(),
        key: "leader.replication.throttled.replicas".to_owned(),
        value: Some("0:1,".repeat(65 << 18)),
    };
    let (store, mut stored) = (Arc::new(MemStore::new()), Batch::default());
    let ops = keys::store_ops(&Record { kind: Some(Kind::Config(config)) }, thalweg_proto::SERVING_LEVEL_MIN).unwrap();
    stored.ops.extend(ops.into_iter().map(|op| (Space::StateA, op)));
    store.write(stored).unwrap();
    let config = CoordinatorConfig { listen: ([127, 0, 0, 1], 0).into(), ..Default::default() };
    let cluster = Cluster { coordinator: Coordinator::start(config, store, Clock::real()).await.unwrap() };

    let starting = cluster.broker(Arc::new(SimDisk::new()), &[]);
    let broker = tokio::time::timeout(std::time::Duration::from_secs(120), starting).await.unwrap();
    let mut client = Client::connect(&broker).await;
    client.topic("t").await;
    assert_eq!(client.produce(&produce("t", -1, batch(&["a"]))).await, (ErrorCode::None, 0));
}
