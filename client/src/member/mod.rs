//! Membership of a group, and its commits. One task owns both; a consumer holds a [`Member`] to talk to it.

mod classic;
mod commit_request;
mod commits;
mod coordinator;
mod handover;
mod heartbeat;
mod join;
mod server_assigned;
mod subscription;
mod task;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{Notify, mpsc, oneshot};

use crate::client::Client;
use crate::error::{ClientError, Result};
pub(crate) use classic::ClassicConfig;
pub(crate) use commits::{Commit, CommitKind, Position};
pub(crate) use coordinator::Coordinator;
pub(crate) use handover::{Assignment, Change, ChangeKind, Generation};
pub(crate) use heartbeat::ServerGroup;
pub(crate) use server_assigned::{PartitionIds, by_topic};
pub(crate) use subscription::{Pattern, Subscription};

/// After it is dropped, the task finishes its commits and ends without leaving the group.
#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) coordinator: Arc<Coordinator>,
    /// The task reads these without ever waiting for a broker, so they do not accumulate.
    commands: mpsc::UnboundedSender<Command>,
    mailbox: Arc<Mailbox>,
}

#[derive(Debug)]
pub(crate) struct MemberConfig {
    pub(crate) group_id: String,
    pub(crate) instance_id: Option<String>,
    pub(crate) kind: MemberKind,
    pub(crate) max_poll_interval: Duration,
}

#[derive(Debug)]
pub(crate) enum MemberKind {
    Classic(ClassicConfig),
    ServerAssigned { member_id: String, group: ServerGroup },
}

/// What the task publishes.
#[derive(Debug, Default)]
pub(crate) struct Status {
    /// The application takes this, and answers with [`Member::confirm`].
    pub(crate) change: Option<Change>,
    /// `None` outside the group and during a rebalance.
    pub(crate) generation: Option<Generation>,
    pub(crate) commit_count: u64,
    pub(crate) failed_commit_count: u64,
}

/// The application sets this flag and the task samples it, so that taking a record needs no clock.
#[derive(Clone, Debug, Default)]
pub(crate) struct Activity(Arc<AtomicBool>);

#[derive(Debug, Default)]
struct Mailbox {
    status: Mutex<Status>,
    activity: Activity,
    /// Set with each change and at each tick, for an application that is too busy to wait for `wake`.
    needs_attention: AtomicBool,
    wake: Notify,
}

#[derive(Debug)]
enum Command {
    Subscribe(Subscription),
    Confirm { change_number: u64 },
    Commit(Commit, oneshot::Sender<Result<()>>),
    Leave(oneshot::Sender<()>),
}

impl Member {
    pub(crate) fn start(client: &Client, config: MemberConfig) -> Member {
        let coordinator = Arc::new(Coordinator::new(client, &config));
        let (commands, receiver) = mpsc::unbounded_channel();
        let mailbox = Arc::<Mailbox>::default();
        tokio::spawn(task::Task::new(config, Arc::clone(&coordinator), Arc::clone(&mailbox)).run(receiver));
        Member { coordinator, commands, mailbox }
    }

    pub(crate) fn activity(&self) -> &Activity {
        &self.mailbox.activity
    }

    pub(crate) fn status(&self) -> MutexGuard<'_, Status> {
        self.mailbox.status()
    }

    #[inline]
    pub(crate) fn needs_attention(&self) -> bool {
        self.mailbox.needs_attention.load(Ordering::Relaxed)
    }

    /// Notes a poll, which must act on the status.
    pub(crate) fn attend(&self) -> MutexGuard<'_, Status> {
        self.mailbox.activity.note();
        self.mailbox.needs_attention.store(false, Ordering::Relaxed);
        self.status()
    }

    /// Resolves when [`Member::attend`] is due.
    pub(crate) async fn woken(&self) {
        self.mailbox.wake.notified().await;
    }

    pub(crate) fn subscribe(&self, subscription: Subscription) {
        self.mailbox.activity.note();
        self.send(Command::Subscribe(subscription));
    }

    pub(crate) fn confirm(&self, change: &Change) {
        self.send(Command::Confirm { change_number: change.number });
    }

    /// Queues the commit at once. The receiver may be dropped.
    pub(crate) fn commit(&self, commit: Commit) -> oneshot::Receiver<Result<()>> {
        let (reply, receiver) = oneshot::channel();
        self.send(Command::Commit(commit, reply));
        receiver
    }

    /// Finishes the queued commits and leaves. The task goes on with both if the future is dropped.
    pub(crate) async fn leave(&self) {
        let (reply, receiver) = oneshot::channel();
        self.send(Command::Leave(reply));
        let _ = receiver.await;
    }

    fn send(&self, command: Command) {
        if self.commands.send(command).is_err() {
            // The task's runtime has shut down.
            self.status().change = Some(Change { number: 0, kind: ChangeKind::Lose(Some(ClientError::Closed)) });
        }
        share_woken_task();
    }
}

impl Activity {
    #[inline]
    pub(crate) fn note(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    fn take(&self) -> bool {
        self.0.swap(false, Ordering::Relaxed)
    }
}

impl Mailbox {
    fn status(&self) -> MutexGuard<'_, Status> {
        self.status.lock()
    }

    fn request_attention(&self) {
        self.needs_attention.store(true, Ordering::Relaxed);
        self.wake.notify_one();
    }
}

/// Lets other workers run the task that was just woken. Tokio keeps the last one for the current worker, which the
/// application may occupy for long with its records; an empty task takes that place.
pub(crate) fn share_woken_task() {
    if tokio::task::try_id().is_some()
        && let Ok(runtime) = Handle::try_current()
        && runtime.runtime_flavor() == RuntimeFlavor::MultiThread
    {
        runtime.spawn(async {});
    }
}

/// Kafka wants a UUID in the form of a topic id (KIP-1082). It never begins with `-`, which commands would take for a flag.
pub(crate) fn new_member_id() -> String {
    loop {
        let id = thalweg_model::TopicId(rand::random()).to_base64();
        if !id.starts_with('-') {
            return id;
        }
    }
}

/// A duration as requests carry it.
pub(crate) fn millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}
