//! The Inspect requests about the disk space and the lost objects of tiered replicas.

use serde_json::{Value, json};
use thalweg_inspect::tiering::TieredSpace;
use thalweg_model::{ErrorCode, PartitionIndex, Refusal};

use crate::api::services::Services;
use crate::partition::manager::HasReplicaManager;
use crate::tier::space;

pub(super) async fn measure(services: &Services) -> Result<TieredSpace, Refusal> {
    let manager = services.replica_manager();
    let measured = tokio::task::spawn_blocking(move || space::measure(&manager)).await;
    measured.map_err(|error| Refusal::new(ErrorCode::KafkaStorageError, error.to_string()))
}

pub(super) fn want_uploads(services: &Services, subject: &str) -> Result<Value, Refusal> {
    let wanted =
        serde_json::from_str(subject).map_err(|error| Refusal::new(ErrorCode::InvalidRequest, error.to_string()))?;
    space::want_uploads(services, wanted);
    Ok(json!({}))
}

pub(super) fn note_loss(services: &Services, subject: &str) -> Result<Value, Refusal> {
    let (topic, index): (String, i32) =
        serde_json::from_str(subject).map_err(|error| Refusal::new(ErrorCode::InvalidRequest, error.to_string()))?;
    if let Some(partition) = services.partitions.partition(&topic, PartitionIndex(index)) {
        partition.tier.suspect();
    }
    Ok(json!({}))
}
