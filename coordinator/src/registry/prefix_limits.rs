//! Limits on the topics under some prefixes. Level 16.
//!
//! A limit refuses only what adds to its usage or takes replicas away, so topics that it finds in place go on working. Where limits
//! overlap, each applies.

use std::collections::BTreeMap;

use thalweg_model::{ErrorCode, NodeId, TopicId};
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{ChangeLimit, KafkaError, LimitRecord, MarkLimit, Record};

use super::error;
use super::outcome::Outcome;
use super::persistent::Map;
use super::state::State;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PrefixLimits(Map<String, LimitRecord>);

impl PrefixLimits {
    pub(crate) fn named(&self, name: &str) -> Option<&LimitRecord> {
        self.0.get(name)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &LimitRecord> {
        self.0.values()
    }

    pub(crate) fn count(&self) -> usize {
        self.0.size()
    }

    /// Whether the record differs from the stored limit in more than its mark.
    pub(super) fn is_changed_by(&self, record: &LimitRecord) -> bool {
        let wanted = (!record.is_removal()).then(|| record.definition());
        self.named(&record.name).map(LimitRecord::definition) != wanted
    }

    pub(super) fn replay(&mut self, record: &LimitRecord) {
        if record.is_removal() {
            self.0.remove_mut(&record.name);
        } else {
            self.0.insert_mut(record.name.clone(), record.clone());
        }
    }

    /// The record that sets or removes a limit; `None` if nothing changes. A full limit stays full until sizes show otherwise.
    pub(super) fn change(&self, wanted: &LimitRecord) -> Result<Option<LimitRecord>, KafkaError> {
        let stored = self.named(&wanted.name);
        if wanted.is_removal() {
            return Ok(stored.map(|stored| LimitRecord::removal(&stored.name)));
        }
        wanted.check().map_err(|message| error(ErrorCode::InvalidRequest, message))?;
        if stored.is_none() && self.count() >= LIMITS_MAX {
            return Err(error(
                ErrorCode::PolicyViolation,
                format!("a cluster has at most {LIMITS_MAX} limits; delete some"),
            ));
        }
        let is_full = wanted.bytes.is_some() && stored.is_some_and(|stored| stored.is_full);
        Ok(self.is_changed_by(wanted).then(|| LimitRecord { is_full, ..wanted.definition() }))
    }
}

pub(super) fn change(state: &State, command: &ChangeLimit) -> (Outcome, Vec<Record>) {
    match command.limit.as_ref().map_or(Ok(None), |wanted| state.limits.change(wanted)) {
        Ok(changed) => (Outcome::Done, changed.into_iter().map(record).collect()),
        Err(refused) => (Outcome::Refused(refused), Vec::new()),
    }
}

pub(super) fn mark(state: &State, command: &MarkLimit) -> (Outcome, Vec<Record>) {
    let marked = command.limit.iter().filter_map(|wanted| {
        let stored = state.limits.named(&wanted.name)?;
        let marked = LimitRecord { is_full: wanted.is_full, ..stored.clone() };
        (marked == *wanted && marked != *stored).then_some(marked)
    });
    (Outcome::Done, marked.map(record).collect())
}

fn record(limit: LimitRecord) -> Record {
    Record { kind: Some(Kind::Limit(limit)) }
}

/// The topics that a limit covers, each once.
pub(crate) fn topics<'a>(state: &'a State, limit: &'a LimitRecord) -> impl Iterator<Item = TopicId> {
    limit.roots().flat_map(move |prefix| state.topics_under(prefix)).map(|topic| topic.id)
}

/// Admits the new partitions of one command.
pub(super) struct Allowance {
    /// By limit, its partitions with those admitted so far. `None`: limits do not bind the command.
    used: Option<BTreeMap<String, usize>>,
}

impl Allowance {
    pub(super) fn limited() -> Allowance {
        Allowance { used: Some(BTreeMap::new()) }
    }

    /// For a link, whose copy must have what the source has.
    pub(super) fn unlimited() -> Allowance {
        Allowance { used: None }
    }

    /// Counts the partitions with these `replicas` if the topic's limits allow them, and then `admit` does.
    pub(super) fn add(
        &mut self,
        state: &State,
        topic: &str,
        replicas: &[Vec<NodeId>],
        admit: impl FnOnce() -> Result<(), KafkaError>,
    ) -> Result<(), KafkaError> {
        let Some(used) = &mut self.used else { return admit() };
        check_replicas(state, topic, replicas.first().map_or(0, Vec::len))?;

        let mut totals = Vec::new();
        for limit in state.limits.iter().filter(|limit| limit.covers(topic)) {
            let Some(max) = limit.partitions else { continue };
            let stored = || topics(state, limit).map(|id| state.partition_count_of(id)).sum::<usize>();
            let (count, added) = (*used.entry(limit.name.clone()).or_insert_with(stored), replicas.len());
            if count + added > max as usize {
                let message = format!(
                    "limit '{}' allows {max} partitions; its topics have {count}, and topic '{topic}' would add {added}; delete \
                     topics, or have the limit raised",
                    limit.name
                );
                return Err(error(ErrorCode::PolicyViolation, message));
            }
            totals.push((limit.name.clone(), count + added));
        }
        admit()?;
        used.extend(totals);
        Ok(())
    }
}

/// Refuses a number of replicas that is below the least of one of the topic's limits.
pub(super) fn check_replicas(state: &State, topic: &str, count: usize) -> Result<(), KafkaError> {
    let minimums = state.limits.iter().filter_map(|limit| Some((limit.min_replicas?, limit)));
    let broken =
        minimums.filter(|(min, limit)| count < *min as usize && limit.covers(topic)).max_by_key(|(min, _)| *min);
    let Some((min, limit)) = broken else { return Ok(()) };
    let message = format!(
        "limit '{}' needs at least {min} replicas, and topic '{topic}' would have {count}; give it more replicas",
        limit.name
    );
    Err(error(ErrorCode::PolicyViolation, message))
}

const LIMITS_MAX: usize = 1_000;
