//! The rounds in which the supervisor polls one link's source.

mod reporting;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prost::Message;
use thalweg_calls::link::catalog::LogBound;
use thalweg_client::Client;
use thalweg_inspect::link::{LateWrite, LinkedTopic, RepeatedJobs};
use thalweg_model::{ErrorCode, jittered};
use thalweg_proto::v1::link_change::Kind;
use thalweg_proto::v1::{self, LinkedTopicState};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::schedule::Schedule;
use super::source::{Denials, Source};
use super::{Report, leaders};
use crate::cluster::link_client;
use crate::cluster::peers::PeerPool;
use crate::cluster::rpc::kafka_code;
use crate::link::Links;
use crate::link::schemas::Schemas;
use crate::machine::link::follow::deletions::Deletions;
use crate::machine::link::follow::findings::Findings;
use crate::machine::link::follow::group_settings::{GroupSettings, Here};
use crate::machine::link::follow::items::{Items, Reach};
use crate::machine::link::follow::offsets::{Offsets, Outcome, Scope, SourceGroup, Unread};
use crate::machine::link::follow::pauses::Pauses;
use crate::machine::link::follow::promotion::{self, Promotion, Round, Step};
use crate::machine::link::follow::topics::{self, Topics};
use crate::machine::link::follow::{Ends, Local, Pace, Read, Selection, batches, idle_pause};

/// Never returns, and may be dropped wherever it waits.
pub(super) async fn run(links: Arc<Links>, link: Arc<v1::LinkRecord>, report: Arc<Mutex<Report>>) {
    let mut supervisor = Supervisor::new(links, link);
    let (mut connection, mut pace) = (None, Pace::default());
    loop {
        if supervisor.level != supervisor.links.manager.image().level() {
            supervisor = Supervisor::new(Arc::clone(&supervisor.links), Arc::clone(&supervisor.link));
        }
        let began = Instant::now();
        let outcome = if supervisor.is_idle() { Ok(Step::Wait) } else { supervisor.poll(&mut connection).await };
        supervisor.publish(&report, began, outcome.as_ref().err());
        let (ended, spent) = (Instant::now(), began.elapsed());
        let pause = pace.pause_after(spent);
        match outcome {
            Ok(Step::Confirm | Step::StopCopying(_) | Step::Cancel(_)) => {}
            Ok(Step::Wait) => {
                sleep(TICK.max(spent).min(pause)).await;
                while ended.elapsed() < pause.max(supervisor.idle_pause) && !supervisor.is_promoting() {
                    sleep(TICK).await;
                    // Records keep arriving, and need their schemas.
                    if let Some(Connection { client, .. }) = connection.as_ref().filter(|_| !supervisor.is_finished) {
                        supervisor.schemas.follow(&supervisor.links, &supervisor.link, client, false).await;
                    }
                }
            }
            Err(_) => sleep(jittered(pause.min(ERROR_PAUSE_MAX), rand::random())).await,
        }
    }
}

struct Connection {
    client: Client,
    selection: Selection,
    opened_at: Instant,
}

struct Supervisor {
    links: Arc<Links>,
    link: Arc<v1::LinkRecord>,
    /// The feature level at its start. What it has read of the source was translated for that level.
    level: u32,
    peers: PeerPool,
    topics: Topics,
    items: Items,
    offsets: Offsets,
    promotion: Promotion,
    denials: Denials,
    deletions: Deletions,
    /// Whether `deletions` has what earlier supervisors wrote.
    knows_held_offsets: bool,
    group_settings: GroupSettings,
    pauses: Pauses,
    schemas: Schemas,
    config_failures: Findings,
    deleted_records: Findings,
    starts_schedule: Schedule,
    /// Of the last whole round.
    findings: Findings,
    late_writes: Vec<LateWrite>,
    /// The topics of the source's links from this cluster.
    source_links: BTreeMap<String, LinkedTopic>,
    source_links_schedule: Schedule,
    superseded_topics: Vec<String>,
    /// Those of a promoted topic stay as the last round before its promotion found them.
    repeats: Vec<RepeatedJobs>,
    configs_schedule: Schedule,
    retention: BTreeSet<[String; 3]>,
    retention_schedule: Schedule,
    items_schedule: Schedule,
    /// This round decides a promotion, so it relies on no earlier read.
    is_confirming: bool,
    is_finished: bool,
    /// When a topic or an offset last changed.
    changed_at: Instant,
    idle_pause: Duration,
    /// When to write all offsets again.
    offsets_due_at: Instant,
    /// Whether a broker that the source's metadata names failed in this round.
    doubts_metadata: bool,
}

impl Supervisor {
    fn new(links: Arc<Links>, link: Arc<v1::LinkRecord>) -> Supervisor {
        let level = links.manager.image().level();
        Supervisor {
            links,
            link,
            level,
            peers: PeerPool::new(leaders::CLIENT_ID),
            topics: Topics::default(),
            items: Items::default(),
            offsets: Offsets::default(),
            promotion: Promotion::default(),
            denials: Denials::default(),
            deletions: Deletions::default(),
            knows_held_offsets: false,
            group_settings: GroupSettings::default(),
            pauses: Pauses::default(),
            schemas: Schemas::default(),
            config_failures: Findings::default(),
            deleted_records: Findings::default(),
            starts_schedule: Schedule::default(),
            findings: Findings::default(),
            late_writes: Vec::new(),
            source_links: BTreeMap::new(),
            source_links_schedule: Schedule::default(),
            superseded_topics: Vec::new(),
            repeats: Vec::new(),
            configs_schedule: Schedule::default(),
            retention: BTreeSet::new(),
            retention_schedule: Schedule::default(),
            items_schedule: Schedule::default(),
            is_confirming: false,
            is_finished: false,
            changed_at: Instant::now(),
            idle_pause: Duration::ZERO,
            offsets_due_at: Instant::now(),
            doubts_metadata: false,
        }
    }

    /// One round. `kept` is the connection between rounds.
    async fn poll(&mut self, kept: &mut Option<Connection>) -> Result<Step, String> {
        let connection = match kept.take() {
            Some(connection) => connection,
            None => Connection {
                selection: Selection::of(&self.link)?,
                client: self.links.connect(&self.link).await?,
                opened_at: Instant::now(),
            },
        };
        self.doubts_metadata = false;
        let step = self.round(&connection.client, &connection.selection).await?;
        // A client keeps asking one broker, whose metadata goes stale if it is cut off from its cluster.
        if !self.doubts_metadata || connection.opened_at.elapsed() < RECONNECT_AFTER {
            *kept = Some(connection);
        }
        Ok(step)
    }

    async fn round(&mut self, client: &Client, selection: &Selection) -> Result<Step, String> {
        let began_at = self.links.manager.clock.mono();
        let source = Source::read(client, &self.link).await?;
        let mut bytes = source.take_bytes();
        let are_items_due = self.is_confirming || self.items_schedule.is_due();
        if are_items_due {
            self.denials = Denials::default();
        }
        self.follow_topics(&source, selection).await?;
        let local = self.local();
        self.is_finished = local.is_finished();
        let high_watermarks = self.follow_offsets(&source, selection, &local).await?;
        bytes += source.take_bytes();
        if self.is_finished {
            (self.items, self.group_settings, self.pauses) = Default::default();
        } else {
            if are_items_due || self.offsets.group_ids().any(|id| !self.group_settings.source.contains_key(id)) {
                let began = Instant::now();
                self.follow_items(&source, selection, &local).await;
                let reach = Reach { local: &local, selection, catalog: &source.catalog, offsets: &self.offsets };
                self.group_settings.source = source.group_settings(&reach, &mut self.denials).await?;
                self.pauses.source = Some(source.pauses(&self.offsets).await);
                self.items_schedule.done(began, idle_pause(source.take_bytes(), Read::Items), &self.denials);
            }
            self.change_group_settings(&local).await?;
            self.change_pauses(&local).await?;
            self.schemas.follow(&self.links, &self.link, client, self.is_confirming).await;
        }
        self.compare_starts(&source, &local).await;
        self.store_findings().await?;

        // The ends are read last: a record that arrives between this and the promotion is a late write.
        let mut names: Vec<&str> = local.names_in(LinkedTopicState::Promoting).collect();
        let source_stable = source.log_offsets(&names, LogBound::LastStable).await;
        names.extend(promotion::watched_topics(&local, &source.catalog));
        names.extend(self.offsets.queue_topics());
        names.sort_unstable();
        names.dedup();
        let source_ends = source.log_offsets(&names, LogBound::HighWatermark).await;
        self.doubts_metadata |= names.iter().any(|name| {
            let count = source.catalog.get(*name).and_then(|topic| topic.partition_count).unwrap_or(0);
            source_ends.get(*name).map_or(0, |ends| ends.len()) < count.unsigned_abs() as usize
        });
        self.repeats.retain(|repeat| !local.copies(&repeat.topic));
        self.repeats.extend(self.offsets.repeats(&source_ends));
        bytes += source.take_bytes();
        self.find_late_writes(&source, &local, &source_ends).await;
        let is_idle = self.changed_at.elapsed() >= IDLE_AFTER;
        self.idle_pause = if is_idle { idle_pause(bytes, Read::Round) } else { Duration::ZERO };
        let round = Round {
            findings: &self.findings,
            began_at,
            catalog: &source.catalog,
            high_watermarks: &high_watermarks,
            source_stable: &source_stable,
            source_ends: &source_ends,
            ended_at: self.links.manager.clock.mono(),
        };
        let step = self.promotion.decide(&local, &self.offsets, &round);
        self.is_confirming = step == Step::Confirm;
        match &step {
            Step::Wait | Step::Confirm => {}
            Step::Cancel(names) => {
                self.change(Kind::CancelPromotion(v1::LinkedTopicNames { names: names.clone() })).await?;
                warn!(
                    link = self.link.name,
                    "something is missing, so the promotion is cancelled; see `thalweg link status`"
                );
            }
            Step::StopCopying(names) => {
                let results = self.change(Kind::StopCopying(v1::LinkedTopicNames { names: names.clone() })).await?;
                if let Some(refusal) = results.iter().find_map(refusal) {
                    return Err(format!("the coordinators refuse the promotion: {refusal}"));
                }
                info!(link = self.link.name, topic_count = names.len(), "nothing is missing; the topics stop copying");
            }
        }
        Ok(step)
    }

    async fn follow_topics(&mut self, source: &Source<'_>, selection: &Selection) -> Result<(), String> {
        let (manager, local) = (Arc::clone(&self.links.manager), self.local());
        if self.retention_schedule.is_due() {
            let (began, names) =
                (Instant::now(), self.topics.configs_to_read(&local, selection, &source.catalog, true));
            let retention = source.retention(&names).await?;
            if retention != self.retention {
                (self.retention, self.configs_schedule) = (retention, Schedule::default());
            }
            self.retention_schedule.done(began, idle_pause(source.take_bytes(), Read::Retention), &self.denials);
        }
        let is_due = self.is_confirming || self.configs_schedule.is_due();
        let names = self.topics.configs_to_read(&local, selection, &source.catalog, is_due);
        // ACLs come first, so that a new topic is never without its own.
        if names.iter().any(|name| !local.topics.contains_key(*name)) {
            self.follow_items(source, selection, &local).await;
        }
        let began = Instant::now();
        self.config_failures = source.configs(&manager, &names, &mut self.topics, &mut self.denials).await?;
        let bytes = source.take_bytes();
        if is_due {
            self.configs_schedule.done(began, idle_pause(bytes, Read::TopicSettings), &self.denials);
        }
        let changes = self.topics.changes(manager.clock.mono(), &local, selection, &source.catalog);
        let weight = |topic: &v1::SourceTopic| {
            topic.encoded_len() + PARTITION_BYTES * topic.partition_count.unsigned_abs() as usize
        };
        for topics in batches(changes, weight) {
            self.changed_at = Instant::now();
            let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
            let results = self.change(Kind::FollowTopics(v1::SourceTopics { topics })).await?;
            names.iter().zip(&results).for_each(|(name, result)| self.topics.answered(name, refusal(result)));
        }
        for names in batches(topics::restored(&local, &source.catalog), String::len) {
            self.changed_at = Instant::now();
            self.change(Kind::Retry(v1::LinkedTopicNames { names })).await?;
        }
        Ok(())
    }

    async fn change_group_settings(&mut self, local: &Local) -> Result<(), String> {
        let changes =
            self.group_settings.changes(self.links.manager.clock.mono(), &here(&self.links, local, &self.offsets));
        for settings in batches(changes, Message::encoded_len) {
            self.change(Kind::FollowGroupSettings(v1::SourceGroupSettings { settings })).await?;
        }
        Ok(())
    }

    /// The coordinators refuse only the pause of a group that the link no longer holds.
    async fn change_pauses(&mut self, local: &Local) -> Result<(), String> {
        for groups in batches(self.pauses.changes(local, &self.offsets), Message::encoded_len) {
            self.change(Kind::FollowPauses(v1::SourcePauses { groups: groups.clone() })).await?;
            self.pauses.written(groups);
        }
        Ok(())
    }

    /// Follows ACLs, quotas and limits.
    async fn follow_items(&mut self, source: &Source<'_>, selection: &Selection, local: &Local) {
        let reach = Reach { local, selection, catalog: &source.catalog, offsets: &self.offsets };
        let wanted = source.items(&self.links.manager, &reach, &mut self.denials).await;
        let changes = self.items.changes(self.links.manager.clock.mono(), local, wanted);
        let limits = [&self.items.limits.pending[..], &self.items.limits.equal].concat();
        if !limits.is_empty() {
            let results = self.change(Kind::FollowLimits(v1::SourceLimits { limits })).await;
            if let Some(error) = results.map_or_else(Some, |results| results.iter().find_map(refusal)) {
                self.items.limits_refused(&error);
            }
        }

        let Some(changes) = changes else { return };
        let mut commands = Vec::new();
        for acls in batches(changes.acls, Message::encoded_len) {
            commands.push(v1::SourceItems { acls, quotas: Vec::new() });
        }
        for quotas in batches(changes.quotas, Message::encoded_len) {
            commands.push(v1::SourceItems { acls: Vec::new(), quotas });
        }
        let mut first_refusal = None;
        for command in commands {
            match self.change(Kind::FollowItems(command)).await {
                Ok(results) => first_refusal = first_refusal.or_else(|| results.iter().find_map(refusal)),
                // A later command may allow what this one was to deny.
                Err(error) => return self.items.answered(Some(error)),
            }
        }
        self.items.answered(first_refusal);
    }

    /// Returns the local high watermarks that it used, which include those of the topics that are being promoted.
    async fn follow_offsets(
        &mut self,
        source: &Source<'_>,
        selection: &Selection,
        local: &Local,
    ) -> Result<Ends, String> {
        let manager = Arc::clone(&self.links.manager);
        if self.link.groups.is_empty() || !local.topics.values().any(|topic| topic.is_copied()) {
            (self.offsets, self.deletions, self.knows_held_offsets) = Default::default();
        } else {
            let held = self.deletions.held_groups(local, &source.catalog);
            let (mut groups, listing) = source.groups(selection, held, &mut self.denials).await;
            if !local.image.has_safe_defaults() {
                // The cluster cannot store them.
                let offsets = groups.iter_mut().flat_map(|group| group.offsets.iter_mut().flatten());
                offsets.for_each(|offset| offset.failures = Default::default());
                groups.iter_mut().for_each(|group| group.subscription = None);
            }
            self.follow_deletions(source, local, &groups).await?;
            self.doubts_metadata |= matches!(listing, Some(Unread::Failed(_)));
            let scope_of = |name: &str| match local.topics.get(name) {
                Some(topic) if topic.is_copied() => Scope::Copied,
                Some(_) => Scope::Promoted,
                None if selection.has_topic(name) => Scope::Selected,
                None => Scope::Outside,
            };
            self.offsets.observe(manager.clock.mono(), groups, listing, scope_of);
        }
        if self.is_confirming || Instant::now() >= self.offsets_due_at {
            self.offsets.forget_written();
            self.pauses.forget_written();
            self.offsets_due_at = Instant::now() + OFFSETS_REFRESH;
        }
        let mut names: BTreeSet<&str> = self.offsets.differing_topics(local);
        names.extend(local.names_in(LinkedTopicState::Promoting));
        let high_watermarks = leaders::log_offsets(&manager, &self.peers, &local.image, &names, leaders::LATEST).await;
        let changes = self.offsets.changes(manager.clock.mono(), local, &high_watermarks);
        for groups in batches(changes, Message::encoded_len) {
            self.changed_at = Instant::now();
            let results = self.change(Kind::FollowOffsets(v1::SourceOffsets { groups: groups.clone() })).await?;
            for (group, result) in groups.into_iter().zip(&results) {
                let outcome = match refusal(result) {
                    None => Outcome::Written,
                    Some(_) if kafka_code(Some(result)) == ErrorCode::NonEmptyGroup => Outcome::Local,
                    Some(difference) if kafka_code(Some(result)) == ErrorCode::OffsetOutOfRange => {
                        Outcome::LocalAndBehind(difference)
                    }
                    Some(refusal) => Outcome::Refused(refusal),
                };
                if self.knows_held_offsets && matches!(outcome, Outcome::Written) {
                    self.deletions.written(&group);
                }
                self.offsets.answered(manager.clock.mono(), local, group, outcome);
            }
        }
        Ok(high_watermarks)
    }

    async fn follow_deletions(
        &mut self,
        source: &Source<'_>,
        local: &Local,
        groups: &[SourceGroup],
    ) -> Result<(), String> {
        if !self.knows_held_offsets {
            let held = self.call(Kind::ListHeld(v1::HeldOffsetsQuery {})).await?.held;
            held.iter().for_each(|group| self.deletions.written(group));
            self.knows_held_offsets = true;
        }
        let deleted = self.deletions.observe(self.links.manager.clock.mono(), local, &source.catalog, groups);
        for groups in batches(deleted, Message::encoded_len) {
            self.change(Kind::DeleteOffsets(v1::SourceOffsets { groups: groups.clone() })).await?;
            for group in &groups {
                self.deletions.deleted(group);
                self.offsets.deleted(&group.group_id);
            }
        }
        Ok(())
    }

    async fn change(&self, kind: Kind) -> Result<Vec<v1::KafkaError>, String> {
        Ok(self.call(kind).await?.results)
    }

    async fn call(&self, kind: Kind) -> Result<v1::LinkResults, String> {
        let results = link_client::change(&self.links.manager, &self.link.link_id, kind).await;
        results.map_err(|error| format!("the coordinators did not take a change: {}", error.message))
    }

    /// Until `link reverse` holds the local topics, they would count as conflicts.
    fn is_idle(&self) -> bool {
        self.link.is_paused || self.link.is_reversing
    }

    /// The next image also has the topics whose logs this broker is still creating.
    fn local(&self) -> Local {
        Local::of(Arc::clone(&self.links.manager.next_image()), Arc::clone(&self.link))
    }

    fn is_promoting(&self) -> bool {
        let image = self.links.manager.next_image();
        let exists = |linked: &v1::LinkedTopicRecord| {
            image.topic(&linked.name).is_some_and(|topic| topic.id.0[..] == linked.topic_id[..])
        };
        image
            .linked_topics(&self.link.link_id)
            .any(|topic| topic.state() == LinkedTopicState::Promoting && exists(topic))
    }
}

fn here<'a>(links: &'a Links, local: &'a Local, offsets: &'a Offsets) -> Here<'a> {
    Here {
        local,
        planned_topics: &[],
        offsets,
        properties: &links.manager.config.properties,
        node: links.manager.node_id(),
    }
}

fn refusal(result: &v1::KafkaError) -> Option<String> {
    (result.code != 0).then(|| result.message.clone())
}

const TICK: Duration = Duration::from_millis(250);
/// Twice the clients' default of `auto.commit.interval.ms`.
const IDLE_AFTER: Duration = Duration::from_secs(10);
const ERROR_PAUSE_MAX: Duration = Duration::from_secs(5);
const RECONNECT_AFTER: Duration = Duration::from_secs(10);
const OFFSETS_REFRESH: Duration = Duration::from_secs(3600);
/// What a new partition counts for in the size of a command.
const PARTITION_BYTES: usize = 64;
