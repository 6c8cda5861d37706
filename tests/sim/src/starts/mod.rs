//! Simulates that a group gets every record that is written after it has subscribed (invariant 60), on the production registry.
//!
//! Logs, members and the broker's part of a join are modelled. A member may stop at any step, so the checker asks after each one
//! where its successor would begin.

mod group;
pub(crate) mod registry;

use std::collections::BTreeMap;

use thalweg_model::TopicId;
use thalweg_proto::v1;
use thalweg_proto::v1::command::Kind;

use self::group::{Group, Phase, Style};
use self::registry::Registry;
use crate::checker::Violation;
use crate::rng::Rng;

/// Runs one seed and appends its events to `trace`. Returns how often a position kept waiting records for a group that had not
/// committed in their partition.
///
/// # Errors
/// A group would skip a record.
pub fn run(seed: u64, mut trace: Option<&mut Vec<String>>) -> Result<usize, Violation> {
    let groups = [Style::Classic, Style::Consumer, Style::Pattern].map(|style| Group::new(format!("{style:?}"), style));
    let mut scenario =
        Scenario { rng: Rng::new(seed).fork(), registry: Registry::new(), logs: Logs::default(), groups };
    let mut kept_count = 0;
    for _ in 0..STEP_COUNT {
        let event = scenario.step();
        if let Some(trace) = &mut trace {
            trace.push(format!("starts: {event}"));
        }
        kept_count += scenario.check()?;
    }
    Ok(kept_count)
}

struct Scenario {
    rng: Rng,
    registry: Registry,
    logs: Logs,
    groups: [Group; 3],
}

#[derive(Clone, Default)]
struct Logs {
    /// Of the partitions that exist.
    ends: BTreeMap<Tp, i64>,
    /// With the deleted ones.
    topic_count: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Tp {
    /// Topics are numbered in the order of their creation.
    topic: usize,
    name: &'static str,
    topic_id: TopicId,
    index: i32,
}

impl Scenario {
    fn step(&mut self) -> String {
        let name = TOPICS[self.rng.index(TOPICS.len())];
        let tp = self.rng.pick(&Vec::from_iter(self.logs.of(name))).copied();
        let group = &mut self.groups[self.rng.index(3)];
        match (self.rng.below(40), tp) {
            (0, _) => self.stop_for_days(),
            (1, _) => {
                self.registry.restart();
                "the coordinator restarts".to_owned()
            }
            (2..9, Some(tp)) if matches!(group.phase, Phase::Stopped) => {
                group.undo_seek(&mut self.registry, tp);
                format!("a seek of {} in {name}-{} is undone", group.id, tp.index)
            }
            (2..6, _) => {
                group.stop(&mut self.registry);
                format!("{} stops", group.id)
            }
            (6..9, _) => {
                group.commit(&mut self.registry, &self.logs);
                format!("{} commits", group.id)
            }
            (9..23, _) | (26.., None) => {
                let event = group.advance(&mut self.registry, &self.logs);
                format!("{} {event}", group.id)
            }
            (23..26, None) => self.create(name),
            (23, Some(_)) => self.delete(name),
            (24..26, Some(tp)) => self.grow(tp),
            (26..33, Some(tp)) => {
                self.logs.ends.entry(tp).and_modify(|end| *end += 2);
                format!("{name}-{} gets two records", tp.index)
            }
            (33.., Some(tp)) => {
                group.read(&self.registry, &self.logs, tp);
                format!("{} reads {name}-{}", group.id, tp.index)
            }
        }
    }

    fn create(&mut self, name: &'static str) -> String {
        let topic = v1::NewTopic { name: name.into(), partitions: 2, replication_factor: 1, ..Default::default() };
        self.registry.apply(Kind::CreateTopics(v1::CreateTopics { topics: vec![topic], partitions_max: 1_000 }));
        let (topic, topic_id) = (self.logs.topic_count, self.registry.state().topic(name).expect("it is new").id);
        self.logs.topic_count += 1;
        (0..2).for_each(|index| self.add(Tp { topic, name, topic_id, index }));
        format!("{name} is created")
    }

    fn grow(&mut self, tp: Tp) -> String {
        let index = self.logs.of(tp.name).count() as i32;
        let topics = vec![v1::GrowTopic { name: tp.name.into(), partitions: index + 1, assignments: Vec::new() }];
        self.registry.apply(Kind::CreatePartitions(v1::CreatePartitions { topics, partitions_max: 1_000 }));
        self.add(Tp { index, ..tp });
        format!("{}-{index} is added", tp.name)
    }

    fn add(&mut self, tp: Tp) {
        self.logs.ends.insert(tp, 0);
        for group in self.groups.iter_mut().filter(|group| group.names.contains(tp.name)) {
            group.owed.insert(tp, 0);
        }
    }

    fn delete(&mut self, name: &str) -> String {
        let topics = vec![v1::TopicRef { name: name.into(), ..Default::default() }];
        self.registry.apply(Kind::DeleteTopics(v1::DeleteTopics { topics, ..Default::default() }));
        self.logs.ends.retain(|tp, _| tp.name != name);
        for group in &mut self.groups {
            group.owed.retain(|tp, _| tp.name != name);
            group.committed.retain(|tp| tp.name != name);
        }
        format!("{name} is deleted")
    }

    /// A group without a commit may expire, so a new one takes its place.
    fn stop_for_days(&mut self) -> String {
        self.groups.iter_mut().for_each(|group| group.stop(&mut self.registry));
        self.registry.pass_days(8);
        for group in self.groups.iter_mut().filter(|group| group.committed.is_empty()) {
            *group = Group::new(format!("{}+", group.id), group.style);
        }
        "all groups stop for eight days".to_owned()
    }

    fn check(&self) -> Result<usize, Violation> {
        let mut kept_count = 0;
        for group in &self.groups {
            for (tp, owed) in &group.owed {
                let offset = group.resume_offset(&self.registry, &self.logs, *tp);
                if offset > *owed {
                    let message = format!("{} would skip {owed}..{offset} of {}-{}", group.id, tp.name, tp.index);
                    return Err(Violation { invariant: AT_LEAST_ONCE, message });
                }
                kept_count += usize::from(offset < self.logs.ends[tp] && !group.committed.contains(tp));
            }
        }
        Ok(kept_count)
    }
}

impl Logs {
    fn of<'a>(&'a self, name: &'a str) -> impl Iterator<Item = Tp> + 'a {
        self.ends.keys().copied().filter(move |tp| tp.name == name)
    }
}

const AT_LEAST_ONCE: u8 = 60;
const TOPICS: [&str; 2] = ["orders", "refunds"];
const STEP_COUNT: usize = 150;
