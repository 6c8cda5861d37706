//! The task that drives a member's machines. It waits in one place, so no request holds up another.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use thalweg_model::{Backoff, ErrorCode, MonoTime, TopicPartition};
use tokio::sync::{mpsc, oneshot};
use tracing::{debug, warn};

use super::classic::{Classic, Request, Synced};
use super::commits::{Commits, Outcome};
use super::handover::Handover;
use super::join::Joined;
use super::server_assigned::{self, ServerAssigned};
use super::{Command, Coordinator, Generation, Mailbox, MemberConfig, MemberKind, ServerGroup, Subscription};
use crate::client::MetadataWatch;
use crate::error::{ClientError, Result};
use crate::metadata::Metadata;

pub(super) struct Task {
    coordinator: Arc<Coordinator>,
    mailbox: Arc<Mailbox>,
    watch: MetadataWatch,
    subscription: Option<Subscription>,
    protocol: Protocol,
    handover: Handover,
    commits: Commits<oneshot::Sender<Result<()>>>,

    membership_call: Call<Result<Response>>,
    commit_call: Call<(Generation, BTreeMap<TopicPartition, Outcome>)>,
    /// Finds a pattern's matches, or the names of assigned topic ids.
    topics_call: Call<Result<Metadata>>,

    published_number: u64,
    active_at: MonoTime,
    tick_at: MonoTime,
    refresh_ids_at: MonoTime,
}

enum Protocol {
    Classic(Classic),
    ServerAssigned(ServerAssigned, ServerGroup),
}

enum Response {
    Joined(Joined),
    Synced(Synced),
    ClassicHeartbeat,
    Heartbeat(server_assigned::Response),
    Left,
}

/// At most one request of a kind, and the pause before the next.
struct Call<T> {
    in_flight: Option<BoxFuture<'static, T>>,
    not_before: MonoTime,
    backoff: Backoff,
}

impl Task {
    pub(super) fn new(config: MemberConfig, coordinator: Arc<Coordinator>, mailbox: Arc<Mailbox>) -> Task {
        let client = coordinator.client.clone();
        let now = client.clock().mono();
        Task {
            coordinator,
            mailbox,
            watch: client.watch_metadata(),
            subscription: None,
            protocol: match config.kind {
                MemberKind::Classic(config) => Protocol::Classic(Classic::new(config)),
                MemberKind::ServerAssigned { member_id, group } => {
                    Protocol::ServerAssigned(ServerAssigned::new(member_id), group)
                }
            },
            handover: Handover::default(),
            commits: Commits::new(),
            membership_call: Call::new(client.backoff()),
            commit_call: Call::new(client.backoff()),
            topics_call: Call::new(client.backoff()),
            published_number: 0,
            active_at: now,
            tick_at: now,
            refresh_ids_at: now,
        }
    }

    pub(super) async fn run(mut self, mut commands: mpsc::UnboundedReceiver<Command>) {
        let (mut is_open, mut leave_reply) = (true, None);
        loop {
            let now = self.now();
            self.advance(now);
            if !is_open && self.commits.is_idle() {
                break;
            }

            let pause = self.wake_at(now).since(now);
            tokio::select! {
                biased;
                response = self.membership_call.response() => self.on_membership_response(response),
                (generation, outcomes) = self.commit_call.response() => self.on_committed(&generation, &outcomes),
                found = self.topics_call.response() => self.on_topics(found),
                metadata = self.watch.changed() => self.protocol.on_metadata(&metadata),
                command = commands.recv(), if is_open => match command {
                    Some(Command::Subscribe(subscription)) => self.subscribe(subscription),
                    Some(Command::Confirm { change_number }) => self.handover.confirm(change_number),
                    Some(Command::Commit(commit, reply)) => {
                        let deadline = self.now().plus(self.coordinator.client.config().request_timeout);
                        self.commits.push(commit, reply, deadline);
                    }
                    Some(Command::Leave(reply)) => (is_open, leave_reply) = (false, Some(reply)),
                    None => is_open = false,
                },
                () = tokio::time::sleep(pause) => {}
            }
        }

        let Some(reply) = leave_reply else { return };
        let may_return = matches!(self.protocol, Protocol::Classic(_)) && self.coordinator.instance_id.is_some();
        if self.subscription.is_some() && !may_return {
            // A request that is not polled any more could hold the lock of a connection that is being opened.
            self.commit_call.in_flight = None;
            self.leave("the consumer is being closed");
            let _ = self.membership_call.response().await;
        }
        let _ = reply.send(());
    }

    /// Starts whatever is due, and publishes the outcome.
    fn advance(&mut self, now: MonoTime) {
        self.check_activity(now);
        match &mut self.protocol {
            Protocol::Classic(member) => member.reconcile(&mut self.handover),
            Protocol::ServerAssigned(member, _) => member.reconcile(&mut self.handover),
        }
        self.send_membership_request(now);
        self.send_topics_request(now);
        self.send_commit(now);
        self.publish();
    }

    fn wake_at(&self, now: MonoTime) -> MonoTime {
        let pauses = [self.membership_call.not_before, self.topics_call.not_before];
        let times = pauses.into_iter().chain(self.protocol.heartbeat_at()).chain(self.commits.send_at());
        times.filter(|at| *at > now).fold(self.tick_at, MonoTime::min)
    }

    fn check_activity(&mut self, now: MonoTime) {
        let limit = self.coordinator.max_poll_interval;
        if self.mailbox.activity.take() {
            self.active_at = now;
        }
        if now >= self.tick_at {
            self.tick_at = now.plus((limit / 4).clamp(TICK_MIN, TICK_MAX));
            self.mailbox.request_attention();
        }
        if now.since(self.active_at) > limit && self.protocol.heartbeat_at().is_some() {
            warn!(group = self.coordinator.group_id, "no poll within max_poll_interval, leaving the group");
            self.leave("max_poll_interval has passed without a poll");
        }
    }

    fn publish(&mut self) {
        let is_stable = match &self.protocol {
            Protocol::Classic(member) => member.is_stable(),
            Protocol::ServerAssigned(member, _) => member.is_stable(&self.handover),
        };
        let mut status = self.mailbox.status();
        status.generation = is_stable.then(|| self.protocol.generation().clone());
        if let Some(change) = self.handover.waiting().filter(|change| change.number != self.published_number) {
            (self.published_number, status.change) = (change.number, Some(change.clone()));
            self.mailbox.request_attention();
        }
        drop(status);

        // After the status, so that the poll which follows a refused commit finds the loss.
        for (reply, result) in self.commits.take_finished() {
            match reply.send(result) {
                Ok(()) => self.mailbox.request_attention(),
                Err(Ok(())) => {}
                Err(Err(error)) => warn!(group = self.coordinator.group_id, %error, "positions not committed"),
            }
        }
    }

    fn subscribe(&mut self, subscription: Subscription) {
        self.topics_call.in_flight = None;
        if let Protocol::Classic(member) = &mut self.protocol {
            member.subscribe(&subscription.topics);
            let max_age = self.coordinator.client.config().metadata_max_age;
            let pause = if subscription.topics.is_empty() { max_age.min(NO_MATCH_PAUSE) } else { max_age };
            self.topics_call.not_before = self.now().plus(pause);
        }
        self.subscription = Some(subscription);
    }

    fn send_membership_request(&mut self, now: MonoTime) {
        let Some(subscription) = self.subscription.as_ref().filter(|_| self.membership_call.is_free(now)) else {
            return;
        };
        let (coordinator, call) = (Arc::clone(&self.coordinator), &mut self.membership_call);
        match &mut self.protocol {
            Protocol::Classic(member) => match member.next_request(&self.handover, now) {
                Some(Request::Heartbeat(generation)) => call.start(async move {
                    coordinator.classic_heartbeat(generation).await.map(|()| Response::ClassicHeartbeat)
                }),
                Some(Request::Join(join)) => {
                    let config = member.config.clone();
                    call.start(async move { coordinator.join(config, join).await.map(Response::Joined) });
                }
                None => {}
            },
            Protocol::ServerAssigned(member, group) => {
                if let Some(heartbeat) = member.next_heartbeat(subscription, &self.handover, now) {
                    let group = group.clone();
                    call.start(async move { coordinator.heartbeat(group, heartbeat).await.map(Response::Heartbeat) });
                }
            }
        }
    }

    fn on_membership_response(&mut self, response: Result<Response>) {
        let (now, coordinator) = (self.now(), Arc::clone(&self.coordinator));
        let response = match response {
            Ok(response) => response,
            Err(error) => return self.on_membership_error(error),
        };
        if !matches!(response, Response::Joined(_)) {
            self.membership_call.backoff.reset();
        }

        match (&mut self.protocol, response) {
            (Protocol::Classic(member), Response::Joined(Joined::NeedsId(id))) => member.generation.member_id = id,
            (Protocol::Classic(member), Response::Joined(Joined::Accepted(joined))) => {
                member.generation =
                    Generation { member_id: joined.member_id.clone(), generation_id: joined.generation_id };
                self.membership_call.start(async move { coordinator.sync(*joined).await.map(Response::Synced) });
            }
            (Protocol::Classic(member), Response::Synced(synced)) => {
                self.watch.set_topics(synced.counts.keys().cloned());
                member.on_synced(synced, &mut self.handover, now);
                member.on_metadata(&coordinator.client.metadata());
            }
            (Protocol::Classic(member), Response::ClassicHeartbeat) => member.on_heartbeat(now),
            (Protocol::ServerAssigned(member, _), Response::Heartbeat(response)) => member.on_response(response, now),
            (Protocol::Classic(_), Response::Heartbeat(_) | Response::Left) | (Protocol::ServerAssigned(..), _) => {}
        }
    }

    fn on_membership_error(&mut self, error: ClientError) {
        debug!(group = self.coordinator.group_id, %error, "a group request failed");
        let now = self.now();
        if error.code() == Some(ErrorCode::RebalanceInProgress) {
            self.membership_call.backoff.reset();
        }
        self.membership_call.back_off(now);
        match &mut self.protocol {
            Protocol::Classic(member) => member.on_error(error, &mut self.handover, now),
            Protocol::ServerAssigned(member, _) => member.on_error(error, &mut self.handover),
        }
    }

    /// Replaces the request in flight. If this one fails, the coordinator removes the member when its session ends.
    fn leave(&mut self, reason: &'static str) {
        let coordinator = Arc::clone(&self.coordinator);
        let request = match &mut self.protocol {
            Protocol::Classic(member) => {
                let member_id = member.leave(&mut self.handover);
                async move { coordinator.classic_leave(member_id, reason).await }.boxed()
            }
            Protocol::ServerAssigned(member, group) => {
                member.lose(None, &mut self.handover);
                let (group, member_id) = (group.clone(), member.generation.member_id.clone());
                async move { coordinator.leave(group, member_id).await }.boxed()
            }
        };
        self.membership_call.start(async {
            if let Ok(Err(error)) = tokio::time::timeout(LEAVE_TIMEOUT, request).await {
                debug!(%error, "could not leave the group");
            }
            Ok(Response::Left)
        });
    }

    fn send_topics_request(&mut self, now: MonoTime) {
        let Some(subscription) = self.subscription.as_ref().filter(|_| self.topics_call.is_free(now)) else { return };
        let is_needed = match &self.protocol {
            Protocol::Classic(_) => subscription.pattern.is_some(),
            Protocol::ServerAssigned(member, _) => member.lacks_names(),
        };
        if !is_needed {
            return self.topics_call.backoff.reset();
        }

        let client = self.coordinator.client.clone();
        if subscription.pattern.is_some() {
            self.topics_call.start(async move { client.fetch_all_metadata().await });
        } else {
            let topics = subscription.topics.iter().cloned().collect();
            self.topics_call.start(async move { client.ask_topics(topics).await });
        }
    }

    fn on_topics(&mut self, found: Result<Metadata>) {
        self.topics_call.back_off(self.now());
        match (found, &mut self.protocol) {
            (Err(error), _) => debug!(%error, "no fresh metadata"),
            (Ok(found), Protocol::ServerAssigned(member, _)) => member.on_metadata(&found),
            (Ok(found), Protocol::Classic(_)) => {
                if let Some(pattern) = self.subscription.as_ref().and_then(|old| old.pattern.clone()) {
                    self.subscribe(Subscription { topics: pattern.matches_in(&found), pattern: Some(pattern) });
                }
            }
        }
    }

    fn send_commit(&mut self, now: MonoTime) {
        if let Some(code) = self.handover.lost_by {
            let subject = format!("commit for group {}", self.coordinator.group_id);
            self.commits.fail_all(&ClientError::from_code(code.code(), subject, None));
        }
        let Some(positions) = self.commits.next_request(now) else { return };

        let generation = match self.subscription {
            Some(_) => self.protocol.generation().clone(),
            None => Generation { member_id: String::new(), generation_id: -1 },
        };
        let refreshes_ids = now >= self.refresh_ids_at;
        if refreshes_ids {
            self.refresh_ids_at = now.plus(TOPIC_ID_AGE_MAX);
        }
        let coordinator = Arc::clone(&self.coordinator);
        self.commit_call.start(async move {
            let outcomes = coordinator.commit(&generation, positions, refreshes_ids).await;
            (generation, outcomes)
        });
    }

    fn on_committed(&mut self, sent_in: &Generation, outcomes: &BTreeMap<TopicPartition, Outcome>) {
        use ErrorCode::{
            FencedInstanceId, FencedMemberEpoch, GroupIdNotFound, IllegalGeneration, RebalanceInProgress,
            StaleMemberEpoch, UnknownMemberId,
        };
        let now = self.now();
        if outcomes.values().all(|outcome| matches!(outcome, Outcome::Stored | Outcome::TopicDeleted(_))) {
            self.mailbox.status().commit_count += 1;
            self.commit_call.backoff.reset();
        } else {
            self.mailbox.status().failed_commit_count += 1;
            self.commit_call.back_off(now);
        }

        // A partition that the member keeps through a rebalance can be committed in the next generation.
        let is_outdated = sent_in != self.protocol.generation()
            || matches!(&self.protocol, Protocol::Classic(member) if member.is_joining());
        let may_retry = |tp: &TopicPartition, error: &ClientError| match error.code() {
            Some(IllegalGeneration | RebalanceInProgress) => is_outdated && self.handover.owned.contains_key(tp),
            code => code == Some(StaleMemberEpoch),
        };
        let outcome_of = |tp: &TopicPartition| match outcomes[tp].clone() {
            Outcome::Failed(error) if may_retry(tp, &error) => Outcome::Retry(error),
            outcome => outcome,
        };
        self.commits.on_response(outcome_of, self.commit_call.not_before);

        // A refusal may tell of a change in the group before a heartbeat does.
        let ends_generation =
            [RebalanceInProgress, IllegalGeneration, UnknownMemberId, GroupIdNotFound, FencedInstanceId];
        let refusal = outcomes.values().find_map(|outcome| {
            let Outcome::Failed(error) = outcome else { return None };
            error
                .code()
                .filter(|code| ends_generation.contains(code) || [StaleMemberEpoch, FencedMemberEpoch].contains(code))
        });
        let Some(code) = refusal.filter(|_| !is_outdated && self.protocol.heartbeat_at().is_some()) else { return };
        if let Protocol::ServerAssigned(member, _) = &mut self.protocol {
            member.heartbeat_at = now;
        } else if let Err(error) = self.coordinator.check(code.code(), None) {
            // The response to a heartbeat in flight would be about the generation that has ended.
            self.membership_call.in_flight = None;
            self.on_membership_error(error);
        }
    }

    fn now(&self) -> MonoTime {
        self.coordinator.client.clock().mono()
    }
}

impl Protocol {
    fn generation(&self) -> &Generation {
        match self {
            Protocol::Classic(member) => &member.generation,
            Protocol::ServerAssigned(member, _) => &member.generation,
        }
    }

    /// `None` outside the group and during a classic join.
    fn heartbeat_at(&self) -> Option<MonoTime> {
        match self {
            Protocol::Classic(member) => member.heartbeat_at(),
            Protocol::ServerAssigned(member, _) => member.is_member().then_some(member.heartbeat_at),
        }
    }

    fn on_metadata(&mut self, metadata: &Metadata) {
        match self {
            Protocol::Classic(member) => member.on_metadata(metadata),
            Protocol::ServerAssigned(member, _) => member.on_metadata(metadata),
        }
    }
}

impl<T> Call<T> {
    fn new(backoff: Backoff) -> Call<T> {
        Call { in_flight: None, not_before: MonoTime::ZERO, backoff }
    }

    fn is_free(&self, now: MonoTime) -> bool {
        self.in_flight.is_none() && self.not_before <= now
    }

    fn start(&mut self, request: impl Future<Output = T> + Send + 'static) {
        self.in_flight = Some(request.boxed());
    }

    fn back_off(&mut self, now: MonoTime) {
        self.not_before = now.plus(self.backoff.next(rand::random()));
    }

    /// Cancel safe. Never resolves without a request.
    async fn response(&mut self) -> T {
        let Some(request) = &mut self.in_flight else { return std::future::pending().await };
        let response = request.await;
        self.in_flight = None;
        response
    }
}

/// How often the application's activity is sampled.
const TICK_MIN: Duration = Duration::from_millis(1);
const TICK_MAX: Duration = Duration::from_millis(500);
/// A pattern without a match is tried again this often.
const NO_MATCH_PAUSE: Duration = Duration::from_secs(3);
const TOPIC_ID_AGE_MAX: Duration = Duration::from_millis(100);
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);
