//! What a round asks the cluster about its topic.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_admin::failure::Failure;
use thalweg_admin::position::{LogOffsets, Position};
use thalweg_client::{Client, Isolation, OffsetSpec};
use thalweg_common::time;
use thalweg_model::{Offset, PartitionIndex, TopicName, TopicPartition};

use super::of_client;
use super::plan::{Log, Mark, Source};

#[derive(Clone)]
pub(super) struct Topic {
    pub client: Client,
    pub name: TopicName,
}

impl Topic {
    pub(super) fn partition(&self, index: i32) -> TopicPartition {
        TopicPartition::new(self.name.clone(), PartitionIndex(index))
    }

    /// With the number of partitions, from fresh metadata.
    pub(super) async fn source(&self) -> Result<(Source, i32), Failure> {
        let found = self.client.fetch_topic(self.name.as_str(), false).await.map_err(of_client)?;
        let cluster_id = self.client.metadata().cluster_id.clone().unwrap_or_default();
        Ok((
            Source { cluster_id, topic: self.name.to_string(), topic_id: found.id.to_string() },
            found.partition_count(),
        ))
    }

    /// By index.
    pub(super) async fn logs(&self, count: i32, from: Position, marks: &[Option<Mark>]) -> Result<Vec<Log>, Failure> {
        let partitions = BTreeSet::from_iter((0..count).map(|index| self.partition(index)));
        let all = |spec: OffsetSpec| BTreeMap::from_iter(partitions.iter().map(|tp| (tp.clone(), spec)));
        // In this order, neither a start nor `from` can lie beyond the end.
        let starts = self.client.list_offsets(&all(OffsetSpec::Earliest), ISOLATION).await.map_err(of_client)?;
        let wanted = self.resolve(&partitions, from).await?;
        let ends = self.client.list_offsets(&all(OffsetSpec::Latest), ISOLATION).await.map_err(of_client)?;
        let marks = (0..count).zip(marks).filter_map(|(index, mark)| Some((index, (*mark)?)));
        let divergences = self.divergences(marks.collect()).await?;
        let log = |tp: &TopicPartition| Log {
            start: starts[tp].offset,
            end: ends[tp].offset,
            from: wanted.get(&tp.partition.0).copied(),
            divergence: divergences.get(&tp.partition.0).copied(),
        };
        Ok(partitions.iter().map(log).collect())
    }

    /// The partitions whose logs have lost records below a mark, with the place where the loss begins (KIP-320).
    pub(super) async fn divergences(&self, mut marks: Vec<(i32, Mark)>) -> Result<BTreeMap<i32, Mark>, Failure> {
        marks.retain(|(_, mark)| mark.epoch.0 >= 0);
        let mut found = BTreeMap::new();
        while !marks.is_empty() {
            // A request names each partition once.
            let mut asked = BTreeMap::new();
            marks = marks.into_iter().filter_map(|(index, mark)| Some((index, asked.insert(index, mark)?))).collect();
            let epochs = BTreeMap::from_iter(asked.iter().map(|(index, mark)| (*index, mark.epoch)));
            for (index, (epoch, end)) in
                thalweg_calls::epoch_ends(&self.client, self.name.as_str(), &epochs).await.map_err(of_client)?
            {
                if asked.get(&index).is_some_and(|mark| (Offset::ZERO..mark.next).contains(&end)) {
                    found.insert(index, Mark { next: end, epoch });
                }
            }
        }
        Ok(found)
    }

    /// Leaves out the partitions in which `from` is the log's start.
    async fn resolve(
        &self,
        partitions: &BTreeSet<TopicPartition>,
        from: Position,
    ) -> Result<BTreeMap<i32, Offset>, Failure> {
        let mut wanted = BTreeMap::new();
        if from == Position::Earliest {
            return Ok(wanted);
        }
        let logs = LogOffsets::ask(&self.client, partitions, from, ISOLATION).await?;
        for tp in partitions {
            if let Some(beyond) = logs.beyond_end(tp, None, time::now()).filter(|beyond| beyond.time_meant.is_some()) {
                return Err(beyond.refusal("--from"));
            }
            let base = if matches!(from, Position::By(..0)) { logs.end(tp) } else { logs.start(tp) };
            let offset = logs.resolve(tp, base).filter(|offset| Some(*offset) != logs.start(tp));
            wanted.extend(offset.map(|offset| (tp.partition.0, offset)));
        }
        Ok(wanted)
    }
}

const ISOLATION: Isolation = Isolation::ReadCommitted;
