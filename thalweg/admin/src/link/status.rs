//! Combines what the brokers know of a link. Leaders know their partitions, and the supervisor knows the source's metadata.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use serde::Serialize;
use thalweg_client::admin::Admin;
use thalweg_client::{Client, Metadata};
use thalweg_inspect::link::{
    FailedPartition, LinkReport, LinkSettings, LinkSummary, LinkWarning, LinkedPartitionStatus, LinkedState,
    LinkedTopic, Missing, SupervisorStatus,
};
use thalweg_model::NodeId;
use thalweg_model::collect::CollectTree;
use tokio::time::timeout;

use super::problems::problems;
use crate::Notes;
use crate::commands::Commands;
use crate::failure::Failure;

#[derive(Debug)]
pub struct LinkStatus {
    pub link: LinkSummary,
    pub topics: Vec<TopicStatus>,
    /// Empty until a supervisor has polled the source, except for the stored items in `missing`.
    pub supervisor: SupervisorStatus,
    /// Those of the missing items that the cluster has stored. It stores none below level 13.
    pub stored_missing: Vec<Missing>,
    /// Whether the cluster is known to have ACLs that the link has copied.
    pub has_acls: bool,
    pub has_quotas: bool,
    pub deleted_groups: Vec<String>,
    pub login_errors: Vec<String>,
}

#[derive(Debug)]
pub struct TopicStatus {
    pub stored: LinkedTopic,
    /// Lacks the partitions whose leader has not reported.
    pub partitions: BTreeMap<i32, LinkedPartitionStatus>,
}

impl LinkStatus {
    pub async fn fetch(client: &Client, name: &str, notes: &mut Notes) -> Result<LinkStatus, Failure> {
        let found = LinkStatus::fetch_from(&client.admin(), &client.fetch_brokers().await?, name, notes).await?;
        let named = found.into_iter().find(|status| status.link.name == name);
        named.ok_or_else(|| Failure::not_found(format!("link '{name}' does not exist; see `thalweg link list`")))
    }

    /// An empty `name` selects all links. Fails only if no broker responds.
    pub async fn fetch_from(
        admin: &Admin,
        cluster: &Metadata,
        name: &str,
        notes: &mut Notes,
    ) -> Result<Vec<LinkStatus>, Failure> {
        let ask = async |id: NodeId| match timeout(RESPONSE_TIMEOUT, thalweg_calls::link_reports(admin, id, name)).await
        {
            Ok(reports) => (id, reports.map_err(Failure::from)),
            Err(_) => (
                id,
                Err(Failure::failed(format!("broker {id} gave no answer within {} s", RESPONSE_TIMEOUT.as_secs()))),
            ),
        };
        let (mut reports, mut failures) = (Vec::new(), Vec::new());
        for (id, response) in join_all(cluster.brokers.keys().map(|id| ask(*id))).await {
            match response {
                Ok(more) => reports.extend(more),
                Err(failure) => failures.push((id, failure)),
            }
        }
        if !failures.is_empty() && failures.len() == cluster.brokers.len() {
            return Err(failures.remove(0).1);
        }
        notes.extend(
            failures
                .iter()
                .map(|(id, failure)| format!("the figures of broker {id} are missing: {}", failure.message())),
        );
        Ok(LinkStatus::combine(reports))
    }

    /// In the order of names.
    pub(super) fn combine(mut reports: Vec<LinkReport>) -> Vec<LinkStatus> {
        reports.sort_by(|a, b| (&a.link.name, b.metadata_index).cmp(&(&b.link.name, a.metadata_index)));
        reports.chunk_by(|a, b| a.link.name == b.link.name).map(LinkStatus::of).collect()
    }

    /// The first report has the newest metadata.
    fn of(reports: &[LinkReport]) -> LinkStatus {
        let newest = &reports[0];
        let new = |topic: &LinkedTopic| TopicStatus { stored: topic.clone(), partitions: BTreeMap::new() };
        let mut topics: BTreeMap<&str, TopicStatus> =
            newest.topics.iter().map(|topic| (topic.name.as_str(), new(topic))).collect_tree();
        let reports = || reports.iter().filter(|report| report.link.id == newest.link.id);
        for partition in reports().flat_map(|report| &report.partitions) {
            if let Some(topic) = topics.get_mut(partition.topic.as_str()) {
                topic.partitions.entry(partition.partition).or_insert_with(|| partition.clone());
            }
        }
        let mut supervisor = reports().find_map(|report| report.supervisor.clone()).unwrap_or_default();
        supervisor.missing.extend(newest.missing.iter().cloned());
        supervisor.missing.sort();
        supervisor.missing.dedup();
        LinkStatus {
            link: newest.link.clone(),
            topics: topics.into_values().collect(),
            supervisor,
            stored_missing: newest.missing.clone(),
            has_acls: newest.has_acls,
            has_quotas: newest.has_quotas,
            deleted_groups: newest.deleted_groups.clone(),
            login_errors: reports().filter_map(|report| report.login_error.clone()).collect(),
        }
    }

    pub fn copied(&self) -> impl Iterator<Item = &TopicStatus> {
        self.topics.iter().filter(|topic| topic.is_copied())
    }

    /// What is missing for all topics or for a chosen one, each once.
    pub fn missing(&self, is_chosen: &dyn Fn(&str) -> bool) -> Vec<&LinkWarning> {
        let chosen = self.supervisor.missing.iter().filter(|one| one.topic.is_empty() || is_chosen(&one.topic));
        let mut missing: Vec<_> = chosen.map(|one| &one.warning).collect();
        missing.dedup();
        missing
    }

    pub fn topic(&self, name: &str) -> Option<&TopicStatus> {
        self.topics.get(self.topics.binary_search_by(|topic| topic.stored.name.as_str().cmp(name)).ok()?)
    }

    pub fn is_finished(&self) -> bool {
        self.link.is_promoted || (!self.topics.is_empty() && self.topics.iter().all(TopicStatus::is_promoted))
    }

    pub fn state(&self) -> &'static str {
        if self.link.is_reversing {
            "reversing"
        } else if self.is_finished() {
            "promoted"
        } else if self.link.is_paused {
            "paused"
        } else if self.supervisor.source_error.is_some() || !self.login_errors.is_empty() {
            "disconnected"
        } else if self.topics.iter().any(TopicStatus::has_failed) {
            "failed"
        } else if self.topics.iter().any(TopicStatus::is_promoting) {
            "promoting"
        } else {
            "copying"
        }
    }

    /// Of the topics that are copied and have not failed. `None` if that of a partition is unknown.
    pub fn lag(&self) -> Option<Lag> {
        self.copied()
            .filter(|topic| !topic.has_failed())
            .try_fold(Lag::default(), |sum, topic| Some(sum.plus(topic.lag()?)))
    }

    pub fn summary_view(&self, commands: &Commands) -> SummaryView<'_> {
        let problems = problems(self, commands).into_iter().map(|problem| ProblemView {
            problem: problem.fault.problem,
            remedy: problem.fault.remedy,
            serious: problem.is_serious,
        });
        SummaryView {
            link: &self.link.name,
            id: &self.link.id,
            state: self.state(),
            source_cluster_id: &self.link.source_cluster_id,
            settings: &self.link.settings,
            has_login: self.link.has_login,
            created_at_ms: self.link.created_at_ms,
            topic_count: self.topics.len(),
            promoted_count: self.topics.iter().filter(|topic| topic.is_promoted()).count(),
            lag_records: self.lag().map(|lag| lag.count),
            lag_ms: self.lag().map(|lag| lag.ms),
            problems: problems.collect(),
        }
    }

    pub fn view(&self, commands: &Commands) -> LinkView<'_> {
        LinkView {
            summary: self.summary_view(commands),
            topics: self.topics.iter().map(|topic| topic.view(self.link.is_paused)).collect(),
            supervisor: &self.supervisor,
        }
    }
}

impl TopicStatus {
    /// The offsets that the source deleted before the link read them. Leaders know of them before the coordinators do.
    pub fn expired_count(&self) -> i64 {
        let counts = self.partitions.values().map(|partition| partition.expired_count);
        counts.fold(0, i64::saturating_add).max(self.stored.expired_count)
    }

    pub fn is_copied(&self) -> bool {
        matches!(self.stored.state, LinkedState::Copying | LinkedState::Promoting)
    }

    pub fn is_promoting(&self) -> bool {
        matches!(self.stored.state, LinkedState::Promoting | LinkedState::Clearing)
    }

    pub fn is_promoted(&self) -> bool {
        self.stored.state == LinkedState::Promoted
    }

    pub fn has_failed(&self) -> bool {
        self.stored.failure.is_some() || !self.stored.failed_partitions.is_empty()
    }

    /// That of the topic, or else of its first failed partition.
    pub fn failure(&self) -> Option<String> {
        let failed = &self.stored.failed_partitions;
        let others = if failed.len() > 1 { format!(" and {} more", failed.len() - 1) } else { String::new() };
        let of_partition =
            failed.first().map(|first| format!("partition {}{others}: {}", first.partition, first.failure));
        self.stored.failure.clone().or(of_partition)
    }

    pub fn state(&self, is_paused: bool) -> &'static str {
        match self.stored.state {
            _ if self.has_failed() => "failed",
            _ if is_paused && self.is_copied() => "paused",
            LinkedState::Clearing => "promoting",
            state => state.name(),
        }
    }

    /// `None` if that of a partition is unknown.
    pub fn lag(&self) -> Option<Lag> {
        (0..self.stored.partition_count).try_fold(Lag::default(), |sum, index| {
            let partition = self.partitions.get(&index).filter(|_| self.is_copied())?;
            Some(sum.plus(Lag { count: partition.lag_count?, ms: partition.lag_ms.unwrap_or(0) }))
        })
    }

    fn view(&self, is_paused: bool) -> TopicView<'_> {
        let lag = self.lag().filter(|_| self.is_copied());
        TopicView {
            topic: &self.stored.name,
            state: self.state(is_paused),
            partition_count: self.stored.partition_count,
            lag_records: lag.map(|lag| lag.count),
            lag_ms: lag.map(|lag| lag.ms),
            failure: self.failure(),
            failed_partitions: &self.stored.failed_partitions,
            forced: self.stored.is_forced,
            expired_count: self.expired_count(),
            partitions: self.partitions.values().collect(),
        }
    }
}

#[derive(Serialize)]
pub struct LinkView<'a> {
    #[serde(flatten)]
    pub summary: SummaryView<'a>,
    pub topics: Vec<TopicView<'a>>,
    #[serde(flatten)]
    pub supervisor: &'a SupervisorStatus,
}

#[derive(Serialize)]
pub struct SummaryView<'a> {
    pub link: &'a str,
    pub id: &'a str,
    pub state: &'static str,
    pub source_cluster_id: &'a str,
    pub settings: &'a LinkSettings,
    pub has_login: bool,
    pub created_at_ms: i64,
    pub topic_count: usize,
    pub promoted_count: usize,
    pub lag_records: Option<i64>,
    pub lag_ms: Option<i64>,
    pub problems: Vec<ProblemView>,
}

#[derive(Serialize)]
pub struct ProblemView {
    pub problem: String,
    pub remedy: String,
    pub serious: bool,
}

#[derive(Serialize)]
pub struct TopicView<'a> {
    pub topic: &'a str,
    pub state: &'static str,
    pub partition_count: i32,
    pub lag_records: Option<i64>,
    pub lag_ms: Option<i64>,
    pub failure: Option<String>,
    pub failed_partitions: &'a [FailedPartition],
    pub forced: bool,
    pub expired_count: i64,
    pub partitions: Vec<&'a LinkedPartitionStatus>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    /// Offsets, summed over the partitions.
    pub count: i64,
    /// The largest of any partition.
    pub ms: i64,
}

impl Lag {
    fn plus(self, other: Lag) -> Lag {
        Lag { count: self.count.saturating_add(other.count), ms: self.ms.max(other.ms) }
    }
}

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
