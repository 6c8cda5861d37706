//! Sends a node's writes to the coordinators, one change at a time.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use thalweg_proto::v1::{SchemaChange, SchemaPosition};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};
use tracing::info;

use super::error::{self, Error, Result};
use super::replica::Replica;
use super::state::{Batch, Catalog, Decision, Outcome, Plan, Write};
use crate::{Caller, StoreError};

pub(super) struct Writer(mpsc::Sender<Job>);

struct Job {
    write: Write,
    caller: Caller,
    reply: oneshot::Sender<Result<Option<Outcome>>>,
    /// It was in a batch that the coordinators refused, perhaps because of another write.
    goes_alone: bool,
}

pub(super) enum Commit {
    Applied,
    /// Another change came first. If a reply was lost, that may have been this change.
    Conflict {
        is_certain: bool,
    },
    Refused(String),
}

impl Writer {
    /// The caller runs the future as a task.
    pub(super) fn new(replica: Arc<Replica>) -> (Writer, impl Future<Output = ()>) {
        let (sender, receiver) = mpsc::channel(QUEUE_MAX);
        (Writer(sender), run(replica, receiver))
    }

    /// Returns once the copy shows the change. `None` if a registration needs more checks because the registry changed.
    pub(super) async fn submit(&self, write: Write, caller: &Caller) -> Result<Option<Outcome>> {
        let (reply, answer) = oneshot::channel();
        let job = Job { write, caller: Arc::clone(caller), reply, goes_alone: false };
        self.0.try_send(job).map_err(|_| Error::busy())?;
        match timeout(WRITE_TIMEOUT, answer).await {
            Ok(Ok(result)) => result,
            _ => Err(unknown_outcome()),
        }
    }
}

async fn run(replica: Arc<Replica>, mut receiver: mpsc::Receiver<Job>) {
    let (mut waiting, mut streak) = (VecDeque::new(), Streak::new());
    loop {
        if waiting.is_empty() {
            let Some(job) = receiver.recv().await else { return };
            waiting.push_back(job);
        }
        while waiting.len() < QUEUE_MAX
            && let Ok(job) = receiver.try_recv()
        {
            waiting.push_back(job);
        }
        let (change, planned) = replica.read(|catalog| plan(catalog, &mut waiting));
        if planned.is_empty() {
            continue;
        }
        let started = Instant::now();
        let commit = timeout(WRITE_TIMEOUT, commit(&replica, change)).await;
        let is_alone = planned.len() == 1;
        let mut again = VecDeque::new();
        for (job, plan) in planned {
            let is_shown = || replica.read(|catalog| plan.entries.iter().all(|entry| catalog.shows(entry)));
            let result = match &commit {
                Ok(Commit::Applied) => Ok(()),
                Ok(Commit::Conflict { is_certain: false }) if is_shown() => Ok(()),
                Ok(Commit::Refused(cause)) if is_alone => {
                    let _ = job.reply.send(Err(Error::new(error::NOT_PERMITTED, cause)));
                    continue;
                }
                Ok(other) => {
                    again.push_back(Job { goes_alone: job.goes_alone || matches!(other, Commit::Refused(_)), ..job });
                    continue;
                }
                Err(_) => Err(unknown_outcome()),
            };
            audit(&job, &plan.outcome, result.is_ok());
            let _ = job.reply.send(result.map(|()| Some(plan.outcome)));
        }
        again.append(&mut waiting);
        waiting = again;
        if let Some(pause) = streak.pause_after(started, matches!(commit, Ok(Commit::Applied))) {
            sleep(pause).await;
        }
    }
}

/// A run of applied changes without a break. Each change of another node then queues behind one of them and fails.
struct Streak {
    start: Instant,
    end: Instant,
}

impl Streak {
    fn new() -> Streak {
        Streak { start: Instant::now(), end: Instant::now() }
    }

    /// Call it when the change that began at `started` has ended. The pause lets another node get a change through.
    fn pause_after(&mut self, started: Instant, is_applied: bool) -> Option<Duration> {
        let now = Instant::now();
        let pause = ((now - started) * 2).max(BREAK_MIN);
        if !is_applied || started - self.end >= pause {
            self.start = now;
        }
        self.end = now;
        let is_due = now - self.start >= pause * STREAK_BREAKS;
        is_due.then(|| {
            self.start = now + pause;
            pause
        })
    }
}

/// Answers the jobs that need no change, and takes as many of the others as one change can hold.
fn plan(catalog: &Catalog, waiting: &mut VecDeque<Job>) -> (SchemaChange, Vec<(Job, Plan)>) {
    let (mut batch, mut planned, mut deferred) = (Batch::new(catalog), Vec::new(), VecDeque::new());
    while !batch.is_closed()
        && let Some(job) = waiting.pop_front()
    {
        if job.reply.is_closed() {
            continue;
        }
        let answer = match job.write.decide(catalog, batch.last_id) {
            Ok(Decision::Ready(plan)) if plan.entries.is_empty() => Ok(Some(plan.outcome)),
            Ok(Decision::Ready(plan)) => {
                if job.goes_alone && !planned.is_empty() || !batch.add(&job.write, &plan) {
                    deferred.push_back(job);
                    continue;
                }
                if job.goes_alone {
                    batch.close();
                }
                planned.push((job, plan));
                continue;
            }
            Ok(Decision::Compare(_) | Decision::ParseAgain) => Ok(None),
            Err(error) => Err(error),
        };
        let _ = job.reply.send(answer);
    }
    deferred.append(waiting);
    *waiting = deferred;
    let nonce = rand::random::<u64>().max(1);
    (SchemaChange { expected: Some(catalog.position), nonce, entries: batch.entries, last_id: None }, planned)
}

/// Sends the change until the coordinators answer, and waits for the copy to reach their position.
pub(super) async fn commit(replica: &Replica, change: SchemaChange) -> Commit {
    let expected = change.expected.unwrap_or_default();
    let own = SchemaPosition { revision: expected.revision + 1, nonce: change.nonce };
    let mut was_reply_lost = false;
    let result = loop {
        match replica.store().change(change.clone()).await {
            Ok(result) => break result,
            Err(StoreError::Refused(cause)) => return Commit::Refused(cause),
            Err(StoreError::Unavailable(_)) => was_reply_lost = true,
        }
        sleep(thalweg_model::jittered(RESEND_PAUSE, rand::random())).await;
    };
    let position = if result.is_applied { own } else { result.position.unwrap_or_default() };
    replica.reach(expected, position).await;
    if position == own {
        Commit::Applied
    } else {
        Commit::Conflict { is_certain: !was_reply_lost || position.revision <= own.revision }
    }
}

fn audit(job: &Job, outcome: &Outcome, is_confirmed: bool) {
    let versions = match outcome.versions[..] {
        [] => None,
        [only] => Some(only.to_string()),
        [first, .., last] => Some(format!("{first} to {last}")),
    };
    let before = matches!(job.write, Write::Configure(_)).then(|| outcome.previous.to_string());
    info!(
        target: "audit",
        event = "schema_change",
        principal = job.caller.principal(),
        peer = job.caller.peer().map(tracing::field::display),
        api = %"SchemaRegistry",
        change = job.write.action(),
        subject = Some(job.write.subject()).filter(|subject| !subject.is_empty()),
        before,
        versions,
        id = outcome.id,
        error = (!is_confirmed).then_some("the outcome is unknown"),
    );
}

fn unknown_outcome() -> Error {
    let message = "The coordinators did not confirm the change in time, and may still apply it. Check that a \
                   majority of them is running, and try again.";
    Error::new(error::TIMED_OUT, message)
}

const QUEUE_MAX: usize = 4_096;
pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(15);
const BREAK_MIN: Duration = Duration::from_millis(25);
/// The length of a streak, in breaks.
const STREAK_BREAKS: u32 = 20;
const RESEND_PAUSE: Duration = Duration::from_millis(50);
