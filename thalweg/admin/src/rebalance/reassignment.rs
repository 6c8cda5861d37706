//! The JSON of Kafka's `kafka-reassign-partitions`, alone or within that tool's output.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde::de::IgnoredAny;
use thalweg_client::admin::placement::{PlacementReport, PlanStep};
use thalweg_inspect::log_dirs::DirMove;
use thalweg_model::NodeId;

use crate::Notes;
use crate::failure::Failure;

/// Unknown keys are ignored, as by Kafka's tool.
#[derive(Debug, Deserialize)]
pub struct Reassignment {
    version: Option<u32>,
    partitions: Vec<Target>,
}

#[derive(Debug, Deserialize)]
struct Target {
    topic: String,
    partition: u32,
    replicas: Vec<i32>,
    log_dirs: Option<Vec<String>>,
}

impl Reassignment {
    /// `None` if `text` has no JSON object with the key `partitions`.
    pub fn find(text: &str, notes: &mut Notes) -> Result<Option<Reassignment>, String> {
        let documents = documents(text)?;
        let proposed: Vec<_> = documents.iter().filter(|(heading, _)| heading.starts_with(PROPOSED)).collect();
        let (heading, start) = match (&proposed[..], &documents[..]) {
            (_, []) => return Ok(None),
            (&[one], _) | (_, [one]) => *one,
            _ => return Err("it has several assignments; keep only the one to apply".to_owned()),
        };
        if heading.starts_with(PROPOSED) {
            notes.push("using the proposed assignment in the tool's output".to_owned());
        } else if text.contains(PROPOSED) {
            return Err("the proposed assignment is missing after its heading".to_owned());
        } else if heading.starts_with(CURRENT) {
            notes.push("using the assignment that the tool printed for a rollback".to_owned());
        }
        let found: Reassignment = first_value(text, start)?.0;
        found.check().map(|()| Some(found))
    }

    fn check(&self) -> Result<(), String> {
        if let Some(version) = self.version.filter(|version| *version != 1) {
            return Err(format!("the reassignment has version {version}, but only 1 is supported"));
        }
        let mut seen = BTreeSet::new();
        for Target { topic, partition, replicas, log_dirs } in &self.partitions {
            if !seen.insert((topic, partition)) {
                return Err(format!("{topic}-{partition} is named more than once"));
            }
            if log_dirs.as_ref().is_some_and(|dirs| dirs.len() != replicas.len()) {
                return Err(format!(
                    "{topic}-{partition} needs one entry in log_dirs for each replica, or no log_dirs"
                ));
            }
        }
        Ok(())
    }

    /// The moves from the present placement, without the partitions that are in place. `size` is what one broker copies.
    pub fn steps(
        &self,
        report: &PlacementReport,
        size: impl Fn(&str, i32, NodeId) -> u64,
    ) -> Result<Vec<PlanStep>, Failure> {
        let topics: BTreeMap<&str, _> = report.topics.iter().map(|topic| (topic.name.as_str(), topic)).collect();
        let mut steps = Vec::new();
        for Target { topic: name, partition, replicas, .. } in &self.partitions {
            let missing = |what: String| Failure::not_found(format!("{name}-{partition}: there is no {what}"));
            let topic = topics.get(name.as_str()).ok_or_else(|| missing("such topic".to_owned()))?;
            let placed = topic.partitions.get(*partition as usize);
            let placed = placed.ok_or_else(|| missing("such partition".to_owned()))?;
            if let Some(id) = replicas.iter().find(|id| report.brokers.iter().all(|broker| broker.id != **id)) {
                return Err(missing(format!("broker {id}; see `thalweg broker list`")));
            }
            if placed.replicas == *replicas && placed.adding.is_empty() && placed.removing.is_empty() {
                continue;
            }
            let mut step = PlanStep {
                topic: name.clone(),
                topic_id: topic.id.clone(),
                partition: partition.cast_signed(),
                from: placed.replicas.clone(),
                to: replicas.clone(),
                reason: "a reassignment file names it".to_owned(),
                ..PlanStep::default()
            };
            step.bytes = step.newcomers().map(|to| size(name, step.partition, NodeId(to))).fold(0, u64::saturating_add);
            steps.push(step);
        }
        Ok(steps)
    }

    /// Each replica for which the file names a directory.
    pub fn log_dirs(&self) -> Vec<DirMove> {
        let named = self.partitions.iter().flat_map(|Target { topic, partition, replicas, log_dirs }| {
            let dirs = replicas.iter().zip(log_dirs.iter().flatten()).filter(|(_, dir)| *dir != "any");
            dirs.map(move |(broker, dir)| DirMove {
                broker: *broker,
                topic: topic.clone(),
                partition: partition.cast_signed(),
                to: dir.clone(),
                ..DirMove::default()
            })
        });
        named.collect()
    }
}

/// Each object with `partitions` that starts a line: the last line of text before it, and its position.
fn documents(text: &str) -> Result<Vec<(&str, usize)>, String> {
    let (mut found, mut heading, mut start) = (Vec::new(), "", 0);
    while start < text.len() {
        let rest = text[start..].trim_start();
        start = text.len() - rest.len();
        if rest.starts_with('{') {
            let (keys, length) = first_value::<BTreeMap<String, IgnoredAny>>(text, start)?;
            found.extend(keys.contains_key("partitions").then_some((heading, start)));
            (heading, start) = ("", start + length);
        } else {
            heading = rest.lines().next().unwrap_or_default();
            start += heading.len();
        }
    }
    Ok(found)
}

/// The JSON value at `start`, and its length. An error has the line number within `text`.
fn first_value<'a, T: Deserialize<'a>>(text: &'a str, start: usize) -> Result<(T, usize), String> {
    let mut values = serde_json::Deserializer::from_str(&text[start..]).into_iter();
    let value = values.next().ok_or("the JSON is missing")?.map_err(|error| {
        let line = text[..start].matches('\n').count() + error.line();
        error.to_string().replace(&format!(" at line {} ", error.line()), &format!(" at line {line} "))
    })?;
    Ok((value, values.byte_offset()))
}

const CURRENT: &str = "Current partition replica assignment";
const PROPOSED: &str = "Proposed partition reassignment configuration";

#[cfg(test)]
mod tests {
    use thalweg_client::admin::placement::{PlacedBroker, PlacedPartition, PlacedTopic};

    use super::*;

    const NOW: &str = r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1],"log_dirs":["/d"]}]}"#;
    const NEW: &str =
        r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[2,3],"log_dirs":["any","any"]}]}"#;

    /// Each move's replicas and bytes, in a cluster where broker 1 of 3 has `t-0`.
    fn moves(text: &str) -> Result<Vec<(Vec<i32>, u64)>, String> {
        let partitions = vec![PlacedPartition { replicas: vec![1], ..PlacedPartition::default() }];
        let report = PlacementReport {
            brokers: (1..=3).map(|id| PlacedBroker { id, ..PlacedBroker::default() }).collect(),
            topics: vec![PlacedTopic { name: "t".into(), partitions, ..PlacedTopic::default() }],
            ..PlacementReport::default()
        };
        let found = Reassignment::find(text, &mut Notes::new())?.ok_or("not Kafka's")?;
        let steps = found.steps(&report, |_, _, _| 10).map_err(|failure| failure.message().to_owned())?;
        Ok(steps.into_iter().map(|step| (step.to, step.bytes)).collect())
    }

    /// The layouts are those of `--generate` and `--execute` in Kafka 4.4.
    #[test]
    fn the_tools_output_gives_the_proposed_assignment() {
        let generated = format!("{CURRENT}\n{NOW}\n\n{PROPOSED}\n{NEW}\n");
        let executed = format!("{CURRENT}\n\n{NOW}\n\nSave this to use as the --reassignment-json-file option\n");
        for text in [NEW.to_owned(), NEW.replace('{', "\r\n  {"), generated.clone(), generated + &executed] {
            assert_eq!(moves(&text), Ok(vec![(vec![2, 3], 20)]), "{text}");
        }
        assert_eq!(moves(&executed), Ok(vec![]));
    }

    #[test]
    fn a_wrong_or_ambiguous_file_is_refused() {
        for (text, expected) in [
            (format!("{NOW}\n{NEW}"), "several assignments"),
            (format!("{CURRENT}\n{NOW}\n\n{PROPOSED}\n"), "missing after its heading"),
            (format!("{CURRENT}\n{NOW}\n\n{PROPOSED}\n{}", &NEW[..40]), "at line 5 column 40"),
            (NEW.replace("replicas", "replica"), "missing field `replicas`"),
            (NEW.replace(r#""any","#, ""), "one entry in log_dirs"),
            (NEW.replace(":1,", ":2,"), "version 2"),
            (NEW.replace("2,3", "2,4"), "no broker 4"),
            (NEW.replace(":0,", ":1,"), "t-1: there is no such partition"),
            (NOW.replace("}]", r#"},{"topic":"t","partition":0,"replicas":[2]}]"#), "more than once"),
            (r#"{"version":1,"steps":[]}"#.to_owned(), "not Kafka's"),
        ] {
            let error = moves(&text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
