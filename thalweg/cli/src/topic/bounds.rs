//! Finds where `thalweg topic consume` starts and stops in each partition. No partition waits for the leader of another.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use thalweg_admin::failure::Failure;
use thalweg_admin::gaps::{Gaps, NOT_READ};
use thalweg_client::{Client, ClientError, Isolation, StartAt};
use thalweg_model::collect::CollectTree;
use thalweg_model::{Offset, TopicPartition};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::start::StartPoint;
use crate::shared::output::note;

/// What the user has asked for.
#[derive(Clone, Copy)]
pub(super) struct Span {
    pub(super) from: StartPoint,
    /// `None`: the command waits for new records.
    pub(super) to: Option<StartPoint>,
    pub(super) isolation: Isolation,
    /// A pattern has chosen the topics, so none of them has to stay.
    pub(super) skips_deleted: bool,
}

/// A partition is `pending` until its leader answers. Then it has a start, and an end if the span has one.
pub(super) struct Bounds {
    client: Client,
    span: Span,
    began: Instant,
    lookups: JoinSet<Result<Answer, ClientError>>,
    /// With the error of the last lookup, if one has ended.
    pub(super) pending: BTreeMap<TopicPartition, Option<ClientError>>,
    pub(super) starts: BTreeMap<TopicPartition, StartAt>,
    pub(super) ends: BTreeMap<TopicPartition, Offset>,
    /// The topics that have been skipped.
    pub(super) deleted: BTreeSet<String>,
}

struct Answer {
    logs: BTreeMap<TopicPartition, Range<Offset>>,
    ends: BTreeMap<TopicPartition, Offset>,
    gaps: Gaps,
}

impl Bounds {
    /// Returns when each leader has answered, or after [`FIRST_WAIT`]. The other lookups go on.
    pub(super) async fn find(
        client: &Client,
        partitions: BTreeSet<TopicPartition>,
        span: Span,
    ) -> Result<Bounds, Failure> {
        let mut bounds = Bounds {
            client: client.clone(),
            span,
            began: Instant::now(),
            lookups: JoinSet::new(),
            pending: partitions.iter().map(|tp| (tp.clone(), None)).collect_tree(),
            starts: BTreeMap::new(),
            ends: BTreeMap::new(),
            deleted: BTreeSet::new(),
        };
        bounds.start_lookups(partitions, Duration::ZERO);

        let (deadline, mut answers) = (bounds.began + FIRST_WAIT, Vec::new());
        while let Ok(Some(ended)) = timeout_at(deadline, bounds.lookups.join_next()).await {
            answers.push(ended.map_err(std::io::Error::from)??);
        }
        bounds.take(answers)?;
        Ok(bounds)
    }

    pub(super) fn has_end(&self) -> bool {
        self.span.to.is_some()
    }

    /// Ends the reading of a deleted topic.
    ///
    /// # Errors
    /// `failure`, if the user has named the topic.
    pub(super) fn skip_deleted(&mut self, topic: &str, failure: Failure) -> Result<(), Failure> {
        if !self.span.skips_deleted {
            return Err(failure);
        }
        if self.deleted.insert(topic.to_owned()) {
            note(&format!("topic {topic} was deleted meanwhile, and is skipped"));
        }
        self.pending.retain(|tp, _| tp.topic.as_str() != topic);
        Ok(())
    }

    /// Returns the partitions that have been found since the last call.
    pub(super) fn update(&mut self) -> Result<Vec<TopicPartition>, Failure> {
        let mut answers = Vec::new();
        while let Some(ended) = self.lookups.try_join_next() {
            answers.push(ended.map_err(std::io::Error::from)??);
        }
        self.take(answers)
    }

    fn take(&mut self, answers: Vec<Answer>) -> Result<Vec<TopicPartition>, Failure> {
        let (mut logs, mut missing) = (BTreeMap::new(), BTreeMap::new());
        for answer in answers {
            for topic in &answer.gaps.deleted {
                self.skip_deleted(topic, ClientError::UnknownTopic { topic: topic.clone() }.into())?;
            }
            logs.extend(answer.logs);
            missing.extend(answer.gaps.partitions);
            self.ends.extend(answer.ends);
        }
        logs.retain(|tp, _| !self.deleted.contains(tp.topic.as_str()));
        missing.retain(|tp, _| !self.deleted.contains(tp.topic.as_str()));
        self.span.to.map_or(Ok(()), |to| to.check(&logs, "--to"))?;
        self.span.from.check(&logs, "-o")?;

        for (tp, log) in &logs {
            self.pending.remove(tp);
            self.starts.insert(tp.clone(), self.span.from.resolve(log.start, log.end));
        }
        self.start_lookups(missing.keys().cloned().collect_tree(), RETRY_PAUSE);
        self.pending.extend(missing.into_iter().map(|(tp, error)| (tp, Some(error))));
        self.check_any_found()?;
        Ok(logs.into_keys().collect())
    }

    /// A command that reaches no partition at all, as with a wrong advertised address, fails after `--timeout`.
    fn check_any_found(&self) -> Result<(), Failure> {
        if !self.starts.is_empty() || self.began.elapsed() < self.client.config().request_timeout {
            return Ok(());
        }
        let mut gaps = Gaps::default();
        gaps.partitions.extend(self.pending.iter().filter_map(|(tp, error)| Some((tp.clone(), error.clone()?))));
        gaps.check(NOT_READ)
    }

    fn start_lookups(&mut self, partitions: BTreeSet<TopicPartition>, pause: Duration) {
        let metadata = self.client.metadata();
        let mut by_leader: BTreeMap<_, BTreeSet<TopicPartition>> = BTreeMap::new();
        for tp in partitions {
            let leader = metadata.topic(tp.topic.as_str()).and_then(|topic| topic.partition(tp.partition.0)?.leader);
            by_leader.entry(leader).or_default().insert(tp);
        }

        for partitions in by_leader.into_values() {
            let (client, span) = (self.client.clone(), self.span);
            self.lookups.spawn(async move {
                if !pause.is_zero() {
                    tokio::time::sleep(pause).await;
                }
                look_up(&client, &partitions, span).await.or_else(|error| all_missing(partitions, error))
            });
        }
    }
}

async fn look_up(client: &Client, partitions: &BTreeSet<TopicPartition>, span: Span) -> Result<Answer, ClientError> {
    let mut gaps = Gaps::default();
    let mut logs = gaps.logs(client, partitions, span.isolation).await?;
    let ends = match span.to {
        Some(to) => to.offsets(client, &logs, span.isolation, &mut gaps).await?,
        None => BTreeMap::new(),
    };
    logs.retain(|tp, _| !gaps.partitions.contains_key(tp));
    Ok(Answer { logs, ends, gaps })
}

/// The consumer outlasts an outage of the whole cluster, so the lookups do too.
fn all_missing(partitions: BTreeSet<TopicPartition>, error: ClientError) -> Result<Answer, ClientError> {
    if !error.is_retriable() {
        return Err(error);
    }
    let mut gaps = Gaps::default();
    gaps.partitions.extend(partitions.into_iter().map(|tp| (tp, error.clone())));
    Ok(Answer { logs: BTreeMap::new(), ends: BTreeMap::new(), gaps })
}

/// Lets a healthy cluster refuse a wrong position before a record is printed.
const FIRST_WAIT: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(250);
