//! Looks at the cluster, and remembers the last look for rates.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use thalweg_admin::Notes;
use thalweg_admin::clients::{ClientQuery, Clients, LIVE_MS};
use thalweg_admin::commands::Commands;
use thalweg_admin::failure::Failure;
use thalweg_admin::gaps::{Gaps, NOT_READ};
use thalweg_admin::group::consumers::survey;
use thalweg_admin::group::progress::Progress;
use thalweg_admin::health::{examine, without_arriving_replicas};
use thalweg_client::consumer::topic_partition;
use thalweg_client::{Client, ClientError, ErrorCode, Isolation, Metadata};

use super::state::{GroupRow, Picture, TopicRow};

/// Holds the last look's counts.
pub(super) struct Gatherer {
    client: Client,
    before: Option<Counts>,
    /// What the last look lacks.
    pub gaps: Gaps,
}

/// What only grows, when it was read.
struct Counts {
    at: Instant,
    /// The sum of the ends, and bytes. By topic and number of available partitions, so that one that returns is no traffic.
    topics: BTreeMap<(String, usize), (i64, u64)>,
    /// By group: the sum of the stored offsets.
    groups: BTreeMap<String, i64>,
}

impl Gatherer {
    pub(super) fn new(client: Client) -> Gatherer {
        Gatherer { client, before: None, gaps: Gaps::default() }
    }

    /// # Errors
    /// The cluster does not answer.
    pub(super) async fn look(&mut self) -> Result<Picture, Failure> {
        let started = Instant::now();
        let admin = self.client.admin();
        let cluster = without_arriving_replicas(&admin, &admin.cluster().await?).await;
        let health = examine(&admin, &Commands::default()).await?;
        let mut counts = Counts { at: started, topics: BTreeMap::new(), groups: BTreeMap::new() };
        self.gaps = Gaps::default();
        let mut missing = Notes::new();
        let topics = self.topics(&cluster, &mut counts, &mut missing).await?;
        let groups = self.groups(&mut counts).await?;
        missing.extend(self.gaps.undated_note());
        let live =
            ClientQuery { age_ms_max: Some(LIVE_MS), entry_count_max: Some(CLIENT_ROWS_MAX), ..ClientQuery::default() };
        let Clients { views: mut clients, gaps, .. } = Clients::fetch(&self.client, &live).await?;
        clients.retain(|view| view.topic.is_some());
        missing.extend(gaps);
        let picture = Picture {
            cluster_id: cluster.cluster_id.clone().unwrap_or_default(),
            broker_count: cluster.brokers.len(),
            troubles: [health.problems(), self.gaps.notes(NOT_READ)].concat(),
            warnings: health.warnings.into_iter().map(|fault| fault.problem).chain(missing).collect(),
            topics,
            groups,
            clients,
            took_ms: u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX),
        };
        self.before = Some(counts);
        Ok(picture)
    }

    async fn topics(
        &mut self,
        cluster: &Metadata,
        counts: &mut Counts,
        notes: &mut Notes,
    ) -> Result<Vec<TopicRow>, Failure> {
        let mut led = BTreeSet::new();
        for topic in cluster.topics.values().filter(|topic| !topic.is_internal) {
            for partition in topic.partitions.iter().filter(|partition| partition.leader.is_some()) {
                led.insert(topic_partition(&topic.name, partition.index)?);
            }
        }
        let logs = self.gaps.logs(&self.client, &led, Isolation::ReadUncommitted).await?;
        let sizes = self.sizes(cluster, notes).await;

        let mut by_topic: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        logs.iter().for_each(|(tp, log)| by_topic.entry(tp.topic.as_str()).or_default().push(log));

        let mut rows = Vec::new();
        for topic in cluster.topics.values().filter(|topic| !topic.is_internal) {
            let own = by_topic.remove(topic.name.as_str()).unwrap_or_default();
            let end: i64 = own.iter().map(|log| log.end.0).sum();
            let key = (topic.name.clone(), own.len());
            let size_bytes = sizes.get(&topic.name).copied().unwrap_or(0);
            let before = self.before.as_ref().and_then(|before| Some((before.at, *before.topics.get(&key)?)));
            let rate =
                |now: f64, then: f64, at: Instant| (now - then).max(0.0) / (counts.at - at).as_secs_f64().max(1e-9);
            rows.push(TopicRow {
                name: topic.name.clone(),
                partition_count: topic.partition_count(),
                record_count: own.iter().map(|log| log.end.since(log.start)).sum(),
                size_bytes,
                records_per_s: before.map(|(at, (then, _))| rate(end as f64, then as f64, at)),
                bytes_per_s: before.map(|(at, (_, then))| rate(size_bytes as f64, then as f64, at)),
                is_well: topic.partitions.iter().all(|p| p.leader.is_some() && p.isr.len() >= p.replicas.len()),
            });
            counts.topics.insert(key, (end, size_bytes));
        }
        Ok(rows)
    }

    /// One copy of each record, as its leader has it. `notes` gets the brokers that do not answer.
    async fn sizes(&self, cluster: &Metadata, notes: &mut Notes) -> BTreeMap<String, u64> {
        let mut sizes: BTreeMap<String, u64> = BTreeMap::new();
        for node in cluster.brokers.keys() {
            let dirs = self.client.admin().log_dirs(*node).await.unwrap_or_else(|error| {
                notes.push(format!("the sizes leave out broker {node}: {error}"));
                Vec::new()
            });
            for (tp, size) in dirs.into_iter().flat_map(|dir| dir.partitions) {
                let topic = cluster.topic(tp.topic.as_str());
                let leader = topic.and_then(|topic| topic.partition(tp.partition.0)).and_then(|p| p.leader);
                if leader == Some(*node) {
                    *sizes.entry(tp.topic.to_string()).or_default() += size;
                }
            }
        }
        sizes
    }

    async fn groups(&mut self, counts: &mut Counts) -> Result<Vec<GroupRow>, Failure> {
        let admin = self.client.admin();
        let (listed, mut groups) = (self.gaps.groups(&admin).await?, Vec::new());
        for (group, read) in survey(&admin, listed).await {
            match read {
                // It is gone, or the user may only list it.
                Err(ClientError::Broker {
                    code: ErrorCode::GroupIdNotFound | ErrorCode::GroupAuthorizationFailed,
                    ..
                }) => {}
                read => groups.push((group, read?)),
            }
        }
        let read = Vec::from_iter(groups.iter_mut().map(|(_, (progress, _))| (progress, BTreeSet::new())));
        Progress::read_logs(&self.client, read, &mut self.gaps).await?;

        let mut rows = Vec::new();
        for (listed, (Progress { committed, lags, .. }, members)) in groups {
            let (id, member_count) = (listed.group_id, members.len());
            let sum: i64 = committed.values().map(|stored| stored.offset.0).sum();
            let before = self.before.as_ref().and_then(|before| Some((before.at, *before.groups.get(&id)?)));
            rows.push(GroupRow {
                state: listed.state,
                member_count,
                lag: lags.values().filter_map(|lag| lag.records).sum(),
                lag_ms: lags.values().filter_map(|lag| lag.ms).max(),
                records_per_s: before
                    .map(|(at, then)| (sum - then).max(0) as f64 / (counts.at - at).as_secs_f64().max(1e-9)),
                name: id.clone(),
            });
            counts.groups.insert(id, sum);
        }
        Ok(rows)
    }
}

/// From each broker, the busiest.
const CLIENT_ROWS_MAX: usize = 1_000;
