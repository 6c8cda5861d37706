//! Asks the brokers what their replicas hold. A broker has to read a damaged replica whole.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_admin::failure::Failure;
use thalweg_client::ClientError;
use thalweg_client::admin::Admin;
use thalweg_inspect::replicas::ReplicaExtent;
use thalweg_model::{ErrorCode, NodeId, TopicPartition};

use crate::partition::POLL_INTERVAL;
use crate::shared::output::note;

/// Leaves out the replicas that their broker cannot read at all.
pub(super) async fn extents(
    admin: &Admin,
    replicas: &[(NodeId, &TopicPartition)],
) -> Result<BTreeMap<(NodeId, TopicPartition), ReplicaExtent>, Failure> {
    let (mut found, mut damaged) = (BTreeMap::new(), Vec::new());
    let results = admin.extents_of_replicas(replicas, false).await;
    for (&(node, tp), result) in replicas.iter().zip(results) {
        match readable(result)? {
            Some(extent) if extent.damage.is_some() => damaged.push((node, tp)),
            extent => found.extend(extent.map(|extent| ((node, tp.clone()), extent))),
        }
    }

    let (mut damaged, mut reading, mut pause) = (damaged.into_iter(), Vec::new(), FIRST_PAUSE);
    loop {
        for (node, tp) in damaged.by_ref().take(READ_AT_ONCE - reading.len()) {
            note(&format!("reading the damaged replica of {tp} on broker {node}"));
            reading.push((node, tp));
            pause = FIRST_PAUSE;
        }
        let results = admin.extents_of_replicas(&reading, true).await;
        for ((node, tp), result) in std::mem::take(&mut reading).into_iter().zip(results) {
            match readable(result)? {
                Some(extent) if extent.is_pending => reading.push((node, tp)),
                extent => found.extend(extent.map(|extent| ((node, tp.clone()), extent))),
            }
        }
        if !reading.is_empty() {
            tokio::time::sleep(pause).await;
            pause = POLL_INTERVAL;
        } else if damaged.len() == 0 {
            return Ok(found);
        }
    }
}

fn readable(result: Result<ReplicaExtent, ClientError>) -> Result<Option<ReplicaExtent>, Failure> {
    match result {
        Err(error) if matches!(error.code(), Some(ErrorCode::ReplicaNotAvailable | ErrorCode::KafkaStorageError)) => {
            note(&error.to_string());
            Ok(None)
        }
        result => Ok(Some(result?)),
    }
}

/// Each takes a thread of its broker.
const READ_AT_ONCE: usize = 32;
/// Enough for a small replica.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
