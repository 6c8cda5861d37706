//! Reading topics as a queue, as a member of a share group (KIP-932).

mod records;
mod session;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use thalweg_model::{ErrorCode, NodeId, PartitionIndex, TopicId, TopicName, TopicPartition};
use thalweg_wire::messages::share_fetch::{PartitionData, ShareFetchableTopicResponse};
use thalweg_wire::messages::{
    ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
};
use tokio::task::{JoinHandle, JoinSet};
use tracing::{debug, warn};

use crate::client::{Client, Lane, OwnerId};
use crate::consumer::topic_name;
use crate::error::{ClientError, Result};
use crate::member::{Member, MemberConfig, MemberKind, PartitionIds, Subscription};
use records::Source;
pub use records::{Acknowledge, ShareRecord};
use session::Session;

/// A worker of a share group. Any number of workers read the same partitions, and each record is locked for one of them.
///
/// Delivery is at least once. The start position, lock duration, delivery limit and isolation level are in the group's
/// configuration.
///
/// ```no_run
/// # async fn example(client: thalweg_client::Client) -> thalweg_client::Result<()> {
/// use thalweg_client::{Acknowledge, ShareConfig, ShareConsumer};
///
/// let mut worker = ShareConsumer::new(&client, ShareConfig::new("mailers", ["mail"]))?;
/// for job in worker.poll(std::time::Duration::from_secs(10)).await? {
///     let outcome = if job.record.value.is_some() { Acknowledge::Accept } else { Acknowledge::Reject };
///     worker.acknowledge(&job, outcome);
/// }
/// worker.commit().await?;
/// worker.close().await
/// # }
/// ```
#[derive(Debug)]
pub struct ShareConsumer {
    client: Client,
    owner: OwnerId,
    config: ShareConfig,
    member: Arc<Member>,
    heartbeats: JoinHandle<()>,
    sessions: BTreeMap<NodeId, Session>,
    requests: JoinSet<(NodeId, Result<ShareFetchResponse>)>,
    /// Of every topic that was fetched: a response may arrive after the assignment has changed.
    names: BTreeMap<TopicId, TopicName>,
    /// When a broker that reported an error is asked again.
    retry_at: BTreeMap<NodeId, Instant>,
    /// Rotates the order in which brokers are asked.
    turn: usize,
    metadata_refresh: JoinSet<()>,
    ready: Vec<ShareRecord>,
    lock_duration: Option<Duration>,
    fetch_error: Option<ClientError>,
    acknowledge_error: Option<ClientError>,
}

/// Settings of a [`ShareConsumer`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ShareConfig {
    pub group_id: String,
    pub topics: Vec<String>,
    /// The most records that one fetch acquires from one broker. They should be processed within the lock duration.
    pub record_count_max: i32,
    /// Whether a fetch may exceed `record_count_max` to end at a batch boundary, which saves sending a batch twice.
    /// If not, the brokers are also asked one at a time, so that no record is acquired beyond those that a poll returns.
    pub acquires_whole_batches: bool,
    /// How long a broker waits for records.
    pub fetch_wait: Duration,
    /// Of one response. A larger batch still arrives, alone.
    pub fetch_bytes_max: i32,
    /// The member leaves the group if there is no poll for this long.
    pub max_poll_interval: Duration,
}

impl ShareConfig {
    pub fn new(group_id: impl Into<String>, topics: impl IntoIterator<Item = impl Into<String>>) -> ShareConfig {
        ShareConfig {
            group_id: group_id.into(),
            topics: topics.into_iter().map(Into::into).collect(),
            record_count_max: 500,
            acquires_whole_batches: true,
            fetch_wait: Duration::from_millis(500),
            fetch_bytes_max: 50 << 20,
            max_poll_interval: Duration::from_secs(300),
        }
    }
}

impl ShareConsumer {
    /// Joins the group in the background.
    ///
    /// # Errors
    /// There is no topic, a topic name is invalid, or `record_count_max` is below 1.
    pub fn new(client: &Client, config: ShareConfig) -> Result<ShareConsumer> {
        if config.topics.is_empty() || config.record_count_max < 1 {
            return Err(ClientError::InvalidUse {
                what: "this share consumer could not acquire any record".to_owned(),
                remedy: "name a topic, and set record_count_max to at least 1".to_owned(),
            });
        }
        config.topics.iter().try_for_each(|topic| topic_name(topic).map(drop))?;
        let owner = client.new_owner();
        let (group_id, max_poll_interval) = (config.group_id.clone(), config.max_poll_interval);
        let member = Member::new(client, owner, MemberConfig { group_id, kind: MemberKind::Share, max_poll_interval });
        member.subscribe(Subscription { topics: config.topics.clone(), pattern: String::new() });
        Ok(ShareConsumer {
            client: client.clone(),
            owner,
            config,
            heartbeats: tokio::spawn(Arc::clone(&member).keep_alive()),
            member,
            sessions: BTreeMap::new(),
            requests: JoinSet::new(),
            names: BTreeMap::new(),
            retry_at: BTreeMap::new(),
            turn: rand::random::<u16>().into(),
            metadata_refresh: JoinSet::new(),
            ready: Vec::new(),
            lock_duration: None,
            fetch_error: None,
            acknowledge_error: None,
        })
    }

    /// How long acquired records stay locked; `None` before the first fetch has returned.
    pub fn lock_duration(&self) -> Option<Duration> {
        self.lock_duration
    }

    /// Changes [`ShareConfig::record_count_max`] for later fetches. Values below 1 count as 1.
    pub fn set_record_count_max(&mut self, count: i32) {
        self.config.record_count_max = count.max(1);
    }

    /// Sends the acknowledgements made so far and acquires records; none if `timeout` passes. Dropping the future loses nothing.
    ///
    /// # Errors
    /// The group refuses the member, a topic may not be read, or a batch is corrupt.
    pub async fn poll(&mut self, timeout: Duration) -> Result<Vec<ShareRecord>> {
        let started = Instant::now();
        loop {
            // Locks belong to the sessions, which outlive a lost membership.
            self.member.on_poll(|| {})?;
            while let Some(Ok((node, response))) = self.requests.try_join_next() {
                self.on_response(node, response);
            }
            self.fetch_error.take().map_or(Ok(()), Err)?;
            if self.ready.is_empty() {
                self.send_fetches();
            }
            self.send_acknowledgements();
            let left = timeout.saturating_sub(started.elapsed());
            if !self.ready.is_empty() || left.is_zero() {
                return Ok(std::mem::take(&mut self.ready));
            }
            tokio::select! {
                biased;
                Some(Ok((node, response))) = self.requests.join_next() => self.on_response(node, response),
                () = self.member.changed.notified() => {}
                () = tokio::time::sleep(left.min(RETRY_PAUSE)) => {}
            }
        }
    }

    /// Notes the outcome of a record. The next poll, commit or close sends it.
    pub fn acknowledge(&mut self, record: &ShareRecord, outcome: Acknowledge) {
        let (Source { node, session_number, topic_id }, offset) = (record.source, record.record.offset);
        match self.sessions.get_mut(&node).filter(|session| session.number == session_number) {
            Some(session) => session.acknowledge((topic_id, record.tp.partition.0), offset..=offset, outcome as i8),
            None => {
                let code = ErrorCode::ShareSessionNotFound.code();
                self.fail_acknowledgement(ClientError::from_code(
                    code,
                    format!("acknowledgement in {}", record.tp),
                    None,
                ));
            }
        }
    }

    /// Waits until the brokers have confirmed all acknowledgements since the last commit, including those sent by a poll.
    ///
    /// # Errors
    /// At least one was not confirmed, for example because its lock had expired or its leader changed. Those records may be
    /// delivered again. The consumer remains usable.
    pub async fn commit(&mut self) -> Result<()> {
        while self.sessions.values().any(Session::has_unconfirmed) {
            self.send_acknowledgements();
            self.receive().await?;
        }
        self.acknowledge_error.take().map_or(Ok(()), Err)
    }

    /// Commits, releases the records that were not acknowledged, and leaves the group.
    ///
    /// # Errors
    /// As [`ShareConsumer::commit`]; the consumer is closed all the same.
    pub async fn close(mut self) -> Result<()> {
        let committed = self.commit().await;
        // Otherwise the brokers release the records when the connections close.
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, self.close_sessions()).await;
        self.heartbeats.abort();
        self.member.leave().await;
        committed
    }

    async fn close_sessions(&mut self) {
        while self.receive().await.is_ok() {}
        for (node, mut session) in std::mem::take(&mut self.sessions) {
            if session.is_open() {
                self.send_acknowledge(
                    node,
                    ShareAcknowledgeRequest { share_session_epoch: -1, ..session.acknowledge_request() },
                );
            }
        }
        while self.requests.join_next().await.is_some() {}
    }

    async fn receive(&mut self) -> Result<()> {
        let Some(Ok((node, response))) = self.requests.join_next().await else { return Err(ClientError::Closed) };
        self.on_response(node, response);
        Ok(())
    }

    fn assignment_by_leader(&mut self) -> BTreeMap<NodeId, PartitionIds> {
        let assigned = {
            let inner = self.member.lock();
            inner.named(&inner.state.target)
        };
        let metadata = self.client.metadata();
        let mut by_leader: BTreeMap<NodeId, PartitionIds> = BTreeMap::new();
        for (id, tp) in assigned {
            if let Some((leader, _)) = metadata.leader(tp.topic.as_str(), tp.partition.0) {
                by_leader.entry(leader).or_default().insert(id);
                self.names.entry(id.0).or_insert(tp.topic);
            } else {
                self.refresh_metadata();
            }
        }
        by_leader
    }

    fn send_fetches(&mut self) {
        self.retry_at.retain(|_, at| *at > Instant::now());
        let mut leaders: Vec<_> = self.assignment_by_leader().into_iter().collect();
        let (leader_count, is_serial) = (leaders.len().max(1), !self.config.acquires_whole_batches);
        leaders.rotate_left(self.turn % leader_count);
        // A broker without records must not delay the others for long.
        let wait = if is_serial && leader_count > 1 {
            self.config.fetch_wait.min(SERIAL_WAIT)
        } else {
            self.config.fetch_wait
        };
        for (node, wanted) in leaders {
            if is_serial && !self.requests.is_empty() {
                break;
            }
            self.turn = self.turn.wrapping_add(1);
            let session = self.sessions.entry(node).or_default();
            if session.in_flight.is_some() || self.retry_at.contains_key(&node) || !session.can_fetch(&wanted) {
                continue;
            }
            let (client, lane) = (self.client.clone(), Lane::Fetch(self.owner));
            let request = ShareFetchRequest {
                group_id: Some(self.config.group_id.clone()),
                member_id: Some(self.member.id.clone()),
                max_wait_ms: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
                min_bytes: 1,
                max_bytes: self.config.fetch_bytes_max,
                max_records: self.config.record_count_max,
                batch_size: self.config.record_count_max,
                share_acquire_mode: i8::from(!self.config.acquires_whole_batches),
                ..session.fetch_request(wanted)
            };
            self.requests.spawn(async move { (node, client.call_node(node, lane, &request, wait).await) });
        }
    }

    fn send_acknowledgements(&mut self) {
        let idle = self.sessions.iter_mut().filter(|(_, session)| session.in_flight.is_none() && session.has_pending());
        let requests: Vec<_> = idle.map(|(node, session)| (*node, session.acknowledge_request())).collect();
        for (node, request) in requests {
            self.send_acknowledge(node, request);
        }
    }

    fn send_acknowledge(&mut self, node: NodeId, mut request: ShareAcknowledgeRequest) {
        (request.group_id, request.member_id) = (Some(self.config.group_id.clone()), Some(self.member.id.clone()));
        let (client, lane) = (self.client.clone(), Lane::Fetch(self.owner));
        self.requests.spawn(async move {
            (node, client.call_node(node, lane, &request, Duration::ZERO).await.map(as_fetch_response))
        });
    }

    fn on_response(&mut self, node: NodeId, response: Result<ShareFetchResponse>) {
        let response = response.and_then(|mut response| {
            let subject = || format!("share group {}", self.config.group_id);
            ClientError::check(response.error_code, subject, response.error_message.take()).map(|()| response)
        });
        let session = self.sessions.entry(node).or_default();
        match response {
            Ok(response) => {
                session.in_flight = None;
                let session_number = session.number;
                if let Ok(ms @ 1..) = u64::try_from(response.acquisition_lock_timeout_ms) {
                    self.lock_duration = Some(Duration::from_millis(ms));
                }
                for ShareFetchableTopicResponse { topic_id, partitions } in response.responses {
                    for data in partitions {
                        self.on_partition(Source { node, session_number, topic_id }, data);
                    }
                }
            }
            Err(error) => {
                let had_unconfirmed = session.has_unconfirmed();
                session.restart();
                self.ready.retain(|record| record.source.node != node);
                if had_unconfirmed {
                    self.fail_acknowledgement(error.clone());
                }
                self.fail_fetch(node, error);
            }
        }
    }

    fn on_partition(&mut self, source: Source, mut data: PartitionData) {
        let Some(topic) = self.names.get(&source.topic_id) else { return };
        let tp = TopicPartition::new(topic.clone(), PartitionIndex(data.partition_index));
        let message = data.acknowledge_error_message.take();
        if let Err(error) =
            ClientError::check(data.acknowledge_error_code, || format!("acknowledgement in {tp}"), message)
        {
            self.fail_acknowledgement(error);
        }
        let session = self.sessions.entry(source.node).or_default();
        let unpacked = ClientError::check(data.error_code, || tp.to_string(), data.error_message.take())
            .and_then(|()| records::unpack(&tp, source, data, session, &mut self.ready));
        if let Err(error) = unpacked {
            self.fail_fetch(source.node, error);
        }
    }

    fn fail_acknowledgement(&mut self, error: ClientError) {
        if self.acknowledge_error.is_none() {
            warn!(group = self.config.group_id, %error, "acknowledgements were not confirmed; records may be delivered again");
            self.acknowledge_error = Some(error);
        }
    }

    fn fail_fetch(&mut self, node: NodeId, error: ClientError) {
        self.retry_at.insert(node, Instant::now() + RETRY_PAUSE);
        if error.is_retriable() || error.code() == Some(ErrorCode::FencedStateEpoch) {
            debug!(%node, %error, "share request failed, trying again");
            self.refresh_metadata();
        } else {
            self.fetch_error.get_or_insert(error);
        }
    }

    /// In the background, at most once in [`RETRY_PAUSE`].
    fn refresh_metadata(&mut self) {
        while self.metadata_refresh.try_join_next().is_some() {}
        if self.metadata_refresh.is_empty() {
            let (client, topics) = (self.client.clone(), self.config.topics.clone());
            self.metadata_refresh.spawn(async move {
                if let Err(error) = client.ask_topics(topics).await {
                    debug!(%error, "no fresh metadata");
                }
                tokio::time::sleep(RETRY_PAUSE).await;
            });
        }
    }
}

impl Drop for ShareConsumer {
    fn drop(&mut self) {
        self.heartbeats.abort();
        self.client.release(self.owner);
    }
}

fn as_fetch_response(response: ShareAcknowledgeResponse) -> ShareFetchResponse {
    let responses = response.responses.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|partition| PartitionData {
            partition_index: partition.partition_index,
            acknowledge_error_code: partition.error_code,
            acknowledge_error_message: partition.error_message,
            ..PartitionData::default()
        });
        ShareFetchableTopicResponse { topic_id: topic.topic_id, partitions: partitions.collect() }
    });
    ShareFetchResponse {
        error_code: response.error_code,
        error_message: response.error_message,
        acquisition_lock_timeout_ms: response.acquisition_lock_timeout_ms,
        responses: responses.collect(),
        ..ShareFetchResponse::default()
    }
}

const RETRY_PAUSE: Duration = Duration::from_millis(100);
const SERIAL_WAIT: Duration = Duration::from_millis(50);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
