//! Sends a copier's metadata and fetch requests to the link's source.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_calls::link::fetch::LinkSource;
use thalweg_client::raw::Connection;
use thalweg_client::{ClientError, Metadata, TopicInfo};
use thalweg_model::{ErrorCode, NodeId, Offset, TopicName};
use thalweg_proto::v1::LinkRecord;
use thalweg_wire::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use thalweg_wire::messages::{FetchRequest, ListOffsetsRequest};
use tokio::sync::OnceCell;

use crate::link::Links;
use crate::machine::link::copy::session::{SourceSession, TOPIC_ID_VERSION};
use crate::machine::link::copy::{Answer, Read, SourceTopic};
use crate::machine::replication::catch_up_pace::{Backlog, BacklogReader};

pub(super) struct SourceReader {
    links: Arc<Links>,
    link: Arc<LinkRecord>,
    source: OnceCell<LinkSource>,
    /// Those without a fetch in flight.
    connections: Mutex<BTreeMap<NodeId, (Connection, SourceSession)>>,
}

impl SourceReader {
    pub(super) fn new(links: Arc<Links>, link: Arc<LinkRecord>) -> SourceReader {
        SourceReader { links, link, source: OnceCell::new(), connections: Mutex::default() }
    }

    pub(super) fn disconnect(&self) {
        self.connections.lock().clear();
    }

    pub(super) async fn look_up(&self, topics: Vec<TopicName>) -> Result<BTreeMap<String, SourceTopic>, String> {
        let names: Vec<String> = topics.iter().map(ToString::to_string).collect();
        let metadata = self.source().await?.look_up(&names).await.map_err(|error| failed(&error))?;
        Ok(metadata.topics.iter().map(|(name, topic)| (name.clone(), source_topic(&metadata, topic))).collect())
    }

    /// An error closes the connection, and the next fetch opens another.
    pub(super) async fn fetch(
        &self,
        node: NodeId,
        reads: Vec<Read>,
        may_wait: bool,
    ) -> Result<Vec<Option<Answer>>, String> {
        let known = self.connections.lock().remove(&node);
        let (broker, mut session) = match known {
            Some(known) => known,
            None => {
                (self.source().await?.connect(node).await.map_err(|error| failed(&error))?, SourceSession::default())
            }
        };
        let answers = fetch(&broker, &mut session, &reads, if may_wait { FETCH_WAIT } else { Duration::ZERO }).await?;
        self.connections.lock().insert(node, (broker, session));
        if let Some(pause) = self.pause_for_producers(node, &reads, &answers) {
            tokio::time::sleep(pause).await;
        }
        Ok(answers)
    }

    fn pause_for_producers(&self, source: NodeId, reads: &[Read], answers: &[Option<Answer>]) -> Option<Duration> {
        let piece = reads.iter().zip(answers).filter_map(|(read, answer)| {
            let Some(Answer::Records { end, records, .. }) = answer else { return None };
            let backlog = Backlog { partition: read.ticket.key, record_count: end.0.saturating_sub(read.offset.0) };
            (records.len() >= BACKLOG_BYTES_MIN).then_some(backlog)
        });
        let (manager, name) = (&self.links.manager, self.link.name.clone());
        manager.produce_latency.pause(manager.clock.mono(), BacklogReader::Link { name, source }, piece)
    }

    async fn source(&self) -> Result<&LinkSource, String> {
        let connect = || async {
            self.links.connect(&self.link).await.map(|client| LinkSource::new(&client, &self.link.source_cluster_id))
        };
        self.source.get_or_try_init(connect).await
    }
}

fn source_topic(metadata: &Metadata, topic: &TopicInfo) -> SourceTopic {
    match topic.error {
        Some(code) => SourceTopic::Error(refusal(code)),
        None => {
            let leaders = topic.partitions.iter().map(|partition| metadata.leader(&topic.name, partition.index));
            SourceTopic::Found { id: topic.id, leaders: leaders.collect() }
        }
    }
}

async fn fetch(
    broker: &Connection,
    session: &mut SourceSession,
    reads: &[Read],
    wait: Duration,
) -> Result<Vec<Option<Answer>>, String> {
    let version_max = if reads.iter().any(|read| read.source_id.is_zero()) { TOPIC_ID_VERSION - 1 } else { i16::MAX };
    let version = broker.version_of::<FetchRequest>(version_max).map_err(|error| failed(&error))?;
    let request = session.request(version, reads, wait);
    let response = broker.call_at_most(&request, version, wait).await.map_err(|error| failed(&error))?;
    let (mut answers, mut out_of_range) = (Vec::with_capacity(reads.len()), Vec::new());
    for reply in session.replies(reads, &response).map_err(refusal)? {
        if reply.as_ref().is_err_and(|code| *code == ErrorCode::OffsetOutOfRange.code()) {
            out_of_range.push(answers.len());
        }
        answers.push(reply.unwrap_or_else(|code| Some(Answer::Error(refusal(code)))));
    }
    if !out_of_range.is_empty() {
        // Kafka's error names neither end of the log.
        let asked: Vec<&Read> = out_of_range.iter().map(|place| &reads[*place]).collect();
        let (starts, ends) =
            (list_offsets(broker, &asked, EARLIEST).await?, list_offsets(broker, &asked, LATEST).await?);
        for (place, (start, end)) in out_of_range.into_iter().zip(starts.into_iter().zip(ends)) {
            if let Some((start, end)) = start.zip(end) {
                answers[place] = Some(Answer::OutOfRange { start, end });
            }
        }
    }
    Ok(answers)
}

async fn list_offsets(broker: &Connection, reads: &[&Read], timestamp: i64) -> Result<Vec<Option<Offset>>, String> {
    let mut topics: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
    for read in reads {
        let (partition_index, current_leader_epoch) = (read.ticket.key.1.0, read.source_epoch.0);
        let partition = ListOffsetsPartition { partition_index, current_leader_epoch, timestamp };
        topics.entry(read.topic.as_str()).or_default().push(partition);
    }
    let topics = topics.into_iter().map(|(name, partitions)| ListOffsetsTopic { name: name.to_owned(), partitions });
    let request =
        ListOffsetsRequest { replica_id: -1, isolation_level: 0, topics: topics.collect(), timeout_ms: 5_000 };
    let response = broker.call_at_most(&request, i16::MAX, Duration::ZERO).await.map_err(|error| failed(&error))?;
    let mut found = BTreeMap::new();
    for topic in &response.topics {
        let listed = topic.partitions.iter().filter(|listed| listed.error_code == 0 && listed.offset >= 0);
        found.extend(listed.map(|listed| ((topic.name.as_str(), listed.partition_index), Offset(listed.offset))));
    }
    Ok(reads.iter().map(|read| found.get(&(read.topic.as_str(), read.ticket.key.1.0)).copied()).collect())
}

fn refusal(code: i16) -> String {
    match ErrorCode::from_code(code) {
        Some(ErrorCode::TopicAuthorizationFailed) => {
            "the source denies the link's user this topic; allow Read and Describe on it there".to_owned()
        }
        Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId) => {
            "the source does not have this partition".to_owned()
        }
        Some(code) => format!("the source responds with {}", code.name()),
        None => format!("the source responds with the unknown error {code}"),
    }
}

/// The source chooses a part of the text.
fn failed(error: &ClientError) -> String {
    format!("cannot read from the source: {:.400}", error.to_string())
}

const FETCH_WAIT: Duration = Duration::from_millis(400);
/// A partition that yields less is read at its end.
const BACKLOG_BYTES_MIN: usize = 1 << 20;
const EARLIEST: i64 = -2;
const LATEST: i64 = -1;
