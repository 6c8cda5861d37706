//! Derives a topology's task counts and the partition counts of its internal topics from the existing topics.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::ErrorCode;
use thalweg_model::collect::CollectTree;
use thalweg_proto::v1::streams_status::Code;
use thalweg_proto::v1::{KafkaError, StreamsStatus, StreamsSubtopology, StreamsTopic, StreamsTopology};

use crate::registry::error;
use crate::registry::hash::StateHash;
use crate::registry::state::State;
use crate::registry::streams::inputs_of;

#[derive(Debug, Default, PartialEq)]
pub(super) struct Layout {
    /// Why no task can run.
    pub problem: Option<StreamsStatus>,
    /// Of each subtopology; empty while there is a problem.
    pub task_counts: Vec<i32>,
    /// Of every topic, also of missing internal ones. Empty unless the source topics exist and fit together.
    pub partition_counts: BTreeMap<String, i32>,
    /// The first internal topics to create.
    pub missing: Vec<StreamsTopic>,
}

type Counts<'a> = BTreeMap<&'a str, i32>;
/// Adds the counts of the other repartition topics to the fixed ones.
type Sizing = for<'a> fn(&'a StreamsTopology, &Counts<'a>) -> Counts<'a>;

impl Layout {
    pub(super) fn of(state: &State, topology: &StreamsTopology) -> Layout {
        // Topics that release 0.3.0 created have the counts of the second.
        let sizings: [Sizing; 2] = [in_passes, highest_first];
        Layout::derive(topology, sizings, |name| i32::try_from(state.partition_count_of(state.topic(name)?.id)).ok())
    }

    /// Changes whenever the tasks or their partitions do.
    pub(super) fn hash(&self) -> u64 {
        let mut hash = StateHash::default();
        for count in self.partition_counts.values().filter(|_| self.problem.is_none()) {
            hash.feed(&count.to_be_bytes());
        }
        hash.0
    }

    pub(super) fn is_next_to_create(&self, name: &str) -> bool {
        self.missing.iter().any(|topic| topic.name == name)
    }

    /// Uses the first of `sizings` that the existing topics fit.
    fn derive(topology: &StreamsTopology, sizings: [Sizing; 2], existing: impl Fn(&str) -> Option<i32>) -> Layout {
        Layout::try_derive(topology, sizings, &existing)
            .unwrap_or_else(|problem| Layout { problem: Some(problem), ..Layout::default() })
    }

    fn try_derive(
        topology: &StreamsTopology,
        [first, second]: [Sizing; 2],
        existing: &dyn Fn(&str) -> Option<i32>,
    ) -> Result<Layout, StreamsStatus> {
        let absent: Vec<&str> = sources(topology).filter(|name| existing(name).is_none()).collect();
        if !absent.is_empty() {
            return Err(status(Code::MissingSourceTopics, format!("source topics are missing: {}", listed(absent))));
        }
        let given = sources(topology).filter_map(|name| Some((name, existing(name)?)));
        let fixed: Counts<'_> = given.chain(fixed_repartitions(topology)).collect();
        Layout::fit(topology, &fixed, first(topology, &fixed), existing).or_else(|problem| {
            Layout::fit(topology, &fixed, second(topology, &fixed), existing)
                .or_else(|_| Layout::fit(topology, &fixed, as_found(topology, &fixed, existing), existing))
                .or(Err(problem))
        })
    }

    fn fit<'a>(
        topology: &'a StreamsTopology,
        fixed: &Counts<'a>,
        mut counts: Counts<'a>,
        existing: &dyn Fn(&str) -> Option<i32>,
    ) -> Result<Layout, StreamsStatus> {
        let subtopologies = &topology.subtopologies;
        for group in subtopologies.iter().flat_map(|subtopology| &subtopology.copartition_groups) {
            copartition(&group.topics, fixed, &mut counts)?;
        }
        let most = |subtopology| inputs_of(subtopology).filter_map(|name| counts.get(name).copied()).max();
        let task_counts: Vec<i32> = subtopologies.iter().map(|one| most(one).unwrap_or(0)).collect();
        let task_count: i64 = task_counts.iter().map(|count| i64::from(*count)).sum();
        if task_count > TASKS_MAX {
            return Err(mispartitioned(format!(
                "the topics give {task_count} tasks, and the limit is {TASKS_MAX}; use fewer partitions or split the application"
            )));
        }
        for (subtopology, task_count) in subtopologies.iter().zip(&task_counts) {
            for changelog in &subtopology.changelogs {
                let count = counts.entry(&changelog.name).or_default();
                *count = (*count).max(*task_count);
            }
        }
        let mut missing = BTreeMap::new();
        for topic in subtopologies.iter().flat_map(|one| one.repartition_sources.iter().chain(&one.changelogs)) {
            let (name, wanted) = (topic.name.as_str(), counts.get(topic.name.as_str()).copied().unwrap_or(0));
            match existing(name) {
                None => _ = missing.insert(name, (topic, wanted)),
                Some(count) if count == wanted => {}
                Some(count) => {
                    return Err(mispartitioned(format!(
                        "internal topic '{name}' has {count} partitions and needs {wanted}; reset the application"
                    )));
                }
            }
        }
        let partition_counts = counts.into_iter().map(|(name, count)| (name.to_owned(), count)).collect();
        if missing.is_empty() {
            return Ok(Layout { problem: None, task_counts, partition_counts, missing: Vec::new() });
        }
        let total: i64 = missing.values().map(|(_, count)| i64::from(*count)).sum();
        let names = listed(missing.keys().copied().collect());
        let detail = format!("internal topics are missing: {names} ({total} partition(s) in all)");
        Ok(Layout {
            problem: Some(status(Code::MissingInternalTopics, detail)),
            task_counts: Vec::new(),
            partition_counts,
            missing: first_batch(missing.into_values()),
        })
    }
}

/// The first topics that fit into one request, and at least one.
fn first_batch<'a>(topics: impl Iterator<Item = (&'a StreamsTopic, i32)>) -> Vec<StreamsTopic> {
    let (mut batch, mut room) = (Vec::new(), BATCH_PARTITIONS_MAX);
    for (topic, partition_count) in topics.take(BATCH_TOPICS_MAX) {
        if partition_count > room && !batch.is_empty() {
            break;
        }
        room -= partition_count;
        batch.push(StreamsTopic { partition_count, ..topic.clone() });
    }
    batch
}

/// The faults that no change of topics can mend.
///
/// # Errors
/// STREAMS_INVALID_TOPOLOGY.
pub(super) fn check(topology: &StreamsTopology) -> Result<(), KafkaError> {
    let invalid = |message: String| Err(error(ErrorCode::StreamsInvalidTopology, message));
    let subtopologies = &topology.subtopologies;
    if subtopologies.len() > SUBTOPOLOGIES_MAX || subtopologies.iter().any(|one| one.id.len() > ID_BYTES_MAX) {
        return invalid(format!(
            "a topology has at most {SUBTOPOLOGIES_MAX} subtopologies, with ids of up to {ID_BYTES_MAX} bytes"
        ));
    }
    if let Some([repeated, _]) = subtopologies.windows(2).find(|pair| pair[0].id >= pair[1].id) {
        return invalid(format!("two subtopologies have the id '{}'", repeated.id));
    }
    let fixed: Counts<'_> = sources(topology).map(|name| (name, 1)).chain(fixed_repartitions(topology)).collect();
    let (counts, mut read) = (highest_first(topology, &fixed), BTreeSet::new());
    for subtopology in subtopologies {
        let id = &subtopology.id;
        if inputs_of(subtopology).next().is_none() {
            return invalid(format!("subtopology '{id}' reads no topic"));
        }
        if let Some(name) = inputs_of(subtopology).find(|name| !read.insert(*name)) {
            return invalid(format!("topic '{name}' is read twice"));
        }
        if let Some(name) = inputs_of(subtopology).find(|name| !counts.contains_key(name)) {
            return invalid(format!("no source topic leads to repartition topic '{name}'; set its partition count"));
        }
    }
    Ok(())
}

pub(super) fn status(code: Code, detail: impl Into<String>) -> StreamsStatus {
    StreamsStatus { code: code.into(), detail: detail.into() }
}

fn sources(topology: &StreamsTopology) -> impl Iterator<Item = &str> {
    topology.subtopologies.iter().flat_map(|subtopology| &subtopology.source_topics).map(String::as_str)
}

fn fixed_repartitions(topology: &StreamsTopology) -> impl Iterator<Item = (&str, i32)> {
    let topics = topology.subtopologies.iter().flat_map(|subtopology| &subtopology.repartition_sources);
    topics.filter(|topic| topic.partition_count > 0).map(|topic| (topic.name.as_str(), topic.partition_count))
}

/// Kafka's sizing, which passes over the subtopologies repeatedly. A repartition topic gets the highest count that is known
/// among its writer's inputs when the first one is, and keeps it.
///
/// Source: `RepartitionTopics` of Kafka 4.4.
fn in_passes<'a>(topology: &'a StreamsTopology, fixed: &Counts<'a>) -> Counts<'a> {
    let mut ordered: Vec<&StreamsSubtopology> = topology.subtopologies.iter().collect();
    // They are sorted as text, so this gives the order of their numbers.
    ordered.sort_by_key(|one| one.id.len());
    let inputs = |(at, one): (usize, &'a StreamsSubtopology)| inputs_of(one).map(move |name| (name, at));
    let readers: BTreeMap<&str, usize> = ordered.iter().copied().enumerate().flat_map(inputs).collect_tree();
    let mut waiting: BTreeSet<(usize, usize)> = (0..ordered.len()).map(|at| (0, at)).collect_tree();
    let (mut counts, mut visited) = (fixed.clone(), BTreeSet::new());
    while let Some((pass, at)) = waiting.pop_first() {
        let known = inputs_of(ordered[at]).filter_map(|name| counts.get(name).copied());
        let Some(count) = (if visited.contains(&at) { None } else { known.max() }) else { continue };
        visited.insert(at);
        for sink in &ordered[at].repartition_sinks {
            counts.entry(sink).or_insert(count);
            waiting.extend(readers.get(sink.as_str()).map(|next| (pass + usize::from(*next <= at), *next)));
        }
    }
    counts
}

/// Keeps each existing count that a fixed topic has too: passes in another order may have given it.
fn as_found<'a>(
    topology: &'a StreamsTopology,
    fixed: &Counts<'a>,
    existing: &dyn Fn(&str) -> Option<i32>,
) -> Counts<'a> {
    let possible: BTreeSet<i32> = fixed.values().copied().collect_tree();
    let mut counts = in_passes(topology, fixed);
    for (name, count) in counts.iter_mut().filter(|(name, _)| !fixed.contains_key(**name)) {
        *count = existing(name).filter(|found| possible.contains(found)).unwrap_or(*count);
    }
    counts
}

/// Gives each other repartition topic the highest count among the inputs of the subtopologies that write to it.
///
/// The highest counts spread first, so each subtopology is visited once.
fn highest_first<'a>(topology: &'a StreamsTopology, fixed: &Counts<'a>) -> Counts<'a> {
    let inputs = |one: &'a StreamsSubtopology| inputs_of(one).map(move |name| (name, one));
    let readers: BTreeMap<&str, &StreamsSubtopology> = topology.subtopologies.iter().flat_map(inputs).collect_tree();
    let mut waiting: BTreeSet<_> = fixed.iter().map(|(name, count)| (Reverse(*count), *name)).collect_tree();
    let (mut counts, mut visited) = (fixed.clone(), BTreeSet::new());
    while let Some((Reverse(count), name)) = waiting.pop_first() {
        let reader = readers.get(name).copied().filter(|reader| visited.insert(reader.id.as_str()));
        for sink in reader.into_iter().flat_map(|reader| &reader.repartition_sinks) {
            if !counts.contains_key(sink.as_str()) {
                counts.insert(sink, count);
                waiting.insert((Reverse(count), sink));
            }
        }
    }
    counts
}

/// Gives the topics one count: that of the fixed ones, or else the highest.
fn copartition<'a>(topics: &'a [String], fixed: &Counts<'_>, counts: &mut Counts<'a>) -> Result<(), StreamsStatus> {
    let given: Vec<(&String, i32)> =
        topics.iter().filter_map(|name| Some((name, *fixed.get(name.as_str())?))).collect();
    if let Some([(a, a_count), (b, b_count)]) = given.windows(2).find(|pair| pair[0].1 != pair[1].1) {
        return Err(mispartitioned(format!(
            "joined topics need equally many partitions, but '{a}' has {a_count} and '{b}' has {b_count}"
        )));
    }
    let highest = || topics.iter().filter_map(|name| counts.get(name.as_str()).copied()).max();
    if let Some(count) = given.first().map(|(_, count)| *count).or_else(highest) {
        counts.extend(topics.iter().map(|name| (name.as_str(), count)));
    }
    Ok(())
}

fn mispartitioned(detail: String) -> StreamsStatus {
    status(Code::IncorrectlyPartitionedTopics, detail)
}

fn listed(names: Vec<&str>) -> String {
    let first = names[..names.len().min(NAMES_SHOWN)].join(", ");
    if names.len() > NAMES_SHOWN { format!("{first} and {} more", names.len() - NAMES_SHOWN) } else { first }
}

/// With these three limits, the tasks of all members fit into one Raft entry. Kafka Streams numbers its subtopologies.
const TASKS_MAX: i64 = 100_000;
const SUBTOPOLOGIES_MAX: usize = 10_000;
const ID_BYTES_MAX: usize = 40;
/// One heartbeat creates a batch, and the next ones get the rest. A request over the limits of CreateTopics would never succeed.
const BATCH_TOPICS_MAX: usize = 500;
const BATCH_PARTITIONS_MAX: i32 = 10_000;
const NAMES_SHOWN: usize = 10;

#[cfg(test)]
mod tests {
    use thalweg_proto::v1::command::Kind;
    use thalweg_proto::v1::{CreateTopics, NewTopic, StreamsCopartitionGroup};

    use super::*;
    use crate::registry::limits;

    fn names(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    /// `r=3` is a repartition topic with a fixed count. Topics that start with `r` are repartition topics.
    fn subtopology(id: &str, reads: &str, writes: &str, joined: &str) -> StreamsSubtopology {
        let (internal, source_topics): (Vec<_>, _) = names(reads).into_iter().partition(|name| name.starts_with('r'));
        let topic = |text: String| {
            let (name, count) = text.split_once('=').unwrap_or((text.as_str(), "0"));
            StreamsTopic { name: name.into(), partition_count: count.parse().unwrap(), ..Default::default() }
        };
        StreamsSubtopology {
            id: id.into(),
            source_topics,
            repartition_sources: internal.into_iter().map(topic).collect(),
            repartition_sinks: names(writes),
            changelogs: vec![topic(format!("log{id}"))],
            copartition_groups: vec![StreamsCopartitionGroup { topics: names(joined) }],
        }
    }

    /// Topic `sN` has N partitions.
    fn derive(subtopologies: Vec<StreamsSubtopology>, internal: &[(&str, i32)]) -> Layout {
        let existing = |name: &str| {
            let listed = internal.iter().find(|(known, _)| *known == name).map(|(_, count)| *count);
            listed.or_else(|| name.strip_prefix('s')?.parse().ok())
        };
        Layout::derive(&StreamsTopology { epoch: 0, subtopologies }, [in_passes, highest_first], existing)
    }

    #[test]
    fn counts_follow_the_largest_input_unless_they_are_fixed_or_joined() {
        let topology = vec![
            subtopology("0", "s2 s5", "r1 r2 r3", ""),
            subtopology("1", "r1", "r4", ""),
            subtopology("2", "r2=7", "", ""),
            subtopology("3", "s3 r3", "", "s3 r3"),
            subtopology("4", "r4", "", ""),
        ];
        let layout = derive(topology.clone(), &[]);
        let created: Vec<_> = layout.missing.iter().map(|one| (one.name.as_str(), one.partition_count)).collect();
        let logs = [("log0", 5), ("log1", 5), ("log2", 7), ("log3", 3), ("log4", 5)];
        assert_eq!(created, [&logs[..], &[("r1", 5), ("r2", 7), ("r3", 3), ("r4", 5)]].concat());
        assert_eq!(
            (layout.problem.as_ref().unwrap().code(), layout.task_counts.len()),
            (Code::MissingInternalTopics, 0)
        );
        let ready = derive(topology, &created);
        assert_ne!(ready.hash(), layout.hash());
        assert_eq!((ready.problem, ready.task_counts), (None, vec![5, 5, 7, 3, 5]));
    }

    /// Kafka 4.4 gives `r2` three partitions, and release 0.3.0 five.
    #[test]
    fn new_topics_get_the_counts_of_kafka_and_existing_ones_keep_those_of_any_sizing() {
        let topology = vec![
            subtopology("0", "s3 r1", "r2", "s3 r1"),
            subtopology("1", "s5", "r1", ""),
            subtopology("2", "r2", "", ""),
            subtopology("3", "s4", "r2", ""),
        ];
        let count = |internal: &[(&str, i32)]| derive(topology.clone(), internal).partition_counts.get("r2").copied();
        assert_eq!(count(&[]), Some(3));
        assert_eq!(count(&[("log2", 5)]), Some(5));
        for found in [3, 4, 5] {
            assert_eq!(count(&[("r1", 3), ("r2", found), ("log2", found)]), Some(found));
        }
        for unfit in [&[("r2", 1)][..], &[("r1", 5)], &[("r2", 3), ("log2", 5)]] {
            assert_eq!(count(unfit), None, "{unfit:?}");
        }
    }

    #[test]
    fn every_batch_of_missing_topics_is_within_the_limits_of_one_request() {
        for (task_count, store_count, batch_size) in [(1, 501, 500), (300, 500, 33), (10_000, 11, 1), (100_000, 2, 1)] {
            let store = |number| StreamsTopic { name: format!("log{number}"), ..Default::default() };
            let changelogs = (0..store_count).map(store).collect();
            let one = StreamsSubtopology { changelogs, ..subtopology("0", &format!("s{task_count}"), "", "") };
            let batch = derive(vec![one], &[]).missing;
            assert_eq!(batch.len(), batch_size);
            let new = |one: StreamsTopic| NewTopic { name: one.name, partitions: task_count, ..Default::default() };
            let command = CreateTopics { topics: batch.into_iter().map(new).collect(), partitions_max: 100_000 };
            assert_eq!(limits::check(&Kind::CreateTopics(command)), Ok(()));
        }
    }

    #[test]
    fn topics_that_do_not_fit_give_a_status_and_no_creation() {
        let cases = [
            (subtopology("0", "s2 absent", "", ""), Code::MissingSourceTopics, "absent"),
            (subtopology("0", "s2 s3", "", "s2 s3"), Code::IncorrectlyPartitionedTopics, "'s2' has 2 and 's3' has 3"),
            (subtopology("0", "s2 r=3", "", "s2 r"), Code::IncorrectlyPartitionedTopics, "'r' has 3"),
            (subtopology("1", "s2", "", ""), Code::IncorrectlyPartitionedTopics, "'log1' has 4 partitions and needs 2"),
            (subtopology("0", "s100001", "", ""), Code::IncorrectlyPartitionedTopics, "limit"),
        ];
        for (subtopology, code, text) in cases {
            let layout = derive(vec![subtopology], &[("log1", 4)]);
            let problem = layout.problem.unwrap();
            assert!(problem.code() == code && problem.detail.contains(text), "{problem:?}");
            assert!(layout.missing.is_empty() && layout.task_counts.is_empty());
        }
    }

    #[test]
    fn a_topology_that_can_never_run_is_refused() {
        let source = || subtopology("0", "s1", "", "");
        let cases = [
            (vec![source(), subtopology("0", "s2", "", "")], "the id '0'"),
            (vec![subtopology("0", "", "", "")], "reads no topic"),
            (vec![source(), subtopology("1", "s1", "", "")], "read twice"),
            (vec![subtopology("0", "r1", "r2", ""), subtopology("1", "r2", "r1", "")], "no source topic leads"),
            (vec![subtopology(&"0".repeat(41), "s1", "", "")], "40 bytes"),
        ];
        for (subtopologies, text) in cases {
            let refused = check(&StreamsTopology { epoch: 0, subtopologies }).unwrap_err();
            assert!(refused.code == 130 && refused.message.contains(text), "{refused:?}");
        }
        assert_eq!(check(&StreamsTopology { epoch: 0, subtopologies: vec![source()] }), Ok(()));
    }
}
