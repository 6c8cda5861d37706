//! A scrape reports the lag of groups.

use std::sync::Arc;

use thalweg_broker::topic_metrics::{self, MetricsDetail};
use thalweg_model::ErrorCode;
use thalweg_proto::v1;
use thalweg_proto::v1::group_client::GroupClient;
use thalweg_world::disk::SimDisk;

use crate::support::{Client, Cluster, batch, produce};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scrape_has_the_lag_of_each_topic() {
    let cluster = Cluster::start().await;
    let mut groups = GroupClient::connect(format!("http://{}", cluster.coordinator.local_addr())).await.unwrap();
    let broker = cluster.broker(Arc::new(SimDisk::new()), &[]).await;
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
        assert!(page.contains(&line), "{page}");
    }
}
