//! Reading records: by partition, or as a member of a group.

mod added;
pub mod assignor;
mod budget;
mod commit;
mod committed;
mod config;
mod epochs;
mod fetch;
mod fetcher;
mod group;
mod group_metadata;
mod lookup;
mod partition;
mod positions;
mod progress;
pub mod protocol;
mod receive;
pub(crate) mod records;
mod route;
mod session;
mod stats;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use thalweg_model::collect::CollectTree;
use thalweg_model::{ErrorCode, MonoTime, Offset, PartitionIndex, TopicName, TopicPartition};

pub use assignor::Assignor;
pub use committed::CommittedOffset;
pub(crate) use committed::{commit_topics, committed_of};
pub use config::{ConsumerConfig, ConsumerOptions, GroupProtocol, OffsetReset, Rebalance, RebalanceListener};
pub use group_metadata::GroupMetadata;
pub use receive::{ConsumerEvent, ConsumerRecord};
pub use records::{RecordSet, collect};
pub use stats::ConsumerStats;

use crate::client::Client;
use crate::error::{ClientError, Result};
use crate::offsets::OffsetSpec;
use fetcher::Fetcher;
use group::Group;
use partition::Partition;
use positions::Positions;

/// Reads records, with [`Consumer::recv`], [`Consumer::stream`] or [`Consumer::poll`].
///
/// Heartbeats, commits and fetches run in the background, but the assignment and the positions change only within the
/// consumer's methods. End with [`Consumer::close`]: a dropped consumer makes no last commit, and its group waits for
/// the session timeout.
#[derive(Debug)]
pub struct Consumer {
    client: Client,
    config: ConsumerConfig,
    commits_marked_only: bool,
    positions: Positions,
    fetcher: Fetcher,
    group: Option<Group>,
    /// `None` unless the application takes its records with [`Consumer::next_event`].
    events: Option<VecDeque<ConsumerEvent>>,
    /// Until when a poll waits for new positions. The first poll after an assignment or a seek sets it.
    start_deadline: Option<MonoTime>,
    /// When a static member last learned that it is fenced.
    fenced_at: Option<MonoTime>,
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.fetcher.release();
    }
}

/// Where to read a partition from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartAt {
    /// The group's committed offset, or what [`ConsumerConfig::offset_reset`] says if there is none.
    Committed,
    Offset(Offset),
    Spec(OffsetSpec),
}

impl Consumer {
    /// # Errors
    /// The settings contradict each other.
    pub fn new(client: &Client, config: ConsumerConfig) -> Result<Consumer> {
        Consumer::with_protocol(client, config, GroupProtocol::Classic)
    }

    /// As [`Consumer::new`], with a choice of the group protocol. Members of both protocols can share a group.
    ///
    /// # Errors
    /// Also if a setting of the classic protocol is given for the other one.
    pub fn with_protocol(client: &Client, config: ConsumerConfig, protocol: GroupProtocol) -> Result<Consumer> {
        Consumer::with_options(client, config, ConsumerOptions::default().protocol(protocol))
    }

    /// As [`Consumer::new`], with further settings.
    ///
    /// # Errors
    /// As [`Consumer::with_protocol`].
    pub fn with_options(client: &Client, config: ConsumerConfig, options: ConsumerOptions) -> Result<Consumer> {
        let ConsumerOptions { protocol, buffer_bytes_max, commits_marked_only } = options;
        let invalid = |what, remedy| Err(invalid_use(what, remedy));
        let classic = |of: &ConsumerConfig| (of.assignors.clone(), of.session_timeout, of.heartbeat_interval);
        if protocol != GroupProtocol::Classic && classic(&config) != classic(&ConsumerConfig::default()) {
            return invalid(
                "assignors, session_timeout and heartbeat_interval apply only to the classic protocol",
                "leave them at their defaults and change the group's configuration",
            );
        }
        if config.heartbeat_interval * 2 > config.session_timeout {
            return invalid("a lost heartbeat would end the session", "set heartbeat_interval to a third of it");
        }
        if config.assignors.is_empty() {
            return invalid("a group member needs an assignor", "leave assignors at its default");
        }

        let group = config.group_id.clone().map(|group_id| Group::new(client, &config, group_id, protocol));
        let activity = group.as_ref().map(|group| group.member.activity().clone()).unwrap_or_default();
        let coordinator = group.as_ref().map(|group| group.member.coordinator.clone());
        Ok(Consumer {
            client: client.clone(),
            commits_marked_only,
            positions: Positions::new(config.offset_reset, activity),
            fetcher: Fetcher::new(client, &config, coordinator, buffer_bytes_max),
            config,
            group,
            events: None,
            start_deadline: None,
            fenced_at: None,
        })
    }

    /// Reads exactly these partitions; those that were assigned already go on where they are.
    ///
    /// # Errors
    /// The consumer is subscribed, or [`StartAt::Committed`] is asked of one without a group.
    pub fn assign(&mut self, partitions: impl IntoIterator<Item = (TopicPartition, StartAt)>) -> Result<()> {
        if self.group.as_ref().is_some_and(|group| group.subscription.is_some()) {
            return Err(invalid_use("a subscribed consumer cannot be assigned", "use one or the other"));
        }
        let wanted: BTreeMap<TopicPartition, StartAt> = partitions.into_iter().collect_tree();
        wanted.values().try_for_each(|start| self.check_start(*start))?;

        self.positions.remove(&self.assignment().into_iter().filter(|tp| !wanted.contains_key(tp)).collect());
        for (tp, start) in wanted {
            self.positions.add(&tp, start, None);
        }
        self.on_topics_changed();
        Ok(())
    }

    /// Partitions that are read now.
    pub fn assignment(&self) -> BTreeSet<TopicPartition> {
        self.positions.partitions().keys().cloned().collect()
    }

    /// Goes on elsewhere; takes effect with the next poll.
    ///
    /// # Errors
    /// The partition is not assigned.
    pub fn seek(&mut self, tp: &TopicPartition, start: StartAt) -> Result<()> {
        self.check_start(start)?;
        self.assigned(tp)?.seek(start);
        self.positions.polled.take_if(|polled| polled.tp == *tp);
        self.start_deadline = None;
        Ok(())
    }

    /// The next record to be given out; `None` until it is known.
    pub fn position(&self, tp: &TopicPartition) -> Option<Offset> {
        self.positions.offset(tp)
    }

    /// All known positions, as a commit stores them.
    pub fn positions(&self) -> BTreeMap<TopicPartition, Offset> {
        self.positions.partitions().keys().filter_map(|tp| Some((tp.clone(), self.position(tp)?))).collect()
    }

    /// The log's end as of the last fetch; exclusive.
    pub fn high_watermark(&self, tp: &TopicPartition) -> Option<Offset> {
        self.positions.partitions().get(tp)?.high_watermark
    }

    /// Gives no records of the partition until [`Consumer::resume`]. It stays assigned. Its buffered records are
    /// dropped when other partitions need the room.
    ///
    /// # Errors
    /// The partition is not assigned.
    pub fn pause(&mut self, tp: &TopicPartition) -> Result<()> {
        self.positions.pause(tp).ok_or_else(|| not_assigned(tp))
    }

    /// # Errors
    /// The partition is not assigned.
    pub fn resume(&mut self, tp: &TopicPartition) -> Result<()> {
        self.assigned(tp)?.is_paused = false;
        Ok(())
    }

    fn assigned(&mut self, tp: &TopicPartition) -> Result<&mut Partition> {
        self.positions.edit().get_mut(tp).ok_or_else(|| not_assigned(tp))
    }

    fn check_start(&self, start: StartAt) -> Result<()> {
        if start == StartAt::Committed && self.group.is_none() {
            return Err(invalid_use(
                "without a group there are no committed offsets",
                "set group_id, or start elsewhere",
            ));
        }
        Ok(())
    }

    /// After a new assignment or subscription.
    fn on_topics_changed(&mut self) {
        let subscription = self.group.as_ref().and_then(|group| group.subscription.as_ref());
        let named = subscription.filter(|subscription| subscription.pattern.is_none());
        for (tp, partition) in self.positions.edit() {
            partition.is_unsubscribed = named.is_some_and(|named| !named.topics.contains(tp.topic.as_str()));
        }

        // A member without a partition of a topic must also know which ones it had at first.
        let subscribed = named.into_iter().flat_map(|named| named.topics.iter().cloned());
        let assigned = self.positions.partitions().keys().map(|tp| tp.topic.to_string());
        self.fetcher.watch.set_topics(assigned.chain(subscribed));
        self.positions.context.added.on_metadata(&self.client.metadata());
        self.start_deadline = None;
    }
}

/// What names a partition in this crate's answers.
pub fn topic_partition(topic: &str, partition: i32) -> Result<TopicPartition> {
    Ok(TopicPartition::new(topic_name(topic)?, PartitionIndex(partition)))
}

pub(crate) fn topic_name(topic: &str) -> Result<TopicName> {
    TopicName::new(topic).map_err(|error| ClientError::Broker {
        code: ErrorCode::InvalidTopicException,
        subject: format!("topic \"{}\"", topic.escape_debug()),
        detail: Some(error.to_string()),
    })
}

fn not_assigned(tp: &TopicPartition) -> ClientError {
    invalid_use(&format!("{tp} is not assigned to this consumer"), "assign it first, or wait for the group to do so")
}

fn invalid_use(what: &str, remedy: &str) -> ClientError {
    ClientError::InvalidUse { what: what.to_owned(), remedy: remedy.to_owned() }
}

const RETRY_PAUSE: Duration = Duration::from_millis(100);
