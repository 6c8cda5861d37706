//! Reads a cluster's logs batch by batch, with markers and aborted records.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use bytes::Bytes;
use thalweg_admin::failure::Failure;
use thalweg_calls::link::catalog::{LogBound, log_offsets};
use thalweg_calls::link::fetch::LinkSource;
use thalweg_client::raw::Connection;
use thalweg_client::{Client, ClientError, TopicInfo};
use thalweg_model::{ErrorCode, NodeId, Offset, ProducerId};
use thalweg_wire::batch::{BatchError, BatchHeader, verify_crc};
use thalweg_wire::messages::FetchRequest;
use thalweg_wire::messages::fetch::{FetchPartition, FetchTopic};

use super::history::{Batch, Log};

/// One of the two clusters.
pub(super) struct Site {
    pub client: Client,
    /// For messages.
    place: &'static str,
    brokers: LinkSource,
    connections: BTreeMap<NodeId, Connection>,
}

/// A topic, and the offsets that each of its partitions had in the leader epochs of `topic`.
pub(super) struct Extent {
    pub topic: TopicInfo,
    pub offsets: Vec<Range<Offset>>,
}

/// One partition, up to the end that its [`Extent`] has.
pub(super) struct RemoteLog<'a> {
    site: &'a mut Site,
    topic: &'a mut TopicInfo,
    index: i32,
    offsets: Range<Offset>,
    position: Offset,
    fetched: Bytes,
}

impl Site {
    pub(super) fn new(client: Client, place: &'static str) -> Site {
        let brokers = LinkSource::new(&client, client.metadata().cluster_id.as_deref().unwrap_or_default());
        Site { client, place, brokers, connections: BTreeMap::new() }
    }

    /// Fails if the topic is no longer the one in `known`.
    pub(super) async fn extent(&self, known: &TopicInfo) -> Result<Extent, Failure> {
        let (deadline, name) = (Instant::now() + PATIENCE, &known.name);
        loop {
            let topic = self.client.fetch_topic(name, false).await?;
            if topic.id != known.id {
                return Err(Failure::failed(format!("{name} was created again {}", self.place)));
            }
            let starts = log_offsets(&self.client, &[&topic], LogBound::Start).await.remove(name).unwrap_or_default();
            let ends =
                log_offsets(&self.client, &[&topic], LogBound::HighWatermark).await.remove(name).unwrap_or_default();
            let range = |index| Some(Offset(*starts.get(&index)?)..Offset(*ends.get(&index)?));
            if let Some(offsets) = (0..topic.partition_count()).map(range).collect() {
                return Ok(Extent { topic, offsets });
            }
            if Instant::now() > deadline {
                let cause = "has no leader, or too few replicas in sync; see `thalweg cluster health`";
                return Err(Failure::failed(format!("a partition of {name} {} {cause}", self.place)));
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    pub(super) fn log<'a>(&'a mut self, extent: &'a mut Extent, index: i32) -> Result<RemoteLog<'a>, Failure> {
        let offsets = usize::try_from(index).ok().and_then(|index| extent.offsets.get(index)).cloned();
        let offsets = offsets
            .ok_or_else(|| Failure::failed(format!("partition {index} does not exist {}; add it there", self.place)))?;
        Ok(RemoteLog {
            site: self,
            topic: &mut extent.topic,
            index,
            position: offsets.start,
            offsets,
            fetched: Bytes::new(),
        })
    }
}

type Fetched = (Bytes, BTreeMap<ProducerId, Offset>);

impl RemoteLog<'_> {
    /// Empty if the log's start has passed `offset`.
    async fn fetch(&mut self, offset: Offset, is_committed: bool) -> Result<Fetched, Failure> {
        let deadline = Instant::now() + PATIENCE;
        while offset >= self.offsets.start {
            match self.fetch_once(offset, is_committed).await {
                Ok(fetched) => return Ok(fetched),
                Err(error) => {
                    let may_pass = error.is_retriable() || error.code() == Some(ErrorCode::OffsetOutOfRange);
                    if !may_pass || Instant::now() > deadline {
                        return Err(self.failure(&error.to_string()));
                    }
                }
            }
            tokio::time::sleep(RETRY_PAUSE).await;
            // The leader may be a broker that was down before. If this fails, so does the next fetch.
            let _ = self.site.brokers.look_up(&[]).await;
            let extent = self.site.extent(self.topic).await?;
            self.offsets.start = extent.offsets.get(self.index as usize).map_or(self.offsets.start, |now| now.start);
            *self.topic = extent.topic;
        }
        Ok(Fetched::default())
    }

    async fn fetch_once(&mut self, offset: Offset, is_committed: bool) -> Result<Fetched, ClientError> {
        let refused = |code| ClientError::Broker { code, subject: "Fetch".to_owned(), detail: None };
        let led = self.topic.partition(self.index).and_then(|one| Some((one.leader?, one.leader_epoch)));
        let (leader, epoch) = led.ok_or_else(|| refused(ErrorCode::LeaderNotAvailable))?;
        let broker = match self.site.connections.remove(&leader) {
            Some(broker) => broker,
            None => self.site.brokers.connect(leader).await?,
        };
        let partitions = vec![FetchPartition {
            partition: self.index,
            current_leader_epoch: epoch.0,
            fetch_offset: offset.0,
            partition_max_bytes: FETCH_BYTES,
            ..Default::default()
        }];
        let request = FetchRequest {
            max_wait_ms: FETCH_WAIT_MS.into(),
            min_bytes: 1,
            max_bytes: FETCH_BYTES,
            isolation_level: is_committed.into(),
            topics: vec![FetchTopic { topic: self.topic.name.clone(), topic_id: self.topic.id, partitions }],
            ..Default::default()
        };
        let version_max = if self.topic.id.is_zero() { VERSION_WITH_NAMES } else { i16::MAX };
        let response = broker.call_at_most(&request, version_max, Duration::from_millis(FETCH_WAIT_MS.into())).await?;
        self.site.connections.insert(leader, broker);
        let data = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
        let data = data.ok_or_else(|| refused(ErrorCode::RequestTimedOut))?;
        if data.error_code != 0 {
            return Err(refused(ErrorCode::from_code(data.error_code).unwrap_or(ErrorCode::UnknownServerError)));
        }
        let records = data.records.unwrap_or_default();
        // A quota or a slow bucket keeps records back, which says nothing about the log.
        if records.is_empty() && (!is_committed || offset.0 < data.last_stable_offset) {
            return Err(refused(ErrorCode::RequestTimedOut));
        }
        let earlier = data.aborted_transactions.iter().flatten().filter(|one| one.first_offset < offset.0);
        Ok((records, earlier.map(|one| (ProducerId(one.producer_id), Offset(one.first_offset))).collect()))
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
                    self.fetched = self.fetch(self.position, false).await?.0;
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
        Ok(self.fetch(offset, true).await?.1)
    }
}

const PATIENCE: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
const FETCH_BYTES: i32 = 1 << 20;
const FETCH_WAIT_MS: u16 = 500;
/// Later versions of Fetch name topics by id.
const VERSION_WITH_NAMES: i16 = 12;
