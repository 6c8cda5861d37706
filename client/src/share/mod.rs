//! Reading topics as a queue, as a member of a share group (KIP-932).

mod records;
mod session;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use thalweg_model::{ErrorCode, NodeId, PartitionIndex, TopicId, TopicName, TopicPartition};
use thalweg_wire::messages::share_fetch::{PartitionData, ShareFetchableTopicResponse};
use thalweg_wire::messages::{
    ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
};
use tokio::task::JoinSet;
use tracing::{debug, warn};

use crate::client::{Client, Lane, MetadataWatch, OwnerId};
use crate::consumer::topic_name;
use crate::error::{ClientError, Result};
use crate::member::{
    Assignment, Change, ChangeKind, Member, MemberConfig, MemberKind, PartitionIds, ServerGroup, Subscription, millis,
    new_member_id,
};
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
    member: Member,
    member_id: String,
    assignment: Assignment,
    /// A loss whose error a poll has returned. The next poll confirms it.
    change: Option<Change>,
    sessions: BTreeMap<NodeId, Session>,
    requests: JoinSet<(NodeId, Result<ShareFetchResponse>)>,
    /// Of every topic that was fetched: a response may arrive after the assignment has changed.
    names: BTreeMap<TopicId, TopicName>,
    /// When a broker that reported an error is asked again.
    retry_at: BTreeMap<NodeId, Instant>,
    /// Rotates the order in which brokers are asked.
    turn: usize,
    watch: MetadataWatch,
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
    /// The member leaves the group if there is no poll and no acknowledgement for this long.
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
        let member_id = new_member_id();
        let kind = MemberKind::ServerAssigned { member_id: member_id.clone(), group: ServerGroup::Share };
        let member = Member::start(client, MemberConfig { group_id, instance_id: None, kind, max_poll_interval });
        member.subscribe(Subscription { topics: config.topics.iter().cloned().collect(), pattern: None });
        let mut watch = client.watch_metadata();
        watch.set_topics(config.topics.iter().cloned());

        Ok(ShareConsumer {
            client: client.clone(),
            owner,
            config,
            member,
            member_id,
            assignment: Assignment::new(),
            change: None,
            sessions: BTreeMap::new(),
            requests: JoinSet::new(),
            names: BTreeMap::new(),
            retry_at: BTreeMap::new(),
            turn: rand::random::<u16>().into(),
            watch,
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

    /// Sends the acknowledgements made so far and acquires records; none if `timeout` passes.
    ///
    /// # Cancel safety
    /// Dropping the future loses nothing. A later poll returns the records that were acquired meanwhile.
    ///
    /// # Errors
    /// The group refuses the member, a topic may not be read, or a batch is corrupt.
    pub async fn poll(&mut self, timeout: Duration) -> Result<Vec<ShareRecord>> {
        let started = Instant::now();
        loop {
            self.follow_group()?;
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
                () = self.member.woken() => {}
                _ = self.watch.changed() => {}
                () = tokio::time::sleep(left.min(RETRY_PAUSE)) => {}
            }
        }
    }

    /// Notes the outcome of a record. The next poll, commit or close sends it.
    pub fn acknowledge(&mut self, record: &ShareRecord, outcome: Acknowledge) {
        self.member.activity().note();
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
    /// # Cancel safety
    /// Dropping the future loses nothing. The next commit sends what is left, and reports the outcome of both.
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
    /// # Cancel safety
    /// Once polled, all of this goes on if the future is dropped.
    ///
    /// # Errors
    /// As [`ShareConsumer::commit`]; the consumer is closed all the same.
    pub async fn close(self) -> Result<()> {
        tokio::spawn(self.shut_down()).await.unwrap_or(Err(ClientError::Closed))
    }

    async fn shut_down(mut self) -> Result<()> {
        let committed = self.commit().await;
        // Otherwise the brokers release the records when the connections close.
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, self.close_sessions()).await;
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

    fn follow_group(&mut self) -> Result<()> {
        let Some(mut change) = self.member.attend().change.take().or(self.change.take()) else { return Ok(()) };
        self.assignment = match &change.kind {
            ChangeKind::Assign(assignment, _) => assignment.clone(),
            // Locks belong to the sessions, which outlive a lost membership.
            ChangeKind::Lose(_) | ChangeKind::PrepareJoin { .. } => Assignment::new(),
        };
        let result = change.report();
        match result {
            Ok(()) => self.member.confirm(&change),
            Err(_) => self.change = Some(change),
        }
        result
    }

    fn assignment_by_leader(&mut self) -> BTreeMap<NodeId, PartitionIds> {
        let metadata = self.client.metadata();
        let mut by_leader: BTreeMap<NodeId, PartitionIds> = BTreeMap::new();
        for (tp, topic_id) in &self.assignment {
            if let Some((leader, _)) = metadata.leader(tp.topic.as_str(), tp.partition.0) {
                by_leader.entry(leader).or_default().insert((*topic_id, tp.partition.0));
                self.names.entry(*topic_id).or_insert_with(|| tp.topic.clone());
            } else {
                self.client.request_refresh();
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
                member_id: Some(self.member_id.clone()),
                max_wait_ms: millis(wait),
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
        (request.group_id, request.member_id) = (Some(self.config.group_id.clone()), Some(self.member_id.clone()));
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
            self.client.request_refresh();
        } else {
            self.fetch_error.get_or_insert(error);
        }
    }
}

impl Drop for ShareConsumer {
    fn drop(&mut self) {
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
