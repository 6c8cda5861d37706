//! Puts commands that arrive together into one Raft entry.
//!
//! One entry is in flight at a time, and commands that arrive meanwhile go into the next. Batches therefore grow when
//! the disk is the bottleneck, and a lone command is not delayed.
//!
//! If a few callers send one command after another, an entry waits briefly for those that were just answered. Otherwise
//! they would split into groups that wait for each other's entries.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, ForwardReason, LinearizableReadError, RaftError};
use openraft::{Instant as _, LinearizerOption, ReadPolicy};
use prost::Message;
use rand::RngExt;
use thalweg_model::ErrorCode;
use thalweg_model::growing_timeout::GrowingTimeout;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{Command, CommandBatch, KafkaError};
use thalweg_world::Clock;
use tokio::sync::{mpsc, oneshot};
use tracing::warn;

use super::blocking::blocking_if;
use super::entry_time::EntryTime;
use super::state_machine::{Shared, StateMachine};
use super::timers::election_timeout;
use super::types::{Answers, Commands, TypeConfig};
use crate::error::ProposeError;
use crate::metrics::CoordinatorMetrics;
use crate::registry::outcome::Outcome;
use crate::registry::{error, features, limits};
use crate::timing::append_timeout;

pub type Raft = openraft::Raft<TypeConfig, StateMachine>;

/// Whether Raft is still running. It stops when its disk fails, and a call to it then panics in the caller.
pub fn may_be_asked(raft: &Raft) -> bool {
    raft.metrics().borrow_watched().running_state.is_ok()
}

/// Returns once a majority has confirmed this node's lead, and it has applied every entry that was committed before the
/// call (REPLICATION R6). Without this, a leader that was replaced unawares would answer from outdated state.
///
/// # Errors
/// It does not lead.
pub async fn confirm_lead(raft: &Raft) -> Result<(), ProposeError> {
    confirm(raft, ReadPolicy::ReadIndex.into()).await
}

/// Like [`confirm_lead`], but accepts a majority's acknowledgement that is up to [`LEASE`] old, and asks the voters
/// only if there is none.
///
/// A voter that has acknowledged the leader elects no other for the election timeout. That is at least 1.5 times the
/// lease, so the rates of the clocks may differ by a third.
///
/// The lease does not hold across a leadership transfer, a restart of a voter, which forgets its acknowledgement, or
/// the suspension of a machine with its clock. It is good enough for freshness, but safety must not rely on it.
///
/// # Errors
/// It does not lead.
pub async fn confirm_lease(raft: &Raft) -> Result<(), ProposeError> {
    // Raft's metrics show the last acknowledgement without a call. They can lag, which only makes it look older.
    if may_be_asked(raft) && is_acknowledged_within(raft, LEASE) {
        return Ok(());
    }
    confirm(raft, LinearizerOption::new(Some(LEASE), true)).await
}

/// Whether a majority has answered a request that this leader sent less than `age` ago.
pub(crate) fn is_acknowledged_within(raft: &Raft, age: Duration) -> bool {
    raft.data_metrics().borrow_watched().last_quorum_acked.is_some_and(|at| at.elapsed() < age)
}

async fn confirm(raft: &Raft, how: LinearizerOption) -> Result<(), ProposeError> {
    if !may_be_asked(raft) {
        return Err(ProposeError::NotLeader { leader: None });
    }
    tokio::select! {
        biased;
        confirmed = linearize(raft, how) => confirmed,
        () = super::timers::blocked(raft) => Err(ProposeError::NotLeader { leader: None }),
    }
}

/// The length of the wait does not change which acknowledgements count: `how` measures their age from the call.
async fn linearize(raft: &Raft, how: LinearizerOption) -> Result<(), ProposeError> {
    let not_leader = || ProposeError::NotLeader { leader: None };
    let how = how.with_wait_timeout(GrowingTimeout::LONGEST.of(election_timeout(raft)));
    let confirmed = tokio::select! {
        biased;
        confirmed = raft.get_read_linearizer(how) => confirmed,
        () = super::timers::majority_silent(raft) => return Err(not_leader()),
    };
    match confirmed {
        Ok(linearizer) => linearizer.await_ready(raft).await.map(drop).map_err(|_| not_leader()),
        Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
            Err(ProposeError::not_leader(forward))
        }
        Err(_) => Err(not_leader()),
    }
}

/// Repeats `append` while openraft refuses it for an expired lease and a majority still answers. The caller sets the deadline.
///
/// The lease expires in a pause of this process, and between any two heartbeats on a slow link.
pub(crate) async fn with_lease<T, F>(raft: &Raft, append: impl Fn() -> F) -> F::Output
where
    F: Future<Output = Result<T, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>>,
{
    let mut renewal_count = 0_u32;
    loop {
        let result = append().await;
        let is_expired = matches!(&result, Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward)))
            if forward.reason == ForwardReason::LeaseExpired);
        if !is_expired || confirm(raft, LinearizerOption::new(None, true)).await.is_err() {
            return result;
        }

        renewal_count += 1;
        if renewal_count == RENEWALS_WARNED {
            warn!(
                "the other coordinators answer too late for a change; if this lasts, raise coordinator.election.timeout.ms"
            );
        }
    }
}

/// Cheap to clone; clones feed one queue.
#[derive(Clone)]
pub struct Batcher {
    queue: mpsc::Sender<Waiting>,
}

/// The result of a command.
#[derive(Clone, Debug, PartialEq)]
pub struct Settled {
    pub outcome: Outcome,
    /// Brokers that have the feed up to here know of it.
    pub feed_index: u64,
}

/// Commands that stay together.
struct Waiting {
    commands: Vec<Command>,
    /// Of `commands`, encoded.
    bytes: usize,
    done: oneshot::Sender<Result<Answers, ProposeError>>,
}

impl Batcher {
    /// The batcher and the task that it needs; the task ends when every batcher is gone.
    ///
    /// `shared` belongs to the state machine of `raft`.
    pub(crate) fn start(
        raft: Raft,
        shared: Arc<Shared>,
        clock: Clock,
        default_min_isr: i32,
        metrics: Arc<CoordinatorMetrics>,
    ) -> (Batcher, impl Future<Output = ()> + Send) {
        let (queue, waiting) = mpsc::channel(QUEUE_MAX);
        (Batcher { queue }, run(raft, shared, clock, default_min_isr, metrics, waiting))
    }

    /// Replicates a command; answers once it is applied here.
    ///
    /// # Errors
    /// See [`ProposeError`].
    pub(crate) async fn submit(&self, command: Command) -> Result<Settled, ProposeError> {
        let Answers { outcomes, feed_index } = self.submit_all(vec![command]).await?;
        let outcome = outcomes.into_iter().next().ok_or(ProposeError::Unknown)?;
        Ok(Settled { outcome, feed_index })
    }

    /// Replicates commands in their order, in as few entries as they fit in; answers once all are applied here.
    ///
    /// # Errors
    /// See [`ProposeError`]; some may have been applied.
    pub(crate) async fn submit_all(&self, commands: Vec<Command>) -> Result<Answers, ProposeError> {
        let mut all = Answers::default();
        let mut parts = Vec::new();
        for piece in split(commands) {
            let (done, settled) = oneshot::channel();
            match piece {
                Ok((commands, bytes)) => {
                    self.queue.send(Waiting { commands, bytes, done }).await.map_err(|_| ProposeError::Stopped)?;
                }
                Err(refused) => {
                    drop(done.send(Ok(Answers { outcomes: vec![Outcome::Refused(refused)], feed_index: 0 })))
                }
            }
            parts.push(settled);
        }
        for settled in parts {
            let Answers { outcomes, feed_index } = settled.await.map_err(|_| ProposeError::Stopped)??;
            all.feed_index = all.feed_index.max(feed_index);
            if all.outcomes.is_empty() {
                all.outcomes = outcomes;
            } else {
                all.outcomes.extend(outcomes);
            }
        }
        Ok(all)
    }
}

fn check(command: &Command, bytes: usize) -> Result<(), KafkaError> {
    if bytes > COMMAND_BYTES_MAX {
        let message =
            format!("the change takes {bytes} bytes, and the limit is {COMMAND_BYTES_MAX}; split the request");
        return Err(error(ErrorCode::InvalidRequest, message));
    }
    command.kind.iter().try_for_each(limits::check)
}

/// Commands that fit into one entry, with their encoded length, or the refusal of one command.
type Piece = Result<(Vec<Command>, usize), KafkaError>;

fn split(commands: Vec<Command>) -> Vec<Piece> {
    let mut pieces: Vec<Piece> = Vec::with_capacity(1);
    for command in commands {
        let length = command.encoded_len();
        if let Err(refused) = check(&command, length) {
            pieces.push(Err(refused));
            continue;
        }
        match pieces.last_mut() {
            Some(Ok((piece, bytes)))
                if piece.len() < COMMANDS_MAX
                    && *bytes + length <= BYTES_MAX
                    && EntryTime::of(piece.first()) == EntryTime::of(Some(&command)) =>
            {
                piece.push(command);
                *bytes += length;
            }
            Some(_) | None => pieces.push(Ok((vec![command], length))),
        }
    }
    pieces
}

async fn run(
    raft: Raft,
    shared: Arc<Shared>,
    clock: Clock,
    default_min_isr: i32,
    metrics: Arc<CoordinatorMetrics>,
    mut queue: mpsc::Receiver<Waiting>,
) {
    let mut left_over = None;
    let mut timeout = GrowingTimeout::default();
    // The number of commands to expect in the next entry: those just answered, and those already queued.
    let (mut wanted, mut answered_at) = (0, Instant::now());
    loop {
        let first = match left_over.take() {
            Some(waiting) => waiting,
            None => match queue.recv().await {
                Some(waiting) => waiting,
                None => return,
            },
        };

        let mut draft = Draft::new(first);
        while left_over.is_none()
            && let Ok(next) = queue.try_recv()
        {
            left_over = draft.add(next);
        }
        while left_over.is_none()
            && draft.commands.len() < wanted
            && let Ok(Some(next)) = tokio::time::timeout_at((answered_at + GATHERED_WITHIN).into(), queue.recv()).await
        {
            left_over = draft.add(next);
        }

        let Draft { commands, waiters, bytes } = draft;
        metrics.commands.fetch_add(commands.len() as u64, Ordering::Relaxed);
        metrics.entries.fetch_add(1, Ordering::Relaxed);
        // A transactional producer writes to partitions between two commands, so the next entry does not wait for it.
        // Brokers batch share states themselves.
        let answered_count =
            commands.iter().filter(|one| !matches!(one.kind, Some(Kind::Transaction(_) | Kind::Share(_)))).count();

        let stamped = stamp(commands, &clock, default_min_isr);
        let start = Instant::now();
        // The level selects the form of the entry. It may lag, because older forms stay readable.
        let applied_level = shared.machine().state().feature_level(features::VERSION);
        let entry = blocking_if(bytes > BYTES_MAX, || Commands::encode(stamped, applied_level));
        let result = write(&raft, &entry, &mut timeout).await;
        metrics.commit_latency.record(start.elapsed());

        // Count before answering, or a caller that returns at once would be counted again in the queue.
        wanted = COMMANDS_ENOUGH.min(answered_count + queue.len());
        answer(waiters, result);
        answered_at = Instant::now();
    }
}

/// What the next entry is to carry.
struct Draft {
    commands: Vec<Command>,
    /// Of `commands`, encoded.
    bytes: usize,
    /// In the order of their commands, each with their number.
    waiters: Vec<Waiter>,
}

type Waiter = (usize, oneshot::Sender<Result<Answers, ProposeError>>);

impl Draft {
    fn new(first: Waiting) -> Draft {
        let waiters = vec![(first.commands.len(), first.done)];
        Draft { commands: first.commands, bytes: first.bytes, waiters }
    }

    /// Returns the commands that do not fit.
    fn add(&mut self, next: Waiting) -> Option<Waiting> {
        if self.bytes + next.bytes > BYTES_MAX
            || self.commands.len() + next.commands.len() > COMMANDS_MAX
            || EntryTime::of(self.commands.first()) != EntryTime::of(next.commands.first())
        {
            return Some(next);
        }
        self.bytes += next.bytes;
        self.waiters.push((next.commands.len(), next.done));
        self.commands.extend(next.commands);
        None
    }
}

/// The only places where a command gets a time and random numbers (REPLICATION R3).
fn stamp(commands: Vec<Command>, clock: &Clock, default_min_isr: i32) -> CommandBatch {
    let mut rng = rand::rng();
    let time = EntryTime::of(commands.first()).within(clock.bounds());
    CommandBatch { time_ms: time.0, seed_high: rng.random(), seed_low: rng.random(), default_min_isr, commands }
}

async fn write(raft: &Raft, commands: &Commands, timeout: &mut GrowingTimeout) -> Result<Answers, ProposeError> {
    if !may_be_asked(raft) {
        return Err(ProposeError::NotLeader { leader: None });
    }
    // A leader that is cut off holds its commands for as long as that lasts, so callers must time out and try another
    // node. A sole voter waits for its disk however slow it is, because there is no other node to try.
    let is_sole = raft.metrics().borrow_watched().membership_config.voter_ids().count() == 1;
    let wait = if is_sole { Duration::MAX } else { append_timeout(election_timeout(raft), commands.bytes().len()) };
    let writing = with_lease(raft, || raft.client_write(commands.clone()));
    let began = Instant::now();
    let written = tokio::time::timeout(timeout.of(wait), writing).await;
    timeout.record(wait, began.elapsed(), matches!(written, Ok(Ok(_))));
    match written {
        Ok(Ok(response)) => Ok(response.data),
        Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward)))) => {
            Err(ProposeError::not_leader(forward))
        }
        Ok(Err(RaftError::Fatal(_))) => Err(ProposeError::Stopped),
        Ok(Err(RaftError::APIError(_))) | Err(_) => Err(ProposeError::Unknown),
    }
}

/// Gives each waiter the outcomes of its own commands.
fn answer(waiters: Vec<Waiter>, result: Result<Answers, ProposeError>) {
    match result {
        Ok(Answers { outcomes, feed_index }) => {
            let mut outcomes = outcomes.into_iter();
            for (count, done) in waiters {
                let outcomes = outcomes.by_ref().take(count).collect();
                // The caller may have gone away.
                drop(done.send(Ok(Answers { outcomes, feed_index })));
            }
        }
        Err(cause) => {
            for (_, done) in waiters {
                drop(done.send(Err(cause.clone())));
            }
        }
    }
}

/// The capacity of the queue. Further callers wait for room in it.
const QUEUE_MAX: usize = 8_192;
const COMMANDS_MAX: usize = 4_096;
/// Of one command, and therefore of any entry. The largest group fits, with its assignments.
const COMMAND_BYTES_MAX: usize = 65 << 20;
/// Of an entry with several commands.
const BYTES_MAX: usize = 1 << 20;
/// A caller that sends its next command at once does so within this time.
const GATHERED_WITHIN: Duration = Duration::from_millis(1);
/// From this many commands on, a larger entry saves little for each command.
const COMMANDS_ENOUGH: usize = 32;
const RENEWALS_WARNED: u32 = 3;
/// The maximum age of a majority's acknowledgement. Followers acknowledge every Raft heartbeat.
pub const LEASE: Duration = Duration::from_millis(400);
