//! Runs the session machine while this node leads.

mod group_log;
mod open_calls;
mod probe;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use openraft::ChangeMembers;
use openraft::async_runtime::WatchReceiver;
use thalweg_proto::stamp::Stamp;
use thalweg_proto::v1::AdmitCoordinator;
use thalweg_proto::v1::command::Kind;
use thalweg_world::Clock;
use thalweg_world::lasting::{LEADER_CHANGE, Lasting};
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use self::group_log::GroupLog;
use self::open_calls::OpenCalls;
use super::membership::members::{Members, MembersError};
use super::membership::voter_manager::Staffing;
use super::membership::{drains, rebalancing, retirement};
use super::raft::blocking::{blocking, blocking_if};
use super::raft::proposer::{Batcher, Raft, confirm_lead, confirm_lease};
use super::raft::state_machine::Shared;
use super::raft::types::{Answers, CoordinatorNode};
use crate::error::ProposeError;
use crate::metrics::CoordinatorMetrics;
use crate::registry::features::command;
use crate::registry::stamps::Standing;
use crate::registry::{Machine, configs, features};
use crate::session::events::{Call, Effect, Event, Reply};
use crate::session::{BrokerRegistration, ProposalId, Session, Ticket};
use crate::settings::CoordinatorSettings;

/// A call and the channel for its response.
struct Asked {
    ticket: Ticket,
    call: Call,
    stamp: Option<Stamp>,
    reply: oneshot::Sender<Answer>,
}

type Answer = Result<Reply, CallError>;

/// Why a call has no reply.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    #[error(transparent)]
    Failed(#[from] ProposeError),
    /// The call has had no effect.
    #[error("the broker that forwarded the call was fenced")]
    Fenced(Standing),
}

/// A read of the session and the registries between two steps.
type Read = Box<dyn FnOnce(&Session, &Machine) + Send>;

/// The handle to the sessions, while this node leads.
#[derive(Clone)]
pub(crate) struct Sessions {
    entrance: watch::Receiver<Option<Entrance>>,
    tickets: Arc<AtomicU64>,
}

#[derive(Clone)]
struct Entrance {
    calls: mpsc::Sender<Asked>,
    notices: mpsc::UnboundedSender<Event>,
    reads: mpsc::Sender<Read>,
}

impl Sessions {
    /// Asks the sessions. Dropping the future withdraws the call.
    ///
    /// # Errors
    /// This node does not lead, or ceased to while the call waited; then its outcome is not known.
    pub(crate) async fn call(&self, call: Call) -> Result<Reply, ProposeError> {
        self.forward(call, None).await.map_err(|error| match error {
            CallError::Failed(cause) => cause,
            // Only a call with a stamp gets this refusal.
            CallError::Fenced(_) => ProposeError::Unknown,
        })
    }

    /// [`Sessions::call`] with the stamp of the client's connection, if the call has one.
    pub(crate) async fn forward(&self, call: Call, stamp: Option<Stamp>) -> Result<Reply, CallError> {
        let entrance = self.entrance.borrow().clone().ok_or(ProposeError::NotLeader { leader: None })?;
        let can_be_repeated = call.can_be_repeated();
        let ticket = Ticket(self.tickets.fetch_add(1, Ordering::Relaxed));
        let (reply, answer) = oneshot::channel();
        let asked = Asked { ticket, call, stamp, reply };
        entrance.calls.send(asked).await.map_err(|_| ProposeError::NotLeader { leader: None })?;
        let mut withdrawal = Withdrawal { ticket: Some(ticket), notices: entrance.notices };
        let answer = answer.await;
        withdrawal.ticket = None;
        match answer {
            Ok(answer) => answer,
            Err(_) if can_be_repeated => Err(ProposeError::NotLeader { leader: None }.into()),
            Err(_) => Err(ProposeError::Unknown.into()),
        }
    }

    /// Reads the session between two of its steps. Calls wait meanwhile, so a long query is split into several reads. The
    /// caller confirms the leadership first.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Session, &Machine) -> T + Send + 'static,
    ) -> Result<T, ProposeError> {
        let not_leader = || ProposeError::NotLeader { leader: None };
        let entrance = self.entrance.borrow().clone().ok_or_else(not_leader)?;
        let (reply, answer) = oneshot::channel();
        let read: Read = Box::new(move |session, machine| drop(reply.send(read(session, machine))));
        entrance.reads.send(read).await.map_err(|_| not_leader())?;
        answer.await.map_err(|_| not_leader())
    }

    /// Passes an event that needs no response to the sessions. Nothing happens if this node does not lead.
    pub(crate) fn notify(&self, event: Event) {
        if let Some(entrance) = &*self.entrance.borrow() {
            // The leadership may just have ended.
            drop(entrance.notices.send(event));
        }
    }

    /// Returns once this node leads and answers.
    pub(crate) async fn wait_until_leading(&mut self) -> bool {
        self.entrance.wait_for(Option::is_some).await.is_ok()
    }
}

impl Asked {
    /// The session has not seen the call, so it can safely be sent to another node.
    fn turn_away(self) {
        drop(self.reply.send(Err(ProposeError::NotLeader { leader: None }.into())));
    }
}

fn turn_away(asked: &mut mpsc::Receiver<Asked>) {
    asked.close();
    while let Ok(call) = asked.try_recv() {
        call.turn_away();
    }
}

/// Each reply wakes a task. Heartbeats and other groups' requests must run between those of a large rebalance.
async fn send_paced(replies: Vec<(oneshot::Sender<Answer>, Reply)>) {
    for (count, (waiting, reply)) in (1_usize..).zip(replies) {
        drop(waiting.send(Ok(reply)));
        if count.is_multiple_of(REPLIES_AT_ONCE) {
            tokio::task::yield_now().await;
        }
    }
}

struct Withdrawal {
    ticket: Option<Ticket>,
    notices: mpsc::UnboundedSender<Event>,
}

impl Drop for Withdrawal {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket {
            // At most one message for each call. After the leadership has ended, there is nothing to withdraw.
            let _ = self.notices.send(Event::Withdrawn(ticket));
        }
    }
}

/// Runs the sessions whenever Raft makes this node the leader.
pub(crate) struct LeaderRunner {
    pub node_id: u64,
    /// How others reach this node.
    pub address: String,
    pub raft: Raft,
    pub members: Members,
    pub shared: Arc<Shared>,
    pub batcher: Batcher,
    pub settings: CoordinatorSettings,
    pub clock: Clock,
    pub metrics: Arc<CoordinatorMetrics>,
    pub stop: CancellationToken,
}

/// The outcomes of one step's commands.
type Proposed = (Vec<ProposalId>, Result<Answers, ProposeError>);

impl LeaderRunner {
    /// Returns the handle, and the task to spawn. The task ends with `stop`.
    pub(crate) fn start(self) -> (Sessions, impl Future<Output = ()> + Send) {
        let (opener, entrance) = watch::channel(None);
        (Sessions { entrance, tickets: Arc::default() }, self.run(opener))
    }

    async fn run(self, opener: watch::Sender<Option<Entrance>>) {
        let stop = self.stop.clone();
        loop {
            let led = tokio::select! {
                biased;
                () = stop.cancelled() => return,
                term = self.wait_for_leadership() => term,
            };
            let Some(term) = led else { return };
            let (calls, mut asked) = mpsc::channel(CALLS_MAX);
            let (notices, mut noticed) = mpsc::unbounded_channel();
            let (reads, pending_reads) = mpsc::channel(READS_AT_ONCE);
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                raft_goes_on = self.wait_for_end(term) => if raft_goes_on { continue } else { return },
                () = self.prepare() => {}
            }
            info!(term, "leading the coordinators");
            self.metrics.is_leader.store(1, Ordering::Relaxed);
            opener.send_replace(Some(Entrance { calls, notices, reads }));
            let delay_ms = self.settings.coordinator_replacement_delay_ms;
            let staffing = Staffing::new(self.node_id, self.members.clone(), delay_ms);
            let raft_goes_on = tokio::select! {
                biased;
                () = stop.cancelled() => false,
                raft_goes_on = self.wait_for_end(term) => {
                    if self.members.has_handed_over(term) {
                        info!(term, "another coordinator takes over the lead");
                    } else {
                        warn!(term, "leading the coordinators no more");
                    }
                    raft_goes_on
                }
                () = self.lead(term, &mut asked, &mut noticed, pending_reads) => true,
                () = staffing.run() => true,
                () = retirement::run(&self.members) => true,
                () = drains::run(&self.members) => true,
                () = rebalancing::run(&self.members) => true,
            };
            opener.send_replace(None);
            self.metrics.is_leader.store(0, Ordering::Relaxed);
            self.shared.feed.cut(None);
            self.shared.schema_feed.wake();
            turn_away(&mut asked);
            if !raft_goes_on {
                return;
            }
        }
    }

    /// Returns once this node knows everything that earlier leaders committed, and the registries know the cluster and its
    /// coordinators.
    async fn prepare(&self) {
        let unconfirmed = Lasting::new();
        while let Err(cause) = self.introduce().await {
            debug!(%cause, "the lead is not confirmed yet");
            if let Some(lasted_seconds) = unconfirmed.failed_for(LEADER_CHANGE) {
                warn!(
                    lasted_seconds,
                    "this coordinator was elected, but cannot lead until a majority of the voters answers"
                );
            }
            tokio::time::sleep(PREPARE_INTERVAL).await;
        }
    }

    async fn introduce(&self) -> Result<(), ProposeError> {
        confirm_lead(&self.raft).await?;
        if self.shared.machine().state().cluster_id().is_none() {
            let cluster = self.members.me.cluster().and_then(|id| <[u8; 16]>::try_from(&id[..]).ok());
            let level = self.founding_level().await;
            let first = features::founding_at(cluster.unwrap_or_else(rand::random), level);
            self.batcher.submit(command(first)).await?;
        }
        let settings = &self.settings;
        let missing = {
            let machine = self.shared.machine();
            configs::set_missing_common(machine.state(), settings.default_min_isr, settings.default_durability)
        };
        if let Some(change) = missing {
            self.batcher.submit(command(change)).await?;
        }
        // This node's own address may have changed, and no other node can record that while it leads.
        let address = self.members.me.addresses.own_or(&self.address);
        let own = CoordinatorNode { address, identity: self.members.me.identity.clone() };
        if self.members.membership().get_node(&self.node_id).is_some_and(|node| *node != own) {
            let change = ChangeMembers::SetNodes(BTreeMap::from([(self.node_id, own)]));
            self.members.change(change).await.map_err(|cause| match cause {
                MembersError::Propose(cause) => cause,
                MembersError::Refused(_) => ProposeError::Unknown,
            })?;
        }
        let unknown: Vec<AdmitCoordinator> = {
            let machine = self.shared.machine();
            let membership = self.members.membership();
            let nodes = membership.nodes().filter(|(id, _)| machine.state().coordinator(**id).is_none());
            nodes.map(|(id, node)| AdmitCoordinator { id: *id, identity: node.identity.clone() }).collect()
        };
        for admission in unknown {
            self.batcher.submit(command(Kind::AdmitCoordinator(admission))).await?;
        }
        Ok(())
    }

    /// The highest level that every founder supports. A founder that is down now and lacks the level stops with an
    /// error when it returns.
    async fn founding_level(&self) -> u32 {
        let founders = self.members.describe_levels().await;
        founders.iter().filter_map(|node| Some(node.levels?.max)).min().unwrap_or(self.members.levels.max)
    }

    async fn lead(
        &self,
        term: u64,
        asked: &mut mpsc::Receiver<Asked>,
        noticed: &mut mpsc::UnboundedReceiver<Event>,
        mut pending_reads: mpsc::Receiver<Read>,
    ) {
        let mut session =
            blocking(|| Session::restore(self.settings.clone(), &self.shared.machine(), self.clock.mono()));
        let mut replies = OpenCalls::default();
        let mut proposed: FuturesUnordered<BoxFuture<'_, Proposed>> = FuturesUnordered::new();
        let mut probes: FuturesUnordered<BoxFuture<'_, Option<BrokerRegistration>>> = FuturesUnordered::new();
        let mut calls: Vec<Asked> = Vec::new();
        let mut events = Vec::new();
        let mut reads = Vec::new();
        let mut group_log = GroupLog::default();
        loop {
            let timer = self.until(&session);
            tokio::select! {
                biased;
                Some(first) = proposed.next(), if !proposed.is_empty() => {
                    // Commands of one entry end together, and one step takes them all.
                    let mut next = Some(first);
                    while let Some((proposals, result)) = next {
                        match result {
                            Ok(Answers { outcomes, feed_index }) => {
                                let outcomes = proposals.into_iter().zip(outcomes);
                                events.extend(outcomes.map(|(proposal, outcome)| {
                                    Event::Settled { proposal, outcome, feed_index }
                                }));
                            }
                            // The outcome of the command is unknown. The next leadership learns it from the registries.
                            Err(_) if self.members.has_handed_over(term) => return,
                            Err(cause) => return warn!(%cause, "a command came to no outcome"),
                        }
                        next = proposed.next().now_or_never().flatten();
                    }
                }
                1.. = noticed.recv_many(&mut events, CALLS_MAX) => {
                    for event in &events {
                        if let Event::Withdrawn(ticket) = event {
                            replies.remove(*ticket);
                        }
                    }
                }
                Some(refused) = probes.next(), if !probes.is_empty() => {
                    events.extend(refused.map(Event::ConnectionRefused));
                }
                count = asked.recv_many(&mut calls, CALLS_MAX) => {
                    // One confirmation covers all replies. A reply that grants anything must come from a node that
                    // still leads (REPLICATION R6).
                    if count == 0 {
                        return;
                    }
                    let lease_is_enough = calls.iter().all(|asked| asked.call.needs_lease_only());
                    if let Err(cause) = self.confirm(term, lease_is_enough).await {
                        if !self.members.has_handed_over(term) {
                            warn!(%cause, "cannot tell whether this node still leads");
                        }
                        calls.drain(..).for_each(Asked::turn_away);
                        return;
                    }
                }
                () = tokio::time::sleep(timer) => events.push(Event::Tick),
                Some(read) = pending_reads.recv() => reads.push(read),
            }

            let now = self.clock.mono();
            let standing_of = |stamp: Stamp| self.shared.standing(now, stamp.broker_id);
            replies.withdraw_outdated(standing_of, &mut events);
            calls.drain(..).for_each(|call| replies.open(call, standing_of, &mut events));

            let (mut proposals, mut commands) = (Vec::new(), Vec::new());
            let is_busy = replies.count().max(events.len()) > QUICK_STEP_MAX;
            let mut paced = Vec::new();
            let is_long = is_busy || session.may_take_long(self.clock.mono(), self.shared.machine().state(), &events);
            for effect in blocking_if(is_long, || self.step(&mut session, &mut events)) {
                match effect {
                    Effect::Reply(ticket, reply @ (Reply::Join(_) | Reply::Sync(_) | Reply::Leave(_))) if is_busy => {
                        paced.extend(replies.remove(ticket).map(|waiting| (waiting, reply)));
                    }
                    Effect::Reply(ticket, reply) => {
                        if let Some(waiting) = replies.remove(ticket) {
                            // The caller may have gone away.
                            drop(waiting.send(Ok(reply)));
                        }
                    }
                    Effect::Probe(registered, endpoint) => {
                        probes.push(Box::pin(async move { probe::is_refused(&endpoint).await.then_some(registered) }));
                    }
                    Effect::Propose(id, command) => {
                        self.log_fencing(&command);
                        proposals.push(id);
                        commands.push(command);
                    }
                }
            }
            group_log.write(self.clock.mono(), &session);
            if !paced.is_empty() {
                // It waits for nothing, so it ends by itself.
                tokio::spawn(send_paced(paced));
            }
            if !commands.is_empty() {
                let batcher = &self.batcher;
                proposed.push(Box::pin(async move { (proposals, batcher.submit_all(commands).await) }));
            }
            // A few reads follow every step, so that neither calls nor reads can starve the others.
            reads.extend(std::iter::from_fn(|| pending_reads.try_recv().ok()).take(READS_AT_ONCE));
            if !reads.is_empty() {
                let view = self.shared.view();
                blocking(|| reads.drain(..).for_each(|read| read(&session, &view)));
            }
        }
    }

    /// A broker in a controlled shutdown has announced that before.
    fn log_fencing(&self, command: &thalweg_proto::v1::Command) {
        let Some(Kind::FenceBroker(fencing)) = &command.kind else { return };
        let broker = thalweg_model::NodeId(fencing.broker_id);
        if self.shared.machine().state().broker(broker).is_some_and(|stored| !stored.shutting_down) {
            warn!(%broker, "fencing a broker that has crashed, is cut off or cannot serve; other replicas take over");
        }
    }

    /// A failure ends all sessions and waiting requests, so followers that are busy with a large entry get a second chance.
    async fn confirm(&self, term: u64, lease_is_enough: bool) -> Result<(), ProposeError> {
        if self.confirm_once(term, lease_is_enough).await.is_ok() {
            return Ok(());
        }
        self.confirm_once(term, lease_is_enough).await
    }

    /// Asks a majority to confirm this node's leadership, unless a recent confirmation is enough.
    async fn confirm_once(&self, term: u64, lease_is_enough: bool) -> Result<(), ProposeError> {
        if lease_is_enough {
            confirm_lease(&self.raft).await?;
            // Checked afterwards: a transfer that begins only now does not invalidate the confirmation.
            if !self.members.has_handed_over(term) {
                return Ok(());
            }
        }
        confirm_lead(&self.raft).await
    }

    fn step(&self, session: &mut Session, events: &mut Vec<Event>) -> Vec<Effect> {
        let mut effects = Vec::new();
        session.step(self.clock.mono(), &self.shared.machine(), events.drain(..), &mut effects);
        self.metrics.groups_with_members.store(session.group_count() as u64, Ordering::Relaxed);
        self.metrics.rebalances.store(session.rebalance_count(), Ordering::Relaxed);
        effects
    }

    fn until(&self, session: &Session) -> Duration {
        session.next_deadline().since(self.clock.mono())
    }

    /// The term in which this node leads; `None` if Raft has stopped.
    async fn wait_for_leadership(&self) -> Option<u64> {
        let mut raft = self.raft.server_metrics();
        loop {
            {
                let now = raft.borrow_watched();
                if now.state.is_leader() {
                    return Some(now.vote.leader_id.term);
                }
            }
            raft.changed().await.ok()?;
        }
    }

    /// Returns once this node no longer leads in `term`, and whether Raft is still running. After Raft has stopped, its
    /// last metrics still name this node as the leader.
    async fn wait_for_end(&self, term: u64) -> bool {
        let mut raft = self.raft.server_metrics();
        loop {
            {
                let now = raft.borrow_watched();
                if !now.state.is_leader() || now.vote.leader_id.term != term {
                    return true;
                }
            }
            tokio::select! {
                biased;
                changed = raft.changed() => if changed.is_err() { return false },
                () = super::raft::timers::blocked(&self.raft) => return true,
            }
        }
    }
}

/// All waiting calls share one round trip to the followers, so a large group does not delay brokers' heartbeats.
const CALLS_MAX: usize = 65_536;
/// With more events or waiting calls than this, a step of the session leaves the runtime's thread.
const QUICK_STEP_MAX: usize = 256;
const READS_AT_ONCE: usize = 16;
const REPLIES_AT_ONCE: usize = 16;
const PREPARE_INTERVAL: Duration = Duration::from_millis(100);
