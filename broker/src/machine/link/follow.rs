//! The decisions of a link's supervisor: what to change so that this cluster follows the source, and when to promote.
//!
//! The shell polls the source in rounds and passes each response here. Only differences become commands, so a source that does
//! not change costs no Raft entry. A successor needs none of this state.

mod acls;
pub(crate) mod configs;
pub(crate) mod deletions;
pub(crate) mod findings;
pub(crate) mod group_settings;
pub(crate) mod items;
pub(crate) mod limits;
pub(crate) mod offsets;
pub(crate) mod pauses;
pub(crate) mod promotion;
pub(crate) mod starts;
pub(crate) mod subscriptions;
pub(crate) mod takeover;
#[cfg(test)]
mod tests;
pub(crate) mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use regex::bytes::{RegexSet, RegexSetBuilder};
use thalweg_inspect::link::LinkWarning;
use thalweg_model::{MonoTime, NodeId, TopicId, TopicName};
use thalweg_proto::v1::{self, LinkedTopicState};
use thalweg_wire::re2::{Alphabet, translate};

pub(crate) use self::configs::SourceValue;
use crate::machine::image::Image;

/// Offsets by topic and partition.
pub(crate) type Ends = BTreeMap<String, BTreeMap<i32, i64>>;

/// The source's topics by name.
pub(crate) type Catalog = BTreeMap<String, SourceTopic>;

#[derive(Clone, Copy, Debug)]
pub(crate) struct SourceTopic {
    /// Zero if the source has no topic ids.
    pub id: TopicId,
    pub is_internal: bool,
    /// `None` while the source reports an error for the topic.
    pub partition_count: Option<i32>,
}

/// A link and its topics as of one image.
pub(crate) struct Local {
    pub image: Arc<Image>,
    pub link: Arc<v1::LinkRecord>,
    pub topics: BTreeMap<String, LocalTopic>,
    /// All local topics by their names with '_' for '.'. Built when a new topic needs it.
    folded_names: OnceLock<BTreeMap<String, TopicName>>,
}

pub(crate) struct LocalTopic {
    pub record: Arc<v1::LinkedTopicRecord>,
    /// 0 if the topic was deleted after its promotion.
    pub partition_count: i32,
    /// That of the topic, or else of its first failed partition.
    pub failure: Option<String>,
    /// By partition, the end of the source's records.
    pub cleared_ends: BTreeMap<i32, i64>,
}

impl Local {
    pub(crate) fn of(image: Arc<Image>, link: Arc<v1::LinkRecord>) -> Local {
        let topics = image.linked_topics(&link.link_id).filter_map(|record| {
            let topic = image.topic(&record.name).filter(|topic| topic.id.0[..] == record.topic_id[..]);
            if topic.is_none() && !record.is_promoted() {
                return None;
            }
            let mut local = LocalTopic {
                record: Arc::clone(record),
                partition_count: topic.map_or(0, |topic| topic.partitions.len().try_into().unwrap_or(i32::MAX)),
                failure: Some(record.failure.clone()).filter(|failure| !failure.is_empty()),
                cleared_ends: BTreeMap::new(),
            };
            let partitions = topic.iter().flat_map(|topic| topic.partitions.keys().map(|index| (topic.id, *index)));
            for partition in partitions.filter_map(|(id, index)| image.linked_partition(id, index)) {
                local.cleared_ends.extend(partition.cleared_end_offset.map(|end| (partition.partition, end)));
                if local.failure.is_none() && !partition.failure.is_empty() {
                    local.failure = Some(format!("partition {}: {}", partition.partition, partition.failure));
                }
            }
            Some((record.name.clone(), local))
        });
        let topics = topics.collect();
        Local { image, link, topics, folded_names: OnceLock::new() }
    }

    pub(crate) fn names_in(&self, state: LinkedTopicState) -> impl Iterator<Item = &str> {
        self.topics.iter().filter(move |(_, topic)| topic.record.state() == state).map(|(name, _)| name.as_str())
    }

    /// Whether the link still copies the topic.
    pub(crate) fn copies(&self, name: &str) -> bool {
        self.topics.get(name).is_some_and(LocalTopic::is_copied)
    }

    /// The local topic that forbids the creation of `name`, because the two differ only in '.' and '_'.
    fn colliding_topic(&self, name: &str) -> Option<&TopicName> {
        let fold = |name: &str| name.replace('.', "_");
        let names = || self.image.topics().map(|topic| (fold(topic.name.as_str()), topic.name.clone())).collect();
        self.folded_names.get_or_init(names).get(&fold(name))
    }

    /// Whether a difference from the source's ACLs, quotas and group settings counts as missing. Applications that move need some.
    pub(crate) fn must_equal_source(&self) -> bool {
        self.link.is_standby && self.topics.values().all(|topic| topic.is_copied() && !topic.record.needs_rewind)
    }

    /// Whether the link has been promoted, and copies no topic any more.
    pub(crate) fn is_finished(&self) -> bool {
        self.link.is_promoted || (!self.topics.is_empty() && !self.topics.values().any(LocalTopic::is_copied))
    }
}

impl LocalTopic {
    pub(crate) fn is_copied(&self) -> bool {
        self.record.follows_source()
    }

    /// Whether `source` is another topic of the same name. A source without topic ids cannot tell.
    pub(crate) fn is_recreated(&self, source: &SourceTopic) -> bool {
        let known = &self.record.source_topic_id[..];
        !known.is_empty() && !source.id.is_zero() && *known != source.id.0[..]
    }
}

/// The names that a link's patterns match.
pub(crate) struct Selection {
    topics: RegexSet,
    excluded_topics: RegexSet,
    groups: RegexSet,
}

impl Selection {
    /// # Errors
    /// A pattern is not a regular expression, or is too large.
    pub(crate) fn of(link: &v1::LinkRecord) -> Result<Selection, String> {
        Ok(Selection {
            topics: compile(&link.topics, Alphabet::Ascii)?,
            excluded_topics: compile(&link.excluded_topics, Alphabet::Ascii)?,
            groups: compile(&link.groups, Alphabet::Unicode)?,
        })
    }

    pub(crate) fn has_topic(&self, name: &str) -> bool {
        !INTERNAL_TOPICS.contains(&name)
            && self.topics.is_match(name.as_bytes())
            && !self.excluded_topics.is_match(name.as_bytes())
    }

    pub(crate) fn has_group(&self, id: &str) -> bool {
        self.groups.is_match(id.as_bytes())
    }
}

fn compile(patterns: &[String], alphabet: Alphabet) -> Result<RegexSet, String> {
    let translated = patterns.iter().map(|pattern| {
        translate(pattern, alphabet).ok_or_else(|| format!("'{pattern:.200}' is not a regular expression"))
    });
    let translated: Vec<String> = translated.collect::<Result<_, _>>()?;
    RegexSetBuilder::new(translated).build().map_err(|error| format!("the link's patterns do not compile: {error}"))
}

/// Removes the topic names that a standby's link selects, until that link promotes a topic. Only the primary creates those.
pub(crate) fn remove_standby_names(image: &Image, names: &mut BTreeSet<&str>) {
    for link in image.links().filter(|link| link.is_standby) {
        let copies_all = || !link.is_promoted && image.linked_topics(&link.link_id).all(|topic| topic.follows_source());
        if !names.is_empty()
            && (link.is_reversing || copies_all())
            && let Ok(selection) = Selection::of(link)
        {
            names.retain(|name| !selection.has_topic(name));
        }
    }
}

/// Names a copy of a topic and the promotion that ends it. No other copy in any cluster has this name.
pub(crate) fn term(topic: &v1::LinkedTopicRecord) -> String {
    let text = |id: &[u8]| id.try_into().map(|id| TopicId(id).to_base64()).unwrap_or_default();
    format!("{}/{}/{}", text(&topic.link_id), text(&topic.topic_id), topic.reversal_count)
}

/// The broker that supervises all links.
pub(crate) fn supervisor(image: &Image) -> Option<NodeId> {
    image.live_brokers().map(|(id, _)| id).next()
}

/// The pauses between polls. A large source is asked less often, so that polling keeps it busy for about a tenth of the time.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    last_spent: Duration,
}

impl Pace {
    /// One slow poll, such as the first, which creates the topics, does not delay the next.
    pub(crate) fn pause_after(&mut self, spent: Duration) -> Duration {
        let usual = spent.min(self.last_spent);
        self.last_spent = spent;
        usual.saturating_mul(10).clamp(PAUSE_MIN, PAUSE_MAX)
    }
}

/// The pause after a read of about `bytes` that found no change. It keeps an idle link's traffic from growing with the source.
pub(crate) fn idle_pause(bytes: usize, read: Read) -> Duration {
    let (bytes_per_ms, seconds_max) = match read {
        Read::Round => (20, 10),
        Read::TopicSettings => (4, 600),
        Read::Retention | Read::Items => (8, 60),
    };
    Duration::from_millis((bytes / bytes_per_ms) as u64).min(Duration::from_secs(seconds_max))
}

#[derive(Clone, Copy)]
pub(crate) enum Read {
    /// Topics, groups and offsets.
    Round,
    TopicSettings,
    /// The few topic settings whose late arrival could cost records.
    Retention,
    /// ACLs, quotas, users and group settings.
    Items,
}

/// Holds back a change that the coordinators refuse or ignore, so that it does not cost a Raft entry in every round.
#[derive(Debug)]
struct Attempt<T> {
    change: T,
    sent_count: u32,
    sent_at: MonoTime,
    refusal: Option<String>,
}

impl<T: PartialEq> Attempt<T> {
    /// Continues `last` if that was the same change. The flag says whether to send it now.
    fn next(last: Option<Attempt<T>>, change: T, now: MonoTime) -> (Attempt<T>, bool) {
        match last.filter(|last| last.change == change) {
            None => (Attempt { change, sent_count: 1, sent_at: now, refusal: None }, true),
            Some(last) if last.sent_count >= ATTEMPTS_AT_ONCE && now.since(last.sent_at) < RETRY_PAUSE => (last, false),
            Some(last) => (Attempt { sent_count: last.sent_count.saturating_add(1), sent_at: now, ..last }, true),
        }
    }
}

/// Splits `items` into commands of about [`COMMAND_BYTES`]. A larger item is alone in its command.
pub(crate) fn batches<T>(items: Vec<T>, bytes_of: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let (mut batches, mut bytes) = (Vec::<Vec<T>>::new(), 0);
    for item in items {
        let item_bytes = bytes_of(&item);
        bytes += item_bytes;
        match batches.last_mut() {
            Some(batch) if bytes <= COMMAND_BYTES => batch.push(item),
            _ => {
                batches.push(vec![item]);
                bytes = item_bytes;
            }
        }
    }
    batches
}

pub(crate) fn warning(kind: &str, subject: &str, text: impl Into<String>) -> LinkWarning {
    LinkWarning { kind: kind.to_owned(), subject: subject.to_owned(), text: text.into() }
}

/// Sorts the warnings, and replaces those beyond `count_max` of each kind with their number.
pub(crate) fn summarize(mut warnings: Vec<LinkWarning>, count_max: usize) -> Vec<LinkWarning> {
    warnings.sort();
    warnings.dedup();
    let mut kept = Vec::new();
    for of_kind in warnings.chunk_by(|a, b| a.kind == b.kind) {
        kept.extend(of_kind.iter().take(count_max).cloned());
        if let Some(first) = of_kind.get(count_max) {
            kept.push(warning(&first.kind, "", format!("{} more warnings of this kind", of_kind.len() - count_max)));
        }
    }
    kept
}

/// Kafka does not mark all of these as internal.
const INTERNAL_TOPICS: [&str; 5] =
    ["__cluster_metadata", "__consumer_offsets", "__remote_log_metadata", "__share_group_state", "__transaction_state"];
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
const ATTEMPTS_AT_ONCE: u32 = 3;
pub(crate) const RETRY_PAUSE: Duration = Duration::from_secs(30);
const COMMAND_BYTES: usize = 128 << 10;
