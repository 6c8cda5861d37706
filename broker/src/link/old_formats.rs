//! Finds the topics of a source that hold records in message format 0 or 1. Those outlast an upgrade, and no setting shows them.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_calls::link::catalog::{LogBound, log_offsets};
use thalweg_calls::link::fetch::LinkSource;
use thalweg_client::Client;
use thalweg_inspect::link::{LinkWarning, PlannedTopic};
use thalweg_model::NodeId;
use thalweg_wire::batch::{BatchError, BatchHeader};
use thalweg_wire::messages::FetchRequest;
use thalweg_wire::messages::fetch::{FetchPartition, FetchTopic};
use tokio::time::timeout;

use crate::machine::link::follow::warning;

/// Reads the first batch of one partition of each topic, as far as [`TIME_MAX`] allows. The copy itself checks every batch.
pub(super) async fn warnings(client: &Client, cluster_id: &str, topics: &[PlannedTopic]) -> Vec<LinkWarning> {
    let source = LinkSource::new(client, cluster_id);
    let probes = timeout(TIME_MAX, probes(client, &source, topics)).await.ok().flatten().unwrap_or_default();
    let mut reads = Vec::new();
    for (leader, topics) in probes {
        reads.push(read(&source, leader, topics));
    }
    join_all(reads).await.into_iter().flatten().collect()
}

/// Takes the lowest partition with records, because partitions are added at the end.
async fn probes(
    client: &Client,
    source: &LinkSource,
    topics: &[PlannedTopic],
) -> Option<BTreeMap<NodeId, Vec<FetchTopic>>> {
    let names: Vec<String> =
        topics.iter().filter(|topic| topic.record_count != Some(0)).map(|topic| topic.name.clone()).collect();
    let metadata = source.look_up(&names).await.ok()?;
    let topics = Vec::from_iter(metadata.topics.values());
    let starts = log_offsets(client, &topics, LogBound::Start).await;
    let ends = log_offsets(client, &topics, LogBound::HighWatermark).await;
    let mut by_leader = BTreeMap::<NodeId, Vec<FetchTopic>>::new();
    for (name, starts) in starts {
        let found = starts.into_iter().find_map(|(partition, fetch_offset)| {
            let leader = metadata.topic(&name)?.partition(partition)?.leader?;
            let first = FetchPartition { partition, fetch_offset, partition_max_bytes: 1, ..Default::default() };
            (fetch_offset < *ends.get(&name)?.get(&partition)?).then_some((leader, first))
        });
        let Some((leader, first)) = found else { continue };
        by_leader.entry(leader).or_default().push(FetchTopic {
            topic: name,
            partitions: vec![first],
            ..Default::default()
        });
    }
    Some(by_leader)
}

/// One request for each topic, because only the first batch of a response may exceed the size limit (KIP-74).
async fn read(source: &LinkSource, leader: NodeId, topics: Vec<FetchTopic>) -> Vec<LinkWarning> {
    let mut warnings = Vec::new();
    let reading = async {
        let broker = source.connect(leader).await.ok()?;
        for topic in topics {
            let name = topic.topic.clone();
            let request = FetchRequest { replica_id: -1, max_bytes: 1, topics: vec![topic], ..Default::default() };
            let response = broker.call_at_most(&request, LAST_VERSION_WITH_NAMES, Duration::ZERO).await.ok()?;
            let records = response.responses.first().and_then(|topic| topic.partitions.first()?.records.as_deref());
            warnings.extend(warning_for(&name, records.unwrap_or_default()));
        }
        Some(())
    };
    let _ = timeout(TIME_MAX, reading).await;
    warnings
}

fn warning_for(topic: &str, records: &[u8]) -> Option<LinkWarning> {
    let Err(BatchError::OldMagic { magic }) = BatchHeader::read_partial(records) else { return None };
    let text = format!(
        "its oldest records have message format {magic}, which a link does not copy; move this topic with MirrorMaker, or \
         delete the old records at the source"
    );
    Some(warning("topic", topic, text))
}

/// Of each of the two steps.
const TIME_MAX: Duration = Duration::from_secs(10);
const LAST_VERSION_WITH_NAMES: i16 = 12;

#[cfg(test)]
mod tests {
    use super::*;

    /// A whole message of format 0 is shorter than the header of a batch.
    #[test]
    fn only_formats_0_and_1_are_named() {
        assert_eq!([0, 1, 2].map(|magic| warning_for("t", &[magic; 26]).is_some()), [true, true, false]);
    }
}
