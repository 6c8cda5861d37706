//! Decides what becomes of each letter, and finds the records of letters without a copy.

use std::collections::{BTreeMap, HashSet};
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

    /// The record to produce for a `letter` of the partition `letters`, or the reason that there is none.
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
        if !self.logs.contains_key(topic) {
            self.logs.insert(topic.to_owned(), self.logs_of(topic).await?);
        }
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
            self.seen.clear();
        }
        if !self.seen.insert((tp.clone(), offset, self.hasher.hash_one((&record.key, &record.value)))) {
            return Ok(Err(Outcome::Duplicate));
        }
        Ok(Ok(replayed))
    }

    async fn logs_of(&self, topic: &str) -> Result<Result<Logs, Outcome>, Failure> {
        let info = match self.client.topic(topic, false).await {
            Err(ClientError::UnknownTopic { .. }) => return Ok(Err(Outcome::TopicDeleted)),
            Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => return Ok(Err(Outcome::Denied)),
            info => info?,
        };
        if !denied_topics(self.client, &[topic], Operation::Write).await?.is_empty() {
            return Ok(Err(Outcome::Denied));
        }
        Ok(Ok(self.client.admin().topic_ends(&info, Isolation::ReadUncommitted).await?))
    }

    /// Shows the reason for the first refused letters.
    pub(super) fn refuse(&mut self, letters: &TopicPartition, offset: Offset, reason: &str) -> Outcome {
        self.refused_count += 1;
        if self.refused_count <= REASONS_SHOWN_MAX {
            note(&format!("{letters}, letter at offset {offset}: {reason}"));
        }
        Outcome::Refused
    }
}

/// The default of `message.timestamp.after.max.ms`.
const AHEAD_MS_MAX: i64 = 3_600_000;
const REASONS_SHOWN_MAX: usize = 10;
const SEEN_MAX: usize = 200_000;
