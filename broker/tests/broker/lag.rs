//! A scrape reports the lag of groups, also with coordinators that lack the `Lags` service.

use std::sync::Arc;

use thalweg_broker::topic_metrics::{self, MetricsDetail};
use thalweg_coordinator::{Coordinator, CoordinatorConfig, MemStore};
use thalweg_model::ErrorCode;
use thalweg_proto::v1::group_client::GroupClient;
use thalweg_proto::{LEVEL_OF_LAGS, v1};
use thalweg_world::Clock;
use thalweg_world::disk::SimDisk;

use crate::support::{Client, Cluster, batch, produce};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lag_is_the_same_below_and_at_the_level_of_the_lags_service() {
    for max in [LEVEL_OF_LAGS - 1, LEVEL_OF_LAGS] {
        let levels = v1::Levels { min: 1, max };
        let config = CoordinatorConfig { listen: ([127, 0, 0, 1], 0).into(), levels, ..Default::default() };
        let coordinator = Coordinator::start(config, Arc::new(MemStore::new()), Clock::real()).await.unwrap();
        let mut groups = GroupClient::connect(format!("http://{}", coordinator.local_addr())).await.unwrap();
        let cluster = Cluster { coordinator };
        let broker = cluster.broker(Arc::new(SimDisk::new()), &[]).await;
        assert_eq!(broker.services().image().level(), max);
        let (mut client, mut offsets) = (Client::connect(&broker).await, Vec::new());
        for (topic, offset) in [("a", 1), ("b", 2)] {
            client.topic(topic).await;
            assert_eq!(client.produce(&produce(topic, -1, batch(&["x", "y", "z"]))).await, (ErrorCode::None, 0));
            offsets.push(v1::CommitOffset { topic: topic.to_owned(), offset, ..Default::default() });
        }
        let commit = v1::GroupCommit { group_id: "g".to_owned(), generation_id: -1, offsets, ..Default::default() };
        groups.commit(v1::CommitRequest { groups: vec![commit] }).await.unwrap();

        // A page has no lags if the coordinator takes more than 3 s.
        let mut page = String::new();
        for _ in 0..10 {
            if !page.contains("thalweg_group_lag_records{") {
                let registry = topic_metrics::read(broker.services(), MetricsDetail::Topic).await;
                prometheus_client::encoding::text::encode(&mut page, &registry).unwrap();
            }
        }
        for (topic, lag) in [("a", 2), ("b", 1)] {
            let line = format!("thalweg_group_lag_records{{group=\"g\",topic=\"{topic}\"}} {lag}\n");
            assert!(page.contains(&line), "level {max}: {page}");
        }
    }
}
