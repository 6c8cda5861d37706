//! The task that sends all of a client's Metadata requests and publishes the snapshots.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use thalweg_wire::messages::MetadataRequest;
use thalweg_wire::messages::metadata::MetadataRequestTopic;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio_util::task::AbortOnDropHandle;
use tracing::debug;

use super::Client;
use crate::config::ClientConfig;
use crate::error::{ClientError, Result};
use crate::metadata::{Metadata, Tracker};

/// The running task. Dropping this ends it.
#[derive(Debug)]
pub(super) struct MetadataTask {
    queries: mpsc::Sender<(Query, Reply)>,
    _task: AbortOnDropHandle<()>,
}

/// What the task shares with its callers.
#[derive(Debug)]
pub(super) struct MetadataHandle {
    tracker: Mutex<Tracker>,
    snapshots: watch::Sender<Arc<Metadata>>,
    /// The next refresh may be due earlier.
    rescheduled: Notify,
    pub(super) connection_closed: Arc<Notify>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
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
        let (reply, answer) = oneshot::channel();
        let queries = self.ensure_metadata_task().ok_or(ClientError::Closed)?;
        queries.send((query, reply)).await.map_err(|_| ClientError::Closed)?;
        answer.await.map_err(|_| ClientError::Closed)?
    }

    /// Starts the task on the current runtime, at first and whenever the client has outlived the task's runtime.
    pub(super) fn ensure_metadata_task(&self) -> Option<mpsc::Sender<(Query, Reply)>> {
        let mut running = self.metadata_task.as_ref()?.lock().unwrap_or_else(PoisonError::into_inner);
        if running.as_ref().is_none_or(|task| task.queries.is_closed()) {
            let (queries, receiver) = mpsc::channel(QUERY_COUNT_MAX);
            let client = Client { inner: Arc::clone(&self.inner), metadata_task: None };
            let task = tokio::runtime::Handle::try_current().ok()?.spawn(run(client, receiver));
            *running = Some(MetadataTask { queries, _task: AbortOnDropHandle::new(task) });
        }
        running.as_ref().map(|task| task.queries.clone())
    }
}

impl MetadataHandle {
    pub(super) fn new(config: &ClientConfig) -> MetadataHandle {
        let tracker = Tracker::new(config);
        MetadataHandle {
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
        let mut tracker = self.tracker.lock().unwrap_or_else(PoisonError::into_inner);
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
        let topics: BTreeSet<String> = topics.into_iter().collect();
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

/// Runs until it is aborted. One request is in flight at a time, so answers are merged in the order of their requests.
async fn run(client: Client, mut queries: mpsc::Receiver<(Query, Reply)>) {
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
                Query::Topics { names, create } => serve(request(&client, Some(names), create), replies).await,
                Query::AllTopics => serve(request(&client, None, false), replies).await,
                Query::Refresh => {
                    handle.with_tracker(Tracker::on_stale);
                    awaiting_refresh.extend(replies);
                }
            }
        }

        if time_to_refresh() == Some(Duration::ZERO) {
            reply_all(std::mem::take(&mut awaiting_refresh), refresh(&client).await);
        }
    }
}

/// Gives the request up once nobody waits for it.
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
