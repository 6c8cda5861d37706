//! The rounds in which the supervisor polls one link's source.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use prost::Message;
use thalweg_client::Client;
use thalweg_client::link::catalog::LogBound;
use thalweg_model::ErrorCode;
use thalweg_proto::v1::link_change::Kind;
use thalweg_proto::v1::{self, LinkedTopicState};
use thalweg_wire::link::{LateWrite, LinkWarning, SupervisorStatus};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::source::{Denials, Source};
use super::{Report, leaders, lock};
use crate::cluster::link_client;
use crate::cluster::peers::PeerPool;
use crate::cluster::rpc::kafka_code;
use crate::link::Links;
use crate::machine::link::follow::items::Items;
use crate::machine::link::follow::offsets::{Offsets, Outcome, Scope, Unread};
use crate::machine::link::follow::promotion::{self, Promotion, Round, Step};
use crate::machine::link::follow::topics::Topics;
use crate::machine::link::follow::{Ends, Local, Pace, RETRY_PAUSE, Selection, batches, summarize};

/// Never returns, and may be dropped wherever it waits.
pub(super) async fn run(links: Arc<Links>, link: Arc<v1::LinkRecord>, report: Arc<Mutex<Report>>) {
    let mut supervisor = Supervisor::new(links, link);
    let (mut connection, mut pace) = (None, Pace::default());
    loop {
        let began = Instant::now();
        let outcome = if supervisor.link.is_paused { Ok(Step::Wait) } else { supervisor.poll(&mut connection).await };
        supervisor.publish(&report, began, outcome.as_ref().err());
        let (ended, spent) = (Instant::now(), began.elapsed());
        let pause = pace.pause_after(spent);
        match outcome {
            Ok(Step::Confirm | Step::StopCopying(_)) => {}
            Ok(Step::Wait) => {
                sleep(TICK.max(spent).min(pause)).await;
                while ended.elapsed() < pause && !supervisor.is_promoting() {
                    sleep(TICK).await;
                }
            }
            Err(_) => sleep(pause.min(ERROR_PAUSE_MAX)).await,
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
    peers: PeerPool,
    topics: Topics,
    items: Items,
    offsets: Offsets,
    promotion: Promotion,
    denials: Denials,
    config_failures: Vec<LinkWarning>,
    late_writes: Vec<LateWrite>,
    /// When to read all configurations, ACLs and quotas again.
    settings_due_at: Instant,
    settings_pace: Pace,
    /// When to write all offsets again.
    offsets_due_at: Instant,
    /// Whether a broker that the source's metadata names failed in this round.
    doubts_metadata: bool,
}

impl Supervisor {
    fn new(links: Arc<Links>, link: Arc<v1::LinkRecord>) -> Supervisor {
        Supervisor {
            links,
            link,
            peers: PeerPool::new(leaders::CLIENT_ID),
            topics: Topics::default(),
            items: Items::default(),
            offsets: Offsets::default(),
            promotion: Promotion::default(),
            denials: Denials::default(),
            config_failures: Vec::new(),
            late_writes: Vec::new(),
            settings_due_at: Instant::now(),
            settings_pace: Pace::default(),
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
        self.follow_settings(&source, selection).await?;
        let local = self.local();
        let high_watermarks = self.follow_offsets(&source, selection, &local).await?;

        // The ends are read last: a record that arrives between this and the promotion is a late write.
        let mut names: Vec<&str> = local.names_in(LinkedTopicState::Promoting).collect();
        let source_stable = source.log_offsets(&names, LogBound::LastStable).await;
        names.extend(promotion::watched_topics(&local, &source.catalog));
        let source_ends = source.log_offsets(&names, LogBound::HighWatermark).await;
        self.doubts_metadata |= names.iter().any(|name| {
            let count = source.catalog.get(*name).and_then(|topic| topic.partition_count).unwrap_or(0);
            source_ends.get(*name).map_or(0, |ends| ends.len()) < count.unsigned_abs() as usize
        });
        self.late_writes = promotion::late_writes(&local, &source.catalog, &source_ends);
        let round = Round {
            began_at,
            catalog: &source.catalog,
            high_watermarks: &high_watermarks,
            source_stable: &source_stable,
            source_ends: &source_ends,
            ended_at: self.links.manager.clock.mono(),
        };
        let step = self.promotion.decide(&local, &self.offsets, &round);
        match &step {
            Step::Wait => {}
            Step::Confirm => (self.settings_due_at, self.offsets_due_at) = (Instant::now(), Instant::now()),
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

    /// Follows ACLs, quotas, topics and configurations. ACLs come first, so that a new topic is never without its own.
    async fn follow_settings(&mut self, source: &Source<'_>, selection: &Selection) -> Result<(), String> {
        let (manager, began, local) = (Arc::clone(&self.links.manager), Instant::now(), self.local());
        let is_due = began >= self.settings_due_at;
        if is_due {
            self.denials = Denials::default();
        }
        let names = self.topics.configs_to_read(&local, selection, &source.catalog, is_due);
        if local.is_finished() && names.is_empty() {
            self.items = Items::default();
        } else if is_due || !names.is_empty() {
            let wanted = source.items(&manager, &local, selection, &mut self.denials).await;
            if let Some(changes) = self.items.changes(manager.clock.mono(), &local, wanted) {
                self.change_items(changes).await;
            }
        }
        self.config_failures = source.configs(&manager, &names, &mut self.topics, &mut self.denials).await?;
        if is_due {
            let pause =
                if self.denials.has_any { RETRY_PAUSE } else { self.settings_pace.pause_after(began.elapsed()) };
            self.settings_due_at = began + pause;
        }
        let changes = self.topics.changes(manager.clock.mono(), &local, selection, &source.catalog);
        let weight = |topic: &v1::SourceTopic| {
            topic.encoded_len() + PARTITION_BYTES * topic.partition_count.unsigned_abs() as usize
        };
        for topics in batches(changes, weight) {
            let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
            let results = self.change(Kind::FollowTopics(v1::SourceTopics { topics })).await?;
            names.iter().zip(&results).for_each(|(name, result)| self.topics.answered(name, refusal(result)));
        }
        Ok(())
    }

    async fn change_items(&mut self, changes: v1::SourceItems) {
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
        if self.link.groups.is_empty() {
            self.offsets = Offsets::default();
        } else if !local.topics.values().any(|topic| topic.is_copied()) {
            self.offsets.finish();
        } else {
            let (groups, listing) = source.groups(selection, &mut self.denials).await;
            self.doubts_metadata |= matches!(listing, Some(Unread::Failed(_)));
            let scope_of = |name: &str| match local.topics.get(name) {
                Some(topic) if topic.is_copied() => Scope::Copied,
                Some(_) => Scope::Promoted,
                None => Scope::Outside,
            };
            self.offsets.observe(manager.clock.mono(), groups, listing, scope_of);
        }
        if Instant::now() >= self.offsets_due_at {
            self.offsets.forget_written();
            self.offsets_due_at = Instant::now() + OFFSETS_REFRESH;
        }
        let mut names: BTreeSet<&str> = self.offsets.differing_topics(local);
        names.extend(local.names_in(LinkedTopicState::Promoting));
        let high_watermarks = leaders::high_watermarks(&manager, &self.peers, &local.image, &names).await;
        let changes = self.offsets.changes(manager.clock.mono(), local, &high_watermarks);
        for groups in batches(changes, Message::encoded_len) {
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
                self.offsets.answered(manager.clock.mono(), local, group, outcome);
            }
        }
        Ok(high_watermarks)
    }

    async fn change(&self, kind: Kind) -> Result<Vec<v1::KafkaError>, String> {
        let results = link_client::change(&self.links.manager, &self.link.link_id, kind).await;
        results
            .map(|results| results.results)
            .map_err(|error| format!("the coordinators did not take a change: {}", error.message))
    }

    fn publish(&mut self, report: &Mutex<Report>, began: Instant, error: Option<&String>) {
        let (local, name) = (self.local(), &self.link.name);
        if let Some(error) = error {
            self.promotion.interrupt(&local, &format!("{error}. If the source is gone, use --force"));
        } else if self.link.is_paused {
            self.promotion.interrupt(&local, &format!("the link is paused; run: thalweg link resume {name}"));
        }
        let mut warnings = self.offsets.warnings();
        warnings
            .extend(self.topics.warnings().chain(self.items.warnings()).chain(self.config_failures.iter().cloned()));
        let status = SupervisorStatus {
            schemas: String::new(),
            source_error: error.cloned(),
            poll_age_ms: None,
            warnings: summarize(warnings, WARNINGS_PER_KIND_MAX),
            group_count: self.offsets.group_ids().count() as u64,
            groups: self.offsets.statuses(&local).collect(),
            waits: self.promotion.waits().to_vec(),
            late_writes: self.late_writes.clone(),
        };
        let mut report = lock(report);
        match (&report.status.source_error, error) {
            (None, Some(error)) => warn!(link = name, error, "the link does not follow its source"),
            (Some(_), None) => info!(link = name, "the link follows its source again"),
            (None, None) | (Some(_), Some(_)) => {}
        }
        if report.status.late_writes.is_empty() && !status.late_writes.is_empty() {
            warn!(link = name, "the source has records that a promoted topic lacks; see `thalweg link status`");
        }
        if error.is_none() && !self.link.is_paused {
            report.polled_at = Some(began);
        }
        report.status = status;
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

fn refusal(result: &v1::KafkaError) -> Option<String> {
    (result.code != 0).then(|| result.message.clone())
}

const TICK: Duration = Duration::from_millis(250);
const ERROR_PAUSE_MAX: Duration = Duration::from_secs(5);
const RECONNECT_AFTER: Duration = Duration::from_secs(10);
const OFFSETS_REFRESH: Duration = Duration::from_secs(3600);
/// What a new partition counts for in the size of a command.
const PARTITION_BYTES: usize = 64;
const WARNINGS_PER_KIND_MAX: usize = 200;
