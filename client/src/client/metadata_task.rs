//! The task that sends all of a client's Metadata requests and publishes the snapshots.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_model::collect::CollectTree;
use thalweg_wire::messages::MetadataRequest;
use thalweg_wire::messages::metadata::MetadataRequestTopic;
use tokio::runtime::{self, Handle};
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio_util::task::AbortOnDropHandle;
use tracing::debug;

use super::Client;
use crate::config::ClientConfig;
use crate::error::{ClientError, Result};
use crate::metadata::{Metadata, Tracker};

/// One for each runtime that has used the client. One is active, and the others stand by. Dropping this ends them.
pub(super) type MetadataTasks = Vec<(runtime::Id, AbortOnDropHandle<()>)>;

#[derive(Clone, Debug)]
pub(super) struct ActiveTask {
    runtime: Handle,
    queries: mpsc::Sender<(Query, Reply)>,
}

/// What the task shares with its callers.
#[derive(Debug)]
pub(super) struct MetadataHandle {
    pub(super) active: watch::Sender<Option<ActiveTask>>,
    tracker: Mutex<Tracker>,
    snapshots: watch::Sender<Arc<Metadata>>,
    /// The next refresh may be due earlier.
    rescheduled: Notify,
    pub(super) connection_closed: Arc<Notify>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Query {
    Topics {
        names: Vec<String>,
        create: bool,
    },
    AllTopics,
    /// The tracked topics, with the next refresh.
    Refresh,
}

type Reply = oneshot::Sender<Result<Metadata>>;

/// A producer's or consumer's view of the snapshots, and the topics that it needs in them.
#[derive(Debug)]
pub(crate) struct MetadataWatch {
    handle: Arc<MetadataHandle>,
    snapshots: watch::Receiver<Arc<Metadata>>,
    topics: BTreeSet<String>,
}

impl Client {
    /// The answer to a request that is sent after this call. The snapshot includes it by then.
    pub(super) async fn ask_metadata(&self, query: Query) -> Result<Metadata> {
        let has_local_task = self.ensure_metadata_task();
        let mut active = self.inner.metadata.active.subscribe();
        loop {
            let task = active.borrow_and_update().clone();
            let asking = async {
                let (reply, answer) = oneshot::channel();
                task?.queries.send((query.clone(), reply)).await.ok()?;
                answer.await.ok()
            };
            tokio::select! {
                biased;
                Some(result) = asking => return result,
                _ = active.changed(), if has_local_task => {}
                else => return Err(ClientError::Closed),
            }
        }
    }

    /// Starts a task on the current runtime unless it has one. Returns `false` outside a runtime, and within the task.
    pub(super) fn ensure_metadata_task(&self) -> bool {
        let (Some(tasks), Ok(runtime)) = (&self.metadata_tasks, Handle::try_current()) else { return false };
        let mut tasks = tasks.lock();
        tasks.retain(|(_, task)| !task.is_finished());
        if tasks.iter().all(|(id, _)| *id != runtime.id()) {
            let client = Client { inner: Arc::clone(&self.inner), metadata_tasks: None };
            tasks.push((runtime.id(), AbortOnDropHandle::new(runtime.spawn(stand_by(client)))));
        }
        true
    }
}

impl MetadataHandle {
    pub(super) fn new(config: &ClientConfig) -> MetadataHandle {
        let tracker = Tracker::new(config);
        MetadataHandle {
            active: watch::Sender::new(None),
            snapshots: watch::Sender::new(Arc::clone(tracker.snapshot())),
            tracker: Mutex::new(tracker),
            rescheduled: Notify::new(),
            connection_closed: Arc::default(),
        }
    }

    pub(super) fn snapshot(&self) -> Arc<Metadata> {
        Arc::clone(&self.snapshots.borrow())
    }

    pub(super) fn watch(self: &Arc<Self>) -> MetadataWatch {
        MetadataWatch { handle: Arc::clone(self), snapshots: self.snapshots.subscribe(), topics: BTreeSet::new() }
    }

    /// Passes an event to the tracker and wakes the task.
    pub(super) fn report(&self, event: impl FnOnce(&mut Tracker)) {
        self.with_tracker(event);
        self.rescheduled.notify_one();
    }

    /// Publishes the snapshot if `action` changes it.
    fn with_tracker<T>(&self, action: impl FnOnce(&mut Tracker) -> T) -> T {
        let mut tracker = self.tracker.lock();
        let result = action(&mut tracker);
        if !Arc::ptr_eq(&self.snapshot(), tracker.snapshot()) {
            self.snapshots.send_replace(Arc::clone(tracker.snapshot()));
        }
        result
    }
}

impl MetadataWatch {
    /// Replaces the topics that this watch holds. They stay in the snapshot when they are deleted, and are asked for
    /// every `backoff_max` while they are missing or lack a leader.
    pub(crate) fn set_topics(&mut self, topics: impl IntoIterator<Item = String>) {
        let topics: BTreeSet<String> = topics.into_iter().collect_tree();
        if topics != self.topics {
            self.handle.report(|tracker| {
                topics.difference(&self.topics).for_each(|name| tracker.hold(name));
                self.topics.difference(&topics).for_each(|name| tracker.release(name));
            });
            self.topics = topics;
        }
    }

    /// Waits for a snapshot that this watch has not returned. Cancel safe.
    pub(crate) async fn changed(&mut self) -> Arc<Metadata> {
        self.snapshots.changed().await.expect("the handle keeps the sender");
        Arc::clone(&self.snapshots.borrow_and_update())
    }

    /// As [`MetadataWatch::changed`], without waiting. It takes no lock unless there is a new snapshot.
    pub(crate) fn try_changed(&mut self) -> Option<Arc<Metadata>> {
        self.snapshots.has_changed().ok()?.then(|| Arc::clone(&self.snapshots.borrow_and_update()))
    }
}

impl Drop for MetadataWatch {
    fn drop(&mut self) {
        self.set_topics([]);
    }
}

/// Becomes the active task whenever there is none whose runtime runs. A needless takeover costs only new connections.
async fn stand_by(client: Client) {
    let active = &client.inner.metadata.active;
    loop {
        let other = active
            .borrow()
            .as_ref()
            .map(|task| task.runtime.clone())
            .filter(|runtime| runtime.id() != Handle::current().id());
        if let Some(runtime) = other {
            if matches!(tokio::time::timeout(STALL_MAX, runtime.spawn(async {})).await, Ok(Ok(()))) {
                tokio::time::sleep(STALL_MAX).await;
                continue;
            }
            client.release_control_connections();
        }

        let (queries, receiver) = mpsc::channel(QUERY_COUNT_MAX);
        active.send_replace(Some(ActiveTask { runtime: Handle::current(), queries: queries.clone() }));
        let mut changes = active.subscribe();
        tokio::select! {
            biased;
            _ = changes.wait_for(|task| task.as_ref().is_some_and(|task| !task.queries.same_channel(&queries))) => {}
            () = run(&client, receiver) => {}
        }
    }
}

/// Runs until it is dropped. One request is in flight at a time, so answers are merged in the order of their requests.
async fn run(client: &Client, mut queries: mpsc::Receiver<(Query, Reply)>) {
    let handle = &client.inner.metadata;
    let time_to_refresh = || Some(handle.with_tracker(|tracker| tracker.refresh_at())?.since(client.clock().mono()));
    let mut awaiting_refresh = Vec::new();
    loop {
        let mut received = Vec::new();
        // The branches commute: whatever is due is done below.
        tokio::select! {
            _ = queries.recv_many(&mut received, QUERY_COUNT_MAX) => {}
            () = handle.rescheduled.notified() => {}
            () = handle.connection_closed.notified() => handle.with_tracker(Tracker::on_connection_closed),
            () = tokio::time::sleep(time_to_refresh().unwrap_or(Duration::MAX)) => {}
        }

        let mut distinct: BTreeMap<Query, Vec<Reply>> = BTreeMap::new();
        for (query, reply) in received {
            distinct.entry(query).or_default().push(reply);
        }
        for (query, replies) in distinct {
            match query {
                Query::Topics { names, create } => serve(request(client, Some(names), create), replies).await,
                Query::AllTopics => serve(request(client, None, false), replies).await,
                Query::Refresh => {
                    handle.with_tracker(Tracker::on_stale);
                    awaiting_refresh.extend(replies);
                }
            }
        }

        if time_to_refresh() == Some(Duration::ZERO) {
            reply_all(std::mem::take(&mut awaiting_refresh), refresh(client).await);
        }
    }
}

/// Gives the request up once no caller waits for it.
async fn serve(request: impl Future<Output = Result<Metadata>>, mut replies: Vec<Reply>) {
    let abandoned = async {
        for reply in &mut replies {
            reply.closed().await;
        }
    };
    tokio::select! {
        biased;
        () = abandoned => {}
        result = request => reply_all(replies, result),
    }
}

fn reply_all(replies: Vec<Reply>, result: Result<Metadata>) {
    for (result, reply) in std::iter::repeat_n(result, replies.len()).zip(replies) {
        // The caller may have gone.
        let _ = reply.send(result);
    }
}

async fn refresh(client: &Client) -> Result<Metadata> {
    let handle = &client.inner.metadata;
    let now = client.clock().mono();
    let (is_stale, names) = handle.with_tracker(|tracker| (tracker.is_stale(), tracker.start_refresh(now)));
    if is_stale {
        // Its broker may be cut off from the coordinators.
        *client.last_asked() = None;
    }

    let result = request(client, Some(names), false).await;
    handle.with_tracker(|tracker| tracker.end_refresh(result.is_ok(), client.clock().mono(), rand::random()));
    result.inspect_err(|error| debug!(%error, "no fresh metadata"))
}

/// `names`: `None` for all topics.
async fn request(client: &Client, names: Option<Vec<String>>, create: bool) -> Result<Metadata> {
    let named = |name| MetadataRequestTopic { name: Some(name), ..Default::default() };
    let request = MetadataRequest {
        topics: names.map(|names| names.into_iter().map(named).collect()),
        allow_auto_topic_creation: create,
        ..MetadataRequest::default()
    };
    let connection = client.any_connection().await?;
    let mut call = std::pin::pin!(connection.call(&request, Duration::ZERO));
    let answer = match tokio::time::timeout(SLOW_ANSWER, &mut call).await {
        Ok(answer) => answer,
        Err(_) => {
            // If this request is given up, the next one goes to another broker.
            client.note(&connection, false);
            call.await
        }
    };
    let answer = answer.inspect_err(|_| client.note(&connection, false))?;
    ClientError::check(answer.error_code, || "cluster metadata".to_owned(), None)?;
    *client.last_asked() = Some(connection.address().to_owned());

    let found = Metadata::from_answer(&answer);
    let (is_listing, now) = (request.topics.is_none(), client.clock().mono());
    let is_current = client.inner.metadata.with_tracker(|tracker| tracker.on_answer(&found, is_listing, now));
    let mut partitions = found.topics.values().flat_map(|topic| &topic.partitions);
    let knows_leaders = found.controller.is_some() && partitions.all(|partition| partition.leader.is_some());
    client.note(&connection, is_current && knows_leaders);
    Ok(found)
}

/// Further callers wait for room in the queue.
const QUERY_COUNT_MAX: usize = 1_024;
const SLOW_ANSWER: Duration = Duration::from_secs(1);
/// A runtime that starts no task for this long counts as not driven.
const STALL_MAX: Duration = Duration::from_secs(1);
