//! Compares a running cluster with the `expected.json` of its archive.

use serde_json::{Value, json};
use thalweg_tests::{Cli, until_value};

use crate::data::cluster::{Released, array, object, string};

impl Released {
    pub(super) fn check(&self) {
        let topics = object(&self.expected["topics"]);
        let listed = self.json("topic list");
        let mut names: Vec<&str> = topics.keys().map(String::as_str).collect();
        names.extend(self.listed("other_topics").map(string));
        names.sort_unstable();
        assert_eq!(array(&listed).iter().map(|topic| string(&topic["topic"])).collect::<Vec<_>>(), names);
        for (topic, expected) in topics {
            let described = self.json(&format!("topic describe {topic}"));
            assert_eq!(array(&described[0]["partitions"]).len(), array(&expected["partitions"]).len(), "{topic}");
            for (key, value) in object(&expected["configs"]).iter().chain(object(&self.expected["inherited_configs"])) {
                let config = array(&described[0]["configs"]).iter().find(|config| config["name"] == **key);
                assert_eq!(config.map(|config| &config["value"]), Some(value), "{key} of {topic}");
            }
        }
        for (group, offsets) in object(&self.expected["groups"]) {
            let described = self.json(&format!("group describe {group}"));
            let partitions = array(&described[0]["partitions"]).iter();
            assert_eq!(&partitions.map(|one| one["committed_offset"].clone()).collect::<Value>(), offsets, "{group}");
        }
        self.await_copies();
        let node_count = array(&self.expected["nodes"]).len();
        for node in 1..=node_count {
            if node_count > 1 {
                self.until_ok(&format!("partition transfer-leader {} --to {node}", names.join(" ")));
            }
            self.check_records(node, topics.iter());
            self.check_outputs(node);
        }
        self.check_reports();
        self.check_access();
        self.until_ok("cluster health");
    }

    pub(super) fn check_restored(&self) {
        self.check_records(1, self.named("topics").filter(|(_, expected)| is_tiered(expected)));
        self.check_outputs(1);
    }

    /// Waits until links and uploads have reached the end of each partition.
    fn await_copies(&self) {
        for (topic, expected) in self.named("topics").filter(|(_, one)| is_tiered(one) || one["source"].is_string()) {
            let field = if is_tiered(expected) { "/tier/uploaded_end_offset" } else { "/log_end_offset" };
            for (partition, records) in array(&expected["partitions"]).iter().enumerate() {
                until_value(
                    &format!("{field} of {topic}-{partition} is {}", end_offset(records)),
                    || self.json(&format!("topic describe {topic}"))[0]["partitions"][partition].take(),
                    |described| described.pointer(field).is_some_and(|end| *end == end_offset(records)),
                );
            }
        }
    }

    fn check_records<'a>(&self, leader: usize, topics: impl Iterator<Item = (&'a String, &'a Value)>) {
        for (topic, expected) in topics {
            for (partition, records) in array(&expected["partitions"]).iter().enumerate() {
                let read =
                    self.until_ok(&format!("topic consume {topic} -p {partition} -o beginning -e -f %o|%k:%s\n"));
                let is_untrimmed = self.has_unstored_trim && topic == "trimmed" && read.starts_with("14|");
                let kept = read.lines().skip(if is_untrimmed { 7 } else { 0 });
                let read: Value = kept.map(|line| line.replacen('|', " ", 1)).collect();
                assert_eq!(&read, records, "{topic}-{partition} on node {leader}");
            }
        }
    }

    /// Waits, because the coordinator must first abort the transaction that the release left open.
    fn check_outputs(&self, leader: usize) {
        for (line, expected) in self.named("outputs") {
            until_value(
                &format!("{line} on node {leader} prints {expected}"),
                || self.until_ok(line),
                |got| *got == *expected,
            );
        }
    }

    fn check_reports(&self) {
        let queues = self
            .listed("queues")
            .map(|queue| (format!("group describe {}", string(&queue["group"])), json!([queue["counts"]])));
        for (line, expected) in self.named("reports").map(|(line, part)| (line.clone(), part.clone())).chain(queues) {
            until_value(&format!("{line} contains {expected}"), || self.json(&line), |got| contains(got, &expected));
        }
    }

    /// These commands name their own address and credentials.
    fn check_access(&self) {
        let cli = Cli::nowhere();
        for line in self.listed("allowed") {
            cli.ok(&self.located(string(line)));
        }
        for (line, reason) in self.named("refused") {
            let ran = cli.run(&self.located(line));
            assert!(ran.code != 0 && ran.err.contains(string(reason)), "{line}: {ran:?}");
        }
    }

    /// One share group delivers exactly its unfinished records, which leaves it with none.
    pub(super) fn drain_a_queue(&mut self) {
        let mut queues = self.expected.get_mut("queues").and_then(Value::as_array_mut).into_iter().flatten();
        let Some(queue) = queues.find(|queue| queue["counts"]["waiting"] != 0) else { return };
        let line = format!("topic consume {} -G {} --share -e", string(&queue["topic"]), string(&queue["group"]));
        let delivered = self.cli.ok(&line).out;
        let mut delivered: Vec<&str> = delivered.lines().collect();
        delivered.sort_unstable();
        assert_eq!(json!(delivered), queue["waiting"], "{line}");
        queue["counts"]["waiting"] = 0.into();
    }

    pub(super) fn append_to_every_partition(&mut self) {
        for (topic, expected) in self.expected["topics"].as_object_mut().expect("an object") {
            let source = expected["source"].as_str().map(Cli::at);
            let cli = source.as_ref().unwrap_or(&self.cli);
            for (partition, records) in expected["partitions"].as_array_mut().expect("an array").iter_mut().enumerate()
            {
                cli.ok_with(&format!("topic produce {topic} -p {partition} -K :"), b"new:record\n");
                let line = format!("{} new:record", end_offset(records));
                records.as_array_mut().expect("an array").push(line.into());
            }
        }
    }

    /// The elements of a list that only later releases have.
    fn listed(&self, key: &str) -> impl Iterator<Item = &Value> {
        self.expected.get(key).into_iter().flat_map(array)
    }

    /// The entries of a map that only later releases have.
    fn named(&self, key: &str) -> impl Iterator<Item = (&String, &Value)> {
        self.expected.get(key).into_iter().flat_map(object)
    }
}

fn is_tiered(topic: &Value) -> bool {
    topic["configs"]["remote.storage.enable"] == "true"
}

fn end_offset(records: &Value) -> u64 {
    let last = array(records).last().and_then(|line| string(line).split(' ').next()?.parse::<u64>().ok());
    last.map_or(0, |last| last + 1)
}

/// Whether `whole` has every field and element of `part`, at any depth.
fn contains(whole: &Value, part: &Value) -> bool {
    match (whole, part) {
        (Value::Object(_), Value::Object(part)) => part.iter().all(|(key, value)| contains(&whole[key], value)),
        (Value::Array(whole), Value::Array(part)) => {
            part.iter().all(|wanted| whole.iter().any(|found| contains(found, wanted)))
        }
        _ => whole == part,
    }
}
