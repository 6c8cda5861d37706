//! Decides when the topics that are being promoted stop copying, and finds the records that reach the source too late.
//!
//! All such topics of a link stop together, because a transaction may span them.

use std::collections::BTreeMap;
use std::mem::{replace, take};
use std::time::Duration;

use thalweg_inspect::link::{LateWrite, LinkedState, LinkedTopic, PromotionWait};
use thalweg_model::MonoTime;
use thalweg_proto::v1::LinkedTopicState::{Promoted, Promoting};

use super::findings::{Findings, concerns};
use super::offsets::Offsets;
use super::{Catalog, Ends, Local, LocalTopic, term};

#[derive(Debug, Default)]
pub(crate) struct Promotion {
    /// Each topic's ends at the source, and when they were first seen.
    ends: BTreeMap<String, (BTreeMap<i32, i64>, MonoTime)>,
    /// The topics of the last round, if nothing was missing in it.
    complete: Vec<String>,
    waits: Vec<PromotionWait>,
}

/// What one round has read, in the order of the fields. The groups' offsets were read and written after `began_at`.
pub(crate) struct Round<'a> {
    pub began_at: MonoTime,
    pub catalog: &'a Catalog,
    pub findings: &'a Findings,
    pub high_watermarks: &'a Ends,
    pub source_stable: &'a Ends,
    pub source_ends: &'a Ends,
    pub ended_at: MonoTime,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Wait,
    /// All records are here. The next round reads all configurations and writes all offsets once more.
    Confirm,
    StopCopying(Vec<String>),
    /// That round has found something missing, which no waiting cures. The topics go on copying.
    Cancel(Vec<String>),
}

impl Promotion {
    pub(crate) fn decide(&mut self, local: &Local, offsets: &Offsets, round: &Round<'_>) -> Step {
        let names: Vec<String> = local.names_in(Promoting).map(str::to_owned).collect();
        let mut group_waits = offsets.waits(round.began_at, local, round.source_ends);
        let mut last = take(&mut self.ends);
        let mut reasons = BTreeMap::new();
        for (name, topic) in local.topics.iter().filter(|(_, topic)| topic.record.state() == Promoting) {
            let ends = round.source_ends.get(name).cloned().unwrap_or_default();
            let seen_at = last.remove(name).filter(|(known, _)| *known == ends).map_or(round.ended_at, |(_, at)| at);
            self.ends.insert(name.clone(), (ends, seen_at));
            let is_quiet = round.began_at.since(seen_at) >= QUIET;
            let doubt = || {
                let doubt = &round.findings.doubts.iter().find(|doubt| concerns(doubt, name))?.warning;
                Some(format!("{}: {}", format!("{} {}", doubt.kind, doubt.subject).trim_end(), doubt.text))
            };
            let reason =
                missing(name, topic, round).or_else(|| group_waits.remove(name)).or_else(doubt).or_else(|| {
                    (!is_quiet).then(|| {
                        format!("the source must get no records for {} s; stop its producers", QUIET.as_secs())
                    })
                });
            reasons.extend(reason.map(|reason| (name, reason)));
        }
        let others = match reasons.keys().next() {
            Some(first) => format!("it is complete, and is promoted together with {first}"),
            None => "it is complete; the offsets are copied a last time".to_owned(),
        };
        let wait =
            |name: &String| PromotionWait { topic: name.clone(), reason: reasons.get(name).unwrap_or(&others).clone() };
        self.waits = names.iter().map(wait).collect();
        if names.is_empty() || !reasons.is_empty() {
            self.complete.clear();
            Step::Wait
        } else if replace(&mut self.complete, names.clone()) != names {
            Step::Confirm
        } else if round.findings.missing.iter().any(|one| names.iter().any(|name| concerns(one, name))) {
            *self = Promotion::default();
            Step::Cancel(names)
        } else {
            Step::StopCopying(names)
        }
    }

    /// For a round that could not read the source.
    pub(crate) fn interrupt(&mut self, local: &Local, reason: &str) {
        let wait = |name: &str| PromotionWait { topic: name.to_owned(), reason: reason.to_owned() };
        *self = Promotion { waits: local.names_in(Promoting).map(wait).collect(), ..Promotion::default() };
    }

    pub(crate) fn waits(&self) -> &[PromotionWait] {
        &self.waits
    }
}

/// Why the copy does not have all records of the source.
fn missing(name: &str, topic: &LocalTopic, round: &Round<'_>) -> Option<String> {
    if let Some(failure) = &topic.failure {
        return Some(format!("the copy has failed: {failure}"));
    }
    let Some(source) = round.catalog.get(name).filter(|source| !topic.is_recreated(source)) else {
        let text = "the source no longer has this topic. If it was deleted there on purpose, delete this copy too; \
                    only --force can promote it";
        return Some(text.to_owned());
    };
    match source.partition_count {
        None => return Some("the source does not describe its partitions".to_owned()),
        Some(count) if count != topic.partition_count => {
            return Some(format!("the source has {count} partitions, and the copy {}", topic.partition_count));
        }
        Some(_) => {}
    }
    (0..topic.partition_count).find_map(|partition| {
        let of = |ends: &Ends| ends.get(name)?.get(&partition).copied();
        let (Some(stable), Some(end)) = (of(round.source_stable), of(round.source_ends)) else {
            return Some(format!("the source does not report the end of partition {partition}"));
        };
        match of(round.high_watermarks) {
            None => Some(format!("partition {partition} has no leader here")),
            Some(copied) if copied < end => {
                Some(format!("partition {partition} lacks the offsets {copied} to {}", end - 1))
            }
            Some(copied) if copied > end => {
                Some(format!("partition {partition} ends at {copied}, but the source at {end}"))
            }
            Some(_) => (stable < end)
                .then(|| format!("partition {partition} has an open transaction at the source, from offset {stable}")),
        }
    })
}

/// The promoted topics that the source still has.
pub(crate) fn watched_topics<'a>(local: &'a Local, catalog: &'a Catalog) -> impl Iterator<Item = &'a str> {
    let is_watched = |name: &&str| match (local.topics.get(*name), catalog.get(*name)) {
        (Some(topic), Some(source)) => topic.partition_count > 0 && !topic.is_recreated(source),
        _ => false,
    };
    local.names_in(Promoted).filter(is_watched)
}

/// The source's records beyond those that the promoted topics got.
pub(crate) fn late_writes(local: &Local, catalog: &Catalog, source_ends: &Ends) -> Vec<LateWrite> {
    let mut writes = Vec::new();
    for name in watched_topics(local, catalog) {
        let (Some(topic), Some(ends)) = (local.topics.get(name), source_ends.get(name)) else { continue };
        for (&partition, &to_offset) in ends {
            // A partition without a record was added after the promotion.
            let from_offset = topic.cleared_ends.get(&partition).copied().unwrap_or(0);
            if to_offset > from_offset {
                writes.push(LateWrite { topic: name.to_owned(), partition, from_offset, to_offset });
            }
        }
    }
    writes
}

/// Removes the `writes` that are not late, because the source has been reversed: it copies them from here, or it has done so and is
/// the primary again. `theirs` are the topics of its links from this cluster. Returns the topics of the second kind.
pub(crate) fn remove_reversed(
    writes: &mut Vec<LateWrite>,
    local: &Local,
    theirs: &BTreeMap<String, LinkedTopic>,
) -> Vec<String> {
    let mut superseded = Vec::new();
    writes.retain(|write| {
        let Some((ours, theirs)) = local.topics.get(&write.topic).zip(theirs.get(&write.topic)) else { return true };
        if theirs.supersedes(&term(&ours.record)) {
            superseded.push(write.topic.clone());
            return false;
        }
        theirs.state == LinkedState::Promoted || theirs.needs_rewind
    });
    superseded.dedup();
    superseded
}

/// How long the source's ends must stand still.
const QUIET: Duration = Duration::from_secs(2);
