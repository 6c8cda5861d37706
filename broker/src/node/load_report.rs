//! Reports the partitions' produce rates to the coordinator, for the `load` assignor.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_proto::v1;

use crate::api::services::Services;

/// Runs until it is dropped. An idle broker sends nothing.
pub(super) async fn run(services: Arc<Services>) {
    loop {
        tokio::time::sleep(PERIOD).await;
        let busy = services.partitions.all().into_iter().filter_map(|partition| {
            let (load, _) = partition.bytes_per_second();
            let topic_id = (load > 0).then(|| Bytes::copy_from_slice(&partition.topic_id.0))?;
            Some(v1::PartitionLoad { topic_id, partition: partition.index.0, load })
        });
        let report = v1::LoadReport { broker_id: services.node_id().0, partitions: busy.collect() };
        if !report.partitions.is_empty() {
            // The client logs a failure, and the next report replaces this one.
            let _ = services.consumers.report_load(report).await;
        }
    }
}

/// As often as the rates are updated.
const PERIOD: Duration = Duration::from_secs(5);
