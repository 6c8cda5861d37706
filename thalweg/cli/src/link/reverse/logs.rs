//! Reads a cluster's logs batch by batch, with markers and aborted records.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use thalweg_admin::failure::Failure;
use thalweg_calls::link::catalog::{LogBound, log_offsets};
use thalweg_client::{Client, TopicInfo};
use thalweg_model::{ErrorCode, Offset, ProducerId};
use thalweg_wire::batch::{BatchError, BatchHeader, verify_crc};

use super::fetches::{Fetched, Fetches};
use super::history::{Batch, Log};

/// One of the two clusters.
pub(super) struct Site {
    pub client: Client,
    /// For messages.
    place: &'static str,
    fetches: Fetches,
}

/// A topic, and the offsets that each of its partitions had in the leader epochs of `topic`.
pub(super) struct Extent {
    pub topic: Arc<TopicInfo>,
    pub offsets: Vec<Range<Offset>>,
}

/// One partition, up to the end that its [`Extent`] has.
pub(super) struct RemoteLog<'a> {
    site: &'a Site,
    topic: Arc<TopicInfo>,
    index: i32,
    offsets: Range<Offset>,
    position: Offset,
    fetched: Bytes,
}

impl Site {
    pub(super) fn new(client: Client, place: &'static str) -> Site {
        Site { fetches: Fetches::new(&client), client, place }
    }

    /// A result for each topic, in their order. One fails if it is no longer the one in `known`.
    pub(super) async fn extents(&self, known: &[&TopicInfo]) -> Vec<Result<Extent, Failure>> {
        let (deadline, mut found) = (Instant::now() + PATIENCE, BTreeMap::new());
        let mut left = known.to_vec();
        while !left.is_empty() {
            match self.try_extents(&left).await {
                Ok(some) => found.extend(some),
                Err(failure) => found.extend(left.iter().map(|topic| (topic.name.clone(), Err(failure.clone())))),
            }
            left.retain(|topic| !found.contains_key(&topic.name));
            if left.is_empty() || Instant::now() > deadline {
                break;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        let unanswered = |name: &str| {
            let cause = "has no leader, or too few replicas in sync; see `thalweg cluster health`";
            Failure::failed(format!("a partition of {name} {} {cause}", self.place))
        };
        known.iter().map(|topic| found.remove(&topic.name).unwrap_or_else(|| Err(unanswered(&topic.name)))).collect()
    }

    /// Leaves out the topics with a partition that does not answer.
    async fn try_extents(&self, known: &[&TopicInfo]) -> Result<BTreeMap<String, Result<Extent, Failure>>, Failure> {
        let names = Vec::from_iter(known.iter().map(|topic| topic.name.clone()));
        let mut current = self.client.fetch_topics(names, false).await?;
        let (mut found, mut topics) = (BTreeMap::new(), Vec::new());
        for TopicInfo { name, id, .. } in known {
            let failure = match current.remove(name) {
                Some(Ok(topic)) if topic.id == *id => {
                    topics.push(topic);
                    continue;
                }
                Some(Ok(_)) => Failure::failed(format!("{name} was created again {}", self.place)),
                Some(Err(error)) => error.into(),
                None => continue,
            };
            found.insert(name.clone(), Err(failure));
        }

        let asked = Vec::from_iter(&topics);
        let starts = log_offsets(&self.client, &asked, LogBound::Start).await;
        let ends = log_offsets(&self.client, &asked, LogBound::HighWatermark).await;
        for topic in topics {
            let (starts, ends) = (starts.get(&topic.name), ends.get(&topic.name));
            let range = |index: i32| Some(Offset(*starts?.get(&index)?)..Offset(*ends?.get(&index)?));
            if let Some(offsets) = (0..topic.partition_count()).map(range).collect() {
                found.insert(topic.name.clone(), Ok(Extent { topic: Arc::new(topic), offsets }));
            }
        }
        Ok(found)
    }

    pub(super) fn log(&self, extent: &Extent, index: i32) -> Result<RemoteLog<'_>, Failure> {
        let offsets = usize::try_from(index).ok().and_then(|index| extent.offsets.get(index)).cloned();
        let offsets = offsets
            .ok_or_else(|| Failure::failed(format!("partition {index} does not exist {}; add it there", self.place)))?;
        Ok(RemoteLog {
            site: self,
            topic: Arc::clone(&extent.topic),
            index,
            position: offsets.start,
            offsets,
            fetched: Bytes::new(),
        })
    }
}

impl RemoteLog<'_> {
    /// Empty if the log's start has passed `offset`.
    async fn fetch(&mut self, offset: Offset, is_committed: bool) -> Result<Fetched, Failure> {
        let deadline = Instant::now() + PATIENCE;
        while offset >= self.offsets.start {
            match self.site.fetches.fetch(&self.topic, self.index, offset, is_committed).await {
                Ok(fetched) => return Ok(fetched),
                Err(error) => {
                    let may_pass = error.is_retriable() || error.code() == Some(ErrorCode::OffsetOutOfRange);
                    if !may_pass || Instant::now() > deadline {
                        return Err(self.failure(&error.to_string()));
                    }
                }
            }
            tokio::time::sleep(RETRY_PAUSE).await;
            let extent = self.site.extents(&[&*self.topic]).await.remove(0)?;
            self.offsets.start = extent.offsets.get(self.index as usize).map_or(self.offsets.start, |now| now.start);
            self.topic = extent.topic;
        }
        Ok(Fetched::default())
    }

    fn failure(&self, cause: &str) -> Failure {
        let (index, place, offset) = (self.index, self.site.place, self.position);
        Failure::failed(format!("cannot read partition {index} {place} from offset {offset}: {cause}"))
    }
}

impl Log for RemoteLog<'_> {
    fn offsets(&self) -> Range<Offset> {
        self.offsets.clone()
    }

    fn seek(&mut self, offset: Offset) {
        (self.position, self.fetched) = (offset, Bytes::new());
    }

    async fn next(&mut self) -> Result<Option<Batch>, Failure> {
        let mut asked = None;
        loop {
            self.position = self.position.max(self.offsets.start);
            if self.position >= self.offsets.end {
                return Ok(None);
            }
            let header = match BatchHeader::read(&self.fetched) {
                Ok(header) => header,
                Err(BatchError::Truncated { .. }) if asked != Some(self.position) => {
                    asked = Some(self.position);
                    self.fetched = self.fetch(self.position, false).await?.records;
                    continue;
                }
                Err(error) => return Err(self.failure(&error.to_string())),
            };
            let bytes = self.fetched.split_to(header.size_bytes());
            verify_crc(&bytes).map_err(|error| self.failure(&error.to_string()))?;
            if header.next_offset() > self.position {
                self.position = header.next_offset();
                if header.record_count > 0 && header.base_offset < self.offsets.end {
                    return Ok(Some(Batch { header, bytes }));
                }
            }
        }
    }

    async fn aborted_across(&mut self, offset: Offset) -> Result<BTreeMap<ProducerId, Offset>, Failure> {
        if offset >= self.offsets.end {
            return Ok(BTreeMap::new());
        }
        Ok(self.fetch(offset, true).await?.aborted)
    }
}

const PATIENCE: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
