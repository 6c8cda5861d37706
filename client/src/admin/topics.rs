//! Topics and their records.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::collect::CollectTree;
use thalweg_model::{NodeId, Offset, TopicPartition};
use thalweg_wire::messages::DeleteRecordsRequest;
use thalweg_wire::messages::delete_records::{DeleteRecordsPartition, DeleteRecordsTopic};

use super::Admin;
use crate::client::Lane;
use crate::consumer::topic_partition;
use crate::error::{ClientError, Result};
use crate::metadata::TopicInfo;
use crate::offsets::{Isolation, OffsetSpec};

impl Admin {
    /// A topic's partitions as they are now.
    ///
    /// # Errors
    /// It does not exist.
    pub async fn topic(&self, name: &str) -> Result<TopicInfo> {
        self.client.fetch_topic(name, false).await
    }

    /// All topics by name, Kafka's internal ones too.
    ///
    /// # Errors
    /// No broker answers.
    pub async fn topics(&self) -> Result<BTreeMap<String, TopicInfo>> {
        Ok(self.client.fetch_all_metadata().await?.topics)
    }

    /// Deletes the records below these offsets ([`Offset::NONE`]: all there are). Gives the new first offsets.
    ///
    /// # Errors
    /// The first partition that refuses.
    pub async fn delete_records(
        &self,
        before: &BTreeMap<TopicPartition, Offset>,
    ) -> Result<BTreeMap<TopicPartition, Offset>> {
        // The request is not repeated, because `Offset::NONE` would then cover later records. So find the leaders now.
        let names: BTreeSet<String> = before.keys().map(|tp| tp.topic.to_string()).collect_tree();
        self.client.ask_topics(names.into_iter().collect()).await?;

        let mut by_leader: BTreeMap<NodeId, BTreeMap<&str, Vec<DeleteRecordsPartition>>> = BTreeMap::new();
        for (tp, offset) in before {
            let (topic, partition) = (tp.topic.as_str(), tp.partition.0);
            let (leader, _) = self.client.find_leader(topic, partition).await?;
            let wanted = DeleteRecordsPartition { partition_index: partition, offset: offset.0 };
            by_leader.entry(leader).or_default().entry(topic).or_default().push(wanted);
        }
        let mut low_watermarks = BTreeMap::new();
        for (leader, topics) in by_leader {
            let topic = |(name, partitions): (&str, _)| DeleteRecordsTopic { name: name.to_owned(), partitions };
            let request =
                DeleteRecordsRequest { topics: topics.into_iter().map(topic).collect(), timeout_ms: self.timeout_ms() };
            let answer = self.client.call_node(leader, Lane::Control, &request, self.timeout()).await?;
            for topic in answer.topics {
                for p in topic.partitions {
                    let tp = topic_partition(&topic.name, p.partition_index)?;
                    ClientError::check(p.error_code, || format!("delete records of {tp}"), None)?;
                    low_watermarks.insert(tp, Offset(p.low_watermark));
                }
            }
        }
        Ok(low_watermarks)
    }

    /// Each partition's first readable offset and its end, exclusive.
    ///
    /// # Errors
    /// A partition without leader.
    pub async fn topic_ends(
        &self,
        topic: &TopicInfo,
        isolation: Isolation,
    ) -> Result<BTreeMap<TopicPartition, std::ops::Range<Offset>>> {
        self.ends_of_topics(std::slice::from_ref(topic), isolation).await
    }

    /// As [`Admin::topic_ends`] for several topics, which share their requests.
    ///
    /// # Errors
    /// As there.
    pub async fn ends_of_topics(
        &self,
        topics: &[TopicInfo],
        isolation: Isolation,
    ) -> Result<BTreeMap<TopicPartition, std::ops::Range<Offset>>> {
        let mut partitions = Vec::new();
        for topic in topics {
            for partition in &topic.partitions {
                partitions.push(topic_partition(&topic.name, partition.index)?);
            }
        }
        let ask = |spec| partitions.iter().map(|tp| (tp.clone(), spec)).collect();
        let starts = ask(OffsetSpec::Earliest);
        let ends = ask(OffsetSpec::Latest);
        let (starts, ends) =
            (self.client.list_offsets(&starts, isolation).await?, self.client.list_offsets(&ends, isolation).await?);
        let range = |tp: TopicPartition| {
            let start = starts.get(&tp)?.offset;
            let end = ends.get(&tp)?.offset;
            Some((tp, start..end))
        };
        Ok(partitions.into_iter().filter_map(range).collect())
    }
}
