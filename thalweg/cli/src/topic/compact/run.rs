//! Has one topic's replicas compacted, while transactions end, brokers restart and replicas move.
//!
//! A broker makes one attempt for each request, and forgets the request when it restarts. So the command repeats it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use thalweg_admin::failure::Failure;
use thalweg_client::{Client, ClientError, Isolation, TopicInfo};
use thalweg_inspect::compaction::ReplicaCompaction;
use thalweg_model::{ErrorCode, NodeId, Offset, TopicPartition};

use crate::shared::output::note;
use crate::shared::suggest;

pub(super) struct Run {
    client: Client,
    topic: TopicInfo,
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
    pub(super) async fn plan(client: &Client, name: &str, indexes: &[i32]) -> Result<Run, Failure> {
        let admin = client.admin();
        let mut topic = admin.topic(name).await?;
        topic.partitions.retain(|partition| indexes.contains(&partition.index));
        let logs = admin.topic_ends(&topic, Isolation::ReadUncommitted).await?;
        let ends = logs.into_iter().map(|(tp, log)| (tp, log.end)).collect();
        let mut run = Run { client: client.clone(), topic, ends, targets: BTreeMap::new() };
        run.follow_replicas();
        Ok(run)
    }

    /// Returns the present replicas, and none if the topic was deleted.
    pub(super) async fn finish(mut self) -> Vec<Target> {
        let (mut pause, mut is_reported) = (PAUSE_MIN, false);
        while self.targets.values().flatten().any(|target| !target.is_settled) {
            let (client, name) = (&self.client, self.topic.name.as_str());
            join_all(self.targets.iter_mut().map(|(node, targets)| advance(client, *node, name, targets, pause))).await;
            pause = (pause * 5 / 4).min(PAUSE_MAX);

            match client.admin().topic(name).await {
                Ok(topic) if topic.id == self.topic.id => self.topic = topic,
                Ok(_) | Err(ClientError::UnknownTopic { .. }) => {
                    note(&format!("topic {name} was deleted meanwhile, and is skipped"));
                    return Vec::new();
                }
                // The calls to the brokers report an outage.
                Err(_) => {}
            }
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

    /// A replica that has moved needs no compaction, but its successor may have copied old values.
    fn follow_replicas(&mut self) {
        let known = std::mem::take(&mut self.targets).into_values().flatten();
        let mut known = BTreeMap::from_iter(known.map(|target| ((target.tp.partition, target.node), target)));
        for (tp, end) in &self.ends {
            for &node in self.topic.partition(tp.partition.0).into_iter().flat_map(|partition| &partition.replicas) {
                let target = known.remove(&(tp.partition, node)).unwrap_or_else(|| Target::new(tp.clone(), node, *end));
                self.targets.entry(node).or_default().push(target);
            }
        }
    }
}

/// Sends one broker the requests that are due, and reads its state after `pause`.
async fn advance(client: &Client, node: NodeId, topic: &str, targets: &mut [Target], pause: Duration) {
    let mut open = Vec::from_iter(targets.iter_mut().filter(|target| !target.is_settled));
    if open.is_empty() {
        return;
    }

    let began = Instant::now();
    let requested = request(client, node, topic, &mut open).await;
    tokio::time::sleep(pause).await;
    let statuses = match requested {
        Ok(()) => client.admin().compaction_status(node, topic).await,
        Err(error) => Err(error),
    };

    let is_down = !client.metadata().brokers.contains_key(&node);
    let is_refused = !is_down && statuses.as_ref().is_err_and(|error| !error.is_retriable());
    for target in open {
        let status = match &statuses {
            Ok(all) => target.among(all).cloned().ok_or_else(|| NOT_IN_SERVICE.to_owned()),
            Err(_) if is_down => Err(format!("broker {node} is down")),
            Err(error) => Err(explain(error.clone())),
        };
        target.update(status, began.elapsed());
        target.is_settled |= is_refused || target.stalled >= client.config().request_timeout;
    }
}

async fn request(client: &Client, node: NodeId, topic: &str, targets: &mut [&mut Target]) -> Result<(), ClientError> {
    let mut due = Vec::from_iter(targets.iter_mut().filter(|target| target.needs_request()));
    if due.is_empty() {
        return Ok(());
    }

    let admin = client.admin();
    let before = admin.compaction_status(node, topic).await?;
    let ends = Vec::from_iter(due.iter().map(|target| (target.tp.partition, target.end)));
    admin.start_compaction(node, topic, &ends).await?;
    for target in &mut due {
        // A broker ignores a request for a replica that is not in service.
        let size_bytes = target.among(&before).map(|status| status.size_bytes);
        target.requested_at = size_bytes.map(|_| Instant::now());
        target.bytes_before = target.bytes_before.or(size_bytes);
    }
    Ok(())
}

impl Target {
    fn new(tp: TopicPartition, node: NodeId, end: Offset) -> Target {
        let (status, stalled) = (Err(NOT_IN_SERVICE.to_owned()), Duration::ZERO);
        Target { tp, node, bytes_before: None, status, end, requested_at: None, stalled, is_settled: false }
    }

    fn among<'a>(&self, all: &'a [ReplicaCompaction]) -> Option<&'a ReplicaCompaction> {
        all.iter().find(|status| status.partition == self.tp.partition.0)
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
