//! Decides what becomes of each letter, and finds the records of letters without a copy.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::ops::Range;

use thalweg_admin::failure::Failure;
use thalweg_calls::link::catalog::denied_topics;
use thalweg_client::{Client, ClientError, ErrorCode, Isolation, Offset, ProducerRecord, Record, TopicPartition};
use thalweg_model::acl::Operation;

use super::letter::{self, Origin};
use super::reader::Reader;
use super::rules::Rules;
use crate::shared::output::note;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    Replayed,
    /// A broker wrote the letter twice, or two groups wrote one for the same record.
    Duplicate,
    ReplayLimit,
    RecordDeleted,
    TopicDeleted,
    NotALetter,
    Refused,
    /// It may be another team's letter, so it must not stop the others.
    Denied,
}

impl Outcome {
    /// The name in JSON, and the text in a table.
    pub(super) fn words(self) -> (&'static str, &'static str) {
        match self {
            Outcome::Replayed => ("replayed", "replayed"),
            Outcome::Duplicate => ("duplicate", "skipped: repeats an earlier letter"),
            Outcome::ReplayLimit => ("replay_limit", "left: has reached --max-replays"),
            Outcome::RecordDeleted => ("record_deleted", "left: has no copy, and the record was deleted"),
            Outcome::TopicDeleted => ("topic_deleted", "left: the source topic does not exist"),
            Outcome::NotALetter => ("not_a_letter", "left: names no other topic in __dlq.errors headers"),
            Outcome::Refused => ("refused", "left: the source topic refuses the record"),
            Outcome::Denied => ("denied", "left: needs Write on the source topic"),
        }
    }

    pub(super) fn is_left(self) -> bool {
        !matches!(self, Outcome::Replayed | Outcome::Duplicate)
    }
}

pub(super) struct Resolver<'a> {
    client: &'a Client,
    letters_topic: &'a str,
    replays_max: u32,
    originals: Reader,
    rules: Rules<'a>,
    refused_count: usize,
    /// The offsets in each partition of a source topic, or the outcome of all its letters.
    logs: BTreeMap<String, Result<Logs, Outcome>>,
    /// The origins of replayed letters, with a hash of the content in case the topic was created again.
    seen: HashSet<(TopicPartition, Offset, u64)>,
    hasher: RandomState,
}

type Logs = BTreeMap<TopicPartition, Range<Offset>>;

impl<'a> Resolver<'a> {
    pub(super) fn new(
        client: &'a Client,
        letters_topic: &'a str,
        replays_max: u32,
        rules: Rules<'a>,
    ) -> Result<Resolver<'a>, Failure> {
        let originals = Reader::new(client, Isolation::ReadUncommitted)?;
        let (logs, seen, hasher) = Default::default();
        Ok(Resolver { client, letters_topic, replays_max, originals, rules, refused_count: 0, logs, seen, hasher })
    }

    /// Looks up the source topics of these letters, and fetches the records of those without a copy, in shared requests.
    pub(super) async fn read_ahead(&mut self, letters: Vec<&Record>) -> Result<(), Failure> {
        let origins = Vec::from_iter(letters.into_iter().filter_map(|letter| Some((Origin::of(letter)?, letter))));
        let mut topics = BTreeSet::from_iter(origins.iter().map(|(origin, _)| origin.tp.topic.to_string()));
        topics.retain(|topic| topic != self.letters_topic && !self.logs.contains_key(topic));
        if !topics.is_empty() {
            self.look_up(Vec::from_iter(topics)).await?;
        }
        let mut wanted = BTreeMap::new();
        for (Origin { tp, offset }, letter) in origins {
            let log = self.logs.get(tp.topic.as_str()).and_then(|logs| logs.as_ref().ok()?.get(&tp));
            if !letter::has_copy(letter) && log.is_some_and(|log| log.contains(&offset)) {
                wanted.entry(tp).or_insert(offset);
            }
        }
        self.originals.read_ahead(wanted).await
    }

    /// The record to produce for a `letter` of the partition `letters`, or the reason that there is none. The letter has
    /// been through [`Resolver::read_ahead`].
    pub(super) async fn resolve(
        &mut self,
        letter: Record,
        letters: &TopicPartition,
        origin: Option<Origin>,
    ) -> Result<Result<ProducerRecord, Outcome>, Failure> {
        let Some(Origin { tp, offset }) = origin.filter(|origin| origin.tp.topic.as_str() != self.letters_topic) else {
            return Ok(Err(Outcome::NotALetter));
        };
        let (topic, letter_offset) = (tp.topic.as_str(), letter.offset);
        let logs = match &self.logs[topic] {
            Ok(logs) => logs,
            Err(outcome) => return Ok(Err(*outcome)),
        };
        let log = logs.get(&tp).cloned();
        let record = if letter::has_copy(&letter) {
            Some(letter)
        } else if log.as_ref().is_some_and(|log| log.contains(&offset)) {
            let found = self.originals.first_in(&tp, offset, offset.plus(1)).await?;
            // A much newer record belongs to a later topic of the same name.
            found.filter(|record| record.timestamp.ms_since(letter.timestamp) <= AHEAD_MS_MAX)
        } else {
            None
        };
        let Some(record) = record else { return Ok(Err(Outcome::RecordDeleted)) };
        if letter::replay_count(&record) >= self.replays_max {
            return Ok(Err(Outcome::ReplayLimit));
        }
        let replayed = letter::replayed(&record, topic, log.map(|_| tp.partition.0));
        if let Some(reason) = self.rules.refusal(&replayed).await? {
            return Ok(Err(self.refuse(letters, letter_offset, &reason)));
        }
        if self.seen.len() >= SEEN_MAX {
            note(&format!("{letters}: a repeat of a letter before offset {letter_offset} is no longer noticed"));
            self.seen.clear();
        }
        if !self.seen.insert((tp.clone(), offset, self.hasher.hash_one((&record.key, &record.value)))) {
            return Ok(Err(Outcome::Duplicate));
        }
        Ok(Ok(replayed))
    }

    async fn look_up(&mut self, topics: Vec<String>) -> Result<(), Failure> {
        let mut found = Vec::new();
        for (name, info) in self.client.fetch_topics(topics, false).await? {
            let outcome = match info {
                Ok(info) => {
                    found.push(info);
                    continue;
                }
                Err(ClientError::UnknownTopic { .. }) => Outcome::TopicDeleted,
                Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => Outcome::Denied,
                Err(error) => return Err(error.into()),
            };
            self.logs.insert(name, Err(outcome));
        }
        if found.is_empty() {
            return Ok(());
        }

        let names = Vec::from_iter(found.iter().map(|info| info.name.as_str()));
        let denied = denied_topics(self.client, &names, Operation::Write).await?;
        self.logs.extend(denied.into_iter().map(|name| (name, Err(Outcome::Denied))));
        found.retain(|info| !self.logs.contains_key(&info.name));
        self.logs.extend(found.iter().map(|info| (info.name.clone(), Ok(Logs::new()))));
        for (tp, log) in self.client.admin().ends_of_topics(&found, Isolation::ReadUncommitted).await? {
            if let Some(Ok(logs)) = self.logs.get_mut(tp.topic.as_str()) {
                logs.insert(tp, log);
            }
        }
        self.rules.look_up_topics(Vec::from_iter(found.into_iter().map(|info| info.name))).await
    }

    /// Shows the reason for the first refused letters.
    pub(super) fn refuse(&mut self, letters: &TopicPartition, offset: Offset, reason: &str) -> Outcome {
        self.refused_count += 1;
        if self.refused_count <= REASONS_SHOWN_MAX {
            note(&format!("{letters}, letter at offset {offset}: {reason}"));
        } else if self.refused_count == REASONS_SHOWN_MAX + 1 {
            note("the reasons for further refused letters are not shown");
        }
        Outcome::Refused
    }
}

/// The default of `message.timestamp.after.max.ms`.
const AHEAD_MS_MAX: i64 = 3_600_000;
const REASONS_SHOWN_MAX: usize = 10;
const SEEN_MAX: usize = 200_000;
