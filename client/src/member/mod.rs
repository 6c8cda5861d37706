//! Membership of a consumer group (KIP-848) or a share group (KIP-932): heartbeats in the background.

mod machine;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use thalweg_model::{ErrorCode, NodeId, PartitionIndex, TopicId, TopicName, TopicPartition};
use thalweg_wire::messages::consumer_group_heartbeat::TopicPartitions;
use thalweg_wire::messages::{ConsumerGroupHeartbeatRequest, ShareGroupHeartbeatRequest};
use tokio::sync::Notify;
use tracing::{debug, warn};

use crate::client::{Client, Lane, OwnerId};
use crate::error::{ClientError, Result};
use machine::{Heartbeat, MemberState};
pub(crate) use machine::{PartitionIds, Subscription, by_topic};

/// Shared by a consumer and the task that runs [`Member::keep_alive`].
#[derive(Debug)]
pub(crate) struct Member {
    client: Client,
    owner: OwnerId,
    config: MemberConfig,
    pub(crate) id: String,
    inner: Mutex<Inner>,
    /// Wakes the consumer's poll.
    pub(crate) changed: Notify,
    /// Sends the next heartbeat at once.
    pub(crate) due: Notify,
}

#[derive(Debug)]
pub(crate) struct MemberConfig {
    pub(crate) group_id: String,
    pub(crate) kind: MemberKind,
    pub(crate) max_poll_interval: Duration,
}

#[derive(Debug)]
pub(crate) enum MemberKind {
    Consumer { instance_id: Option<String>, assignor: Option<String>, rack: Option<String> },
    Share,
}

#[derive(Debug)]
pub(crate) struct Inner {
    pub(crate) state: MemberState,
    names: BTreeMap<TopicId, TopicName>,
    coordinator: Option<NodeId>,
    last_poll: Instant,
    failure: Option<ClientError>,
}

struct Response {
    epoch: i32,
    interval_ms: i32,
    assignment: Option<PartitionIds>,
}

impl Member {
    pub(crate) fn new(client: &Client, owner: OwnerId, config: MemberConfig) -> Arc<Member> {
        let inner = Inner {
            state: MemberState::default(),
            names: BTreeMap::new(),
            coordinator: None,
            last_poll: Instant::now(),
            failure: None,
        };
        Arc::new(Member {
            client: client.clone(),
            owner,
            config,
            // Kafka wants a UUID in the form of a topic id (KIP-1082).
            id: TopicId(rand::random()).to_base64(),
            inner: Mutex::new(inner),
            changed: Notify::new(),
            due: Notify::new(),
        })
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn subscribe(&self, subscription: Subscription) {
        let mut inner = self.lock();
        inner.last_poll = Instant::now();
        inner.state.subscribe(subscription);
        self.due.notify_one();
    }

    /// Notes a poll. If the membership was lost, calls `drop_partitions` and joins again.
    ///
    /// # Errors
    /// The coordinator refused a heartbeat. The next poll tries again, unless another instance has replaced this one.
    pub(crate) fn on_poll(&self, drop_partitions: impl FnOnce()) -> Result<()> {
        let mut inner = self.lock();
        inner.last_poll = Instant::now();
        if !inner.state.is_lost {
            return Ok(());
        }
        let failure = inner.failure.clone();
        inner.failure.take_if(|error| !matches!(error, ClientError::FencedInstance { .. }));
        drop(inner);
        drop_partitions();
        failure.map_or(Ok(()), Err)?;
        self.lock().state.rejoin();
        self.due.notify_one();
        Ok(())
    }

    /// Sends heartbeats until the task is aborted.
    pub(crate) async fn keep_alive(self: Arc<Member>) {
        let mut backoff = self.client.backoff();
        loop {
            let heartbeat = self.lock().state.next_heartbeat();
            let Some(heartbeat) = heartbeat else {
                self.due.notified().await;
                continue;
            };
            if self.lock().last_poll.elapsed() > self.config.max_poll_interval {
                warn!(group = self.config.group_id, "no poll within max_poll_interval, leaving the group");
                self.lock().state.lose();
                self.leave().await;
                continue;
            }
            match self.send(heartbeat).await {
                Ok(response) => {
                    self.lock().state.on_response(response.epoch, response.assignment);
                    let mut pause =
                        Duration::from_millis(response.interval_ms.max(INTERVAL_MS_MIN).unsigned_abs().into());
                    match tokio::time::timeout(CALL_TIMEOUT, self.resolve_names()).await {
                        Ok(Ok(true)) => backoff.reset(),
                        _ => pause = pause.min(backoff.next(rand::random())),
                    }
                    self.changed.notify_one();
                    let _ = tokio::time::timeout(pause, self.due.notified()).await;
                }
                Err(error) => {
                    self.on_error(error);
                    tokio::time::sleep(backoff.next(rand::random())).await;
                }
            }
        }
    }

    /// A static member keeps its partitions until its session ends.
    pub(crate) async fn leave(&self) {
        if self.lock().state.subscription().is_none() {
            return;
        }
        let epoch = if self.instance_id().is_some() { -2 } else { -1 };
        if let Ok(Err(error)) = tokio::time::timeout(CALL_TIMEOUT, self.send(Heartbeat { epoch, full: None })).await {
            debug!(group = self.config.group_id, %error, "could not leave");
        }
    }

    fn instance_id(&self) -> Option<&String> {
        match &self.config.kind {
            MemberKind::Consumer { instance_id, .. } => instance_id.as_ref(),
            MemberKind::Share => None,
        }
    }

    fn on_error(&self, error: ClientError) {
        debug!(group = self.config.group_id, %error, "heartbeat failed");
        let mut inner = self.lock();
        inner.coordinator = None;
        if !inner.state.on_error(error.code()) && !error.is_retriable() {
            inner.state.lose();
            inner.failure = Some(match (error.code(), self.instance_id()) {
                (Some(ErrorCode::FencedInstanceId), Some(instance)) => {
                    ClientError::FencedInstance { group: self.config.group_id.clone(), instance: instance.clone() }
                }
                _ => error,
            });
        }
        self.changed.notify_one();
    }

    async fn send(&self, heartbeat: Heartbeat) -> Result<Response> {
        let (group_id, member_id, member_epoch) = (self.config.group_id.clone(), self.id.clone(), heartbeat.epoch);
        let known = self.lock().coordinator;
        let node = match known {
            Some(node) => node,
            None => self.client.find_group_coordinator(&group_id).await?,
        };
        self.lock().coordinator = Some(node);
        // The two responses have the same fields.
        macro_rules! call {
            ($request:expr) => {{
                let response = self.client.call_node(node, Lane::Group(self.owner), &$request, Duration::ZERO).await?;
                let subject = || format!("group {}", self.config.group_id);
                ClientError::check(response.error_code, subject, response.error_message)?;
                let assignment = response.assignment.map(|assignment| {
                    let topics = assignment.topic_partitions.iter();
                    topics.flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id, *index))).collect()
                });
                Ok(Response { epoch: response.member_epoch, interval_ms: response.heartbeat_interval_ms, assignment })
            }};
        }
        let MemberKind::Consumer { instance_id, assignor, rack } = &self.config.kind else {
            let subscribed_topic_names = heartbeat.full.map(|(subscription, _)| subscription.topics);
            let request =
                ShareGroupHeartbeatRequest { group_id, member_id, member_epoch, rack_id: None, subscribed_topic_names };
            return call!(request);
        };
        let instance_id = instance_id.clone();
        let mut request =
            ConsumerGroupHeartbeatRequest { group_id, member_id, member_epoch, instance_id, ..Default::default() };
        if let Some((subscription, owned)) = heartbeat.full {
            let owned = by_topic(owned).map(|(topic_id, partitions)| TopicPartitions { topic_id, partitions });
            request.rebalance_timeout_ms = i32::try_from(self.config.max_poll_interval.as_millis()).unwrap_or(i32::MAX);
            request.subscribed_topic_names = Some(subscription.topics);
            request.subscribed_topic_regex = Some(subscription.pattern);
            request.topic_partitions = Some(owned.collect());
            (request.server_assignor, request.rack_id) = (assignor.clone(), rack.clone());
        }
        call!(request)
    }

    /// Looks up the names of newly assigned topics. Returns whether all are known.
    async fn resolve_names(&self) -> Result<bool> {
        let unknown = self.lock().unknown_topics();
        if unknown.is_empty() {
            return Ok(true);
        }
        let Subscription { mut topics, pattern } = self.lock().state.subscription().cloned().unwrap_or_default();
        if !pattern.is_empty() {
            let all = self.client.fetch_all_metadata().await?.topics.into_values();
            topics.extend(all.filter(|topic| unknown.contains(&topic.id)).map(|topic| topic.name));
        }
        let found = self.client.ask_topics(topics).await?.topics.into_values();
        let inner = &mut *self.lock();
        inner.names.extend(found.filter_map(|topic| Some((topic.id, TopicName::new(&topic.name).ok()?))));
        let used: BTreeSet<TopicId> = inner.state.target.union(&inner.state.owned).map(|(id, _)| *id).collect();
        inner.names.retain(|id, _| used.contains(id));
        Ok(inner.unknown_topics().is_empty())
    }
}

impl Inner {
    /// Leaves out the partitions of topics whose name is not known yet.
    pub(crate) fn named(&self, ids: &PartitionIds) -> BTreeMap<(TopicId, i32), TopicPartition> {
        let named = |&(id, index): &(TopicId, i32)| {
            Some(((id, index), TopicPartition::new(self.names.get(&id)?.clone(), PartitionIndex(index))))
        };
        ids.iter().filter_map(named).collect()
    }

    pub(crate) fn owned_topic_ids(&self) -> BTreeMap<String, TopicId> {
        let is_owned = |id: TopicId| self.state.owned.range((id, 0)..=(id, i32::MAX)).next().is_some();
        self.names.iter().filter(|(id, _)| is_owned(**id)).map(|(id, name)| (name.to_string(), *id)).collect()
    }

    pub(crate) fn set_owned(&mut self, owned: BTreeMap<(TopicId, i32), TopicPartition>) {
        self.state.set_owned(owned.keys().copied().collect());
        // A newer assignment may have removed these names meanwhile, and the next revocation needs them.
        self.names.extend(owned.into_iter().map(|((id, _), tp)| (id, tp.topic)));
    }

    fn unknown_topics(&self) -> BTreeSet<TopicId> {
        self.state.target.iter().map(|(id, _)| *id).filter(|id| !self.names.contains_key(id)).collect()
    }
}

const INTERVAL_MS_MIN: i32 = 10;
/// For calls that must not delay a heartbeat or a close for long.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
