//! Has the replicas of some partitions compacted, while transactions end, brokers restart and replicas move.
//!
//! A broker makes one attempt for each request, and forgets the request when it restarts. So the command repeats it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use thalweg_admin::failure::Failure;
use thalweg_client::consumer::topic_partition;
use thalweg_client::{Client, ClientError, Isolation, TopicInfo};
use thalweg_inspect::compaction::ReplicaCompaction;
use thalweg_model::{ErrorCode, NodeId, Offset, TopicName, TopicPartition};

use crate::shared::output::note;
use crate::shared::suggest;

pub(super) struct Run {
    client: Client,
    topics: BTreeMap<String, TopicInfo>,
    /// The high watermarks when the command began.
    ends: BTreeMap<TopicPartition, Offset>,
    targets: BTreeMap<NodeId, Vec<Target>>,
}

/// One replica to compact.
pub(super) struct Target {
    pub tp: TopicPartition,
    pub node: NodeId,
    pub bytes_before: Option<u64>,
    pub status: Result<ReplicaCompaction, String>,
    end: Offset,
    /// `None` if the broker has no request, or may have lost it.
    requested_at: Option<Instant>,
    /// The time without a pass, since the last progress.
    stalled: Duration,
    /// It is compacted, or waiting cannot help.
    is_settled: bool,
}

impl Run {
    pub(super) async fn plan(client: &Client, selected: &BTreeSet<TopicPartition>) -> Result<Run, Failure> {
        let names = BTreeSet::from_iter(selected.iter().map(|tp| tp.topic.to_string()));
        let mut topics = Vec::new();
        for (name, topic) in client.fetch_topics(Vec::from_iter(names), false).await? {
            let mut topic = topic?;
            topic.partitions.retain(|one| topic_partition(&name, one.index).is_ok_and(|tp| selected.contains(&tp)));
            topics.push(topic);
        }
        let logs = client.admin().ends_of_topics(&topics, Isolation::ReadUncommitted).await?;
        let ends = logs.into_iter().map(|(tp, log)| (tp, log.end)).collect();
        let topics = topics.into_iter().map(|topic| (topic.name.clone(), topic)).collect();
        let mut run = Run { client: client.clone(), topics, ends, targets: BTreeMap::new() };
        run.follow_replicas();
        Ok(run)
    }

    /// Returns the present replicas, without those of deleted topics.
    pub(super) async fn finish(mut self) -> Vec<Target> {
        let (mut pause, mut is_reported) = (PAUSE_MIN, false);
        while self.targets.values().flatten().any(|target| !target.is_settled) {
            let client = &self.client;
            join_all(self.targets.iter_mut().map(|(node, targets)| advance(client, *node, targets, pause))).await;
            pause = (pause * 5 / 4).min(PAUSE_MAX);
            self.refresh_topics().await;
            self.follow_replicas();

            let mut waiting = self.targets.values().flatten().filter(|target| !target.is_settled);
            if let Some(problem) = waiting.find(|target| target.stalled >= QUIET_TIME).and_then(Target::named_problem)
                && !std::mem::replace(&mut is_reported, true)
            {
                note(&suggest::complete(&format!("waiting for up to --timeout: {problem}")));
            }
        }
        self.targets.into_values().flatten().collect()
    }

    /// Ignores an outage, which the calls to the brokers report.
    async fn refresh_topics(&mut self) {
        let open = self.targets.values().flatten().map(|target| target.tp.topic.to_string());
        let names = Vec::from_iter(BTreeSet::from_iter(open));
        for (name, topic) in self.client.fetch_topics(names, false).await.unwrap_or_default() {
            match topic {
                Ok(topic) if self.topics.get(&name).is_some_and(|known| known.id == topic.id) => {
                    self.topics.insert(name, topic);
                }
                Ok(_) | Err(ClientError::UnknownTopic { .. }) => {
                    note(&format!("topic {name} was deleted meanwhile, and is skipped"));
                    self.topics.remove(&name);
                }
                Err(_) => {}
            }
        }
    }

    /// A replica that has moved needs no compaction, but its successor may have copied old values.
    fn follow_replicas(&mut self) {
        let known = std::mem::take(&mut self.targets).into_values().flatten();
        let mut known = BTreeMap::from_iter(known.map(|target| ((target.tp.clone(), target.node), target)));
        for (tp, end) in &self.ends {
            let partition = self.topics.get(tp.topic.as_str()).and_then(|topic| topic.partition(tp.partition.0));
            for &node in partition.into_iter().flat_map(|partition| &partition.replicas) {
                let target = known.remove(&(tp.clone(), node)).unwrap_or_else(|| Target::new(tp.clone(), node, *end));
                self.targets.entry(node).or_default().push(target);
            }
        }
    }
}

/// One broker's reports, by topic and partition.
type Statuses = BTreeMap<TopicName, Result<BTreeMap<i32, ReplicaCompaction>, ClientError>>;

/// Sends one broker the requests that are due, and reads its state after `pause`.
async fn advance(client: &Client, node: NodeId, targets: &mut [Target], pause: Duration) {
    let mut open = Vec::from_iter(targets.iter_mut().filter(|target| !target.is_settled));
    if open.is_empty() {
        return;
    }

    let began = Instant::now();
    let mut statuses = request(client, node, &mut open).await;
    tokio::time::sleep(pause).await;
    let topics = open.iter().map(|target| &target.tp.topic).filter(|topic| !statuses.contains_key(*topic));
    let read = read_statuses(client, node, topics.cloned().collect()).await;
    statuses.extend(read);

    let is_down = !client.metadata().brokers.contains_key(&node);
    for target in open {
        let statuses = &statuses[&target.tp.topic];
        let status = match statuses {
            Ok(all) => all.get(&target.tp.partition.0).cloned().ok_or_else(|| NOT_IN_SERVICE.to_owned()),
            Err(_) if is_down => Err(format!("broker {node} is down")),
            Err(error) => Err(explain(error.clone())),
        };
        target.update(status, began.elapsed());
        let is_refused = !is_down && statuses.as_ref().is_err_and(|error| !error.is_retriable());
        target.is_settled |= is_refused || target.stalled >= client.config().request_timeout;
    }
}

/// Returns only the topics whose request has failed.
async fn request(client: &Client, node: NodeId, targets: &mut [&mut Target]) -> Statuses {
    let due = Vec::from_iter(targets.iter_mut().filter(|target| target.needs_request()));
    let mut before = read_statuses(client, node, due.iter().map(|target| target.tp.topic.clone()).collect()).await;

    let mut ends = BTreeMap::<TopicName, Vec<_>>::new();
    for target in due.iter().filter(|target| before[&target.tp.topic].is_ok()) {
        ends.entry(target.tp.topic.clone()).or_default().push((target.tp.partition, target.end));
    }
    let asked = Vec::from_iter(ends.iter().map(|(topic, ends)| (topic.as_str(), ends.clone())));
    for (topic, result) in ends.keys().zip(client.admin().start_compactions(node, &asked).await) {
        before.extend(result.err().map(|error| (topic.clone(), Err(error))));
    }

    for target in due {
        let Ok(statuses) = &before[&target.tp.topic] else { continue };
        // A broker ignores a request for a replica that is not in service.
        let size_bytes = statuses.get(&target.tp.partition.0).map(|status| status.size_bytes);
        target.requested_at = size_bytes.map(|_| Instant::now());
        target.bytes_before = target.bytes_before.or(size_bytes);
    }
    before.retain(|_, statuses| statuses.is_err());
    before
}

async fn read_statuses(client: &Client, node: NodeId, topics: BTreeSet<TopicName>) -> Statuses {
    let names = Vec::from_iter(topics.iter().map(TopicName::as_str));
    let results = client.admin().compaction_statuses(node, &names).await;
    let by_partition = |all: Vec<ReplicaCompaction>| all.into_iter().map(|one| (one.partition, one)).collect();
    topics.into_iter().zip(results).map(|(topic, result)| (topic, result.map(by_partition))).collect()
}

impl Target {
    fn new(tp: TopicPartition, node: NodeId, end: Offset) -> Target {
        let (status, stalled) = (Err(NOT_IN_SERVICE.to_owned()), Duration::ZERO);
        Target { tp, node, bytes_before: None, status, end, requested_at: None, stalled, is_settled: false }
    }

    /// Each request closes a segment, so it is repeated only when it can succeed.
    fn needs_request(&self) -> bool {
        let (Some(requested_at), Ok(status)) = (self.requested_at, &self.status) else { return true };
        let is_held = status.last_stable_offset < self.end.0 || PASSING_RULES.contains(&status.waits_for.as_str());
        !status.is_requested && !is_held && requested_at.elapsed() >= REQUEST_INTERVAL
    }

    /// `elapsed` is the time since the last update.
    fn update(&mut self, status: Result<ReplicaCompaction, String>, elapsed: Duration) {
        let reach = |status: &ReplicaCompaction| (status.cleaned_offset, status.last_stable_offset.min(self.end.0));
        match (&self.status, &status) {
            (Ok(before), Ok(now)) if reach(now) > reach(before) => self.stalled = Duration::ZERO,
            (_, Ok(now)) if now.is_requested => {}
            (_, Ok(_) | Err(_)) => self.stalled += elapsed,
        }

        match &status {
            Ok(now) if self.requested_at.is_some() && !now.is_requested => {
                let is_refused = now.error.is_some() || LASTING_RULES.contains(&now.waits_for.as_str());
                self.is_settled = is_refused || now.cleaned_offset >= self.end.0;
            }
            Ok(_) => {}
            Err(_) => self.requested_at = None,
        }
        self.status = status;
    }

    pub(super) fn problem(&self) -> Option<&str> {
        match &self.status {
            Err(reason) => Some(reason),
            Ok(status) if status.error.is_none() && status.cleaned_offset >= self.end.0 => None,
            Ok(status) if status.error.is_none() && status.dirty_bytes == 0 => Some("the replica is not in sync"),
            Ok(status) => Some(&status.why),
        }
    }

    pub(super) fn named_problem(&self) -> Option<String> {
        self.problem().map(|problem| format!("{} on broker {}: {problem}", self.tp, self.node))
    }
}

fn explain(error: ClientError) -> String {
    if error.code() == Some(ErrorCode::PolicyViolation) {
        Failure::from(error).message().to_owned()
    } else {
        error.to_string()
    }
}

/// The values of `waits_for` that end by themselves.
const PASSING_RULES: [&str; 3] = ["open transaction", "high watermark", "flush"];
/// Those that name a setting.
const LASTING_RULES: [&str; 4] = ["min.compaction.lag.ms", "cleanup.policy", "thalweg.version", "log.cleaner.enable"];
const NOT_IN_SERVICE: &str = "the replica is not in service; see `thalweg cluster health`";
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_millis(500);
const REQUEST_INTERVAL: Duration = Duration::from_secs(1);
const QUIET_TIME: Duration = Duration::from_secs(2);
