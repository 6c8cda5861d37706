//! What the figures should reach, and which of them did.

use std::fmt::Write;

use crate::report::times;
use crate::stats::number;

/// What a figure should reach.
#[derive(Debug, PartialEq)]
pub struct Aim {
    pub statement: &'static str,
    bound: Bound,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Bound {
    /// How many times as much as a peer.
    TimesAtLeast(f64),
    /// How many times as much as something else of ours, or as a peer.
    TimesAtMost(f64),
    AtMost(f64, &'static str),
    AtLeast(f64, &'static str),
}

impl Aim {
    pub const STOCK_RATE: Aim = Aim { statement: "top rate: at least Kafka's", bound: Bound::TimesAtLeast(1.0) };
    pub const STOCK_RATE_GOAL: Aim =
        Aim { statement: "goal: top rate at least 1.2x Kafka's", bound: Bound::TimesAtLeast(1.2) };
    pub const STOCK_SCALING: Aim = Aim {
        statement: "top rate with 1,000 partitions: at least 0.7x that with 12",
        bound: Bound::TimesAtLeast(0.7),
    };
    pub const STOCK_LATENCY: Aim =
        Aim { statement: "p99 and p99.9 at 10,000 records/s: at most Kafka's", bound: Bound::TimesAtMost(1.0) };
    pub const STOCK_CPU: Aim =
        Aim { statement: "broker CPU at 10,000 records/s: at most 0.4x Kafka's", bound: Bound::TimesAtMost(0.4) };
    pub const STOCK_CPU_GOAL: Aim =
        Aim { statement: "goal: broker CPU at 10,000 records/s at most 0.3x Kafka's", bound: Bound::TimesAtMost(0.3) };
    pub const STOCK_LATENCY_SCALING: Aim =
        Aim { statement: "p99 with 1,000 partitions: at most 3x that with 12", bound: Bound::TimesAtMost(3.0) };
    pub const PIPELINES_CPU: Aim =
        Aim { statement: "log pipelines: broker CPU at most 0.5x Kafka's", bound: Bound::TimesAtMost(0.5) };
    pub const SLOW_DISK: Aim =
        Aim { statement: "a slow disk, 1,000 partitions: at least 50 MB/s", bound: Bound::AtLeast(50.0, "MB/s") };
    pub const SLOW_DISK_GOAL: Aim =
        Aim { statement: "goal: the bandwidth of the slow disk", bound: Bound::TimesAtLeast(1.0) };
    pub const READERS_CPU: Aim =
        Aim { statement: "ten groups at the tail: broker CPU at most 0.5x Kafka's", bound: Bound::TimesAtMost(0.5) };
    pub const READERS_CPU_GOAL: Aim =
        Aim { statement: "goal: with ten groups, broker CPU at most 0.25x Kafka's", bound: Bound::TimesAtMost(0.25) };
    pub const REPLAY: Aim =
        Aim { statement: "producers' p99 during a replay: at most Kafka's", bound: Bound::TimesAtMost(1.0) };
    pub const REPLAY_GOAL: Aim = Aim {
        statement: "goal: producers' p99 during a replay within 1.5x of no replay",
        bound: Bound::TimesAtMost(1.5),
    };
    pub const NETWORK: Aim =
        Aim { statement: "1 ms between nodes: p99 at most Kafka's plus one sync", bound: Bound::TimesAtMost(1.0) };
    pub const NETWORK_GOAL: Aim =
        Aim { statement: "goal: with 1 ms between nodes, p99 at most Kafka's", bound: Bound::TimesAtMost(1.0) };
    pub const PARTITION_MEMORY: Aim =
        Aim { statement: "memory of a partition: at most 8 KiB", bound: Bound::AtMost(8.0, "KiB") };
    pub const CONNECTION_MEMORY: Aim =
        Aim { statement: "memory of an idle connection: at most 16 KiB", bound: Bound::AtMost(16.0, "KiB") };
    pub const RETENTION_GROUPS_CPU: Aim =
        Aim { statement: "retention.groups on 1,000 topics: at most 1% of a core", bound: Bound::AtMost(1.0, "%") };
    pub const IDLE_COORDINATOR: Aim =
        Aim { statement: "an idle coordinator: at most 2 % of a core", bound: Bound::AtMost(2.0, "%") };
    pub const NEW_TOPIC_CPU: Aim =
        Aim { statement: "one new topic: at most 10 ms of CPU on each node", bound: Bound::AtMost(10.0, "ms") };
    pub const NO_ELECTION: Aim = Aim {
        statement: "brokers that start or are scraped together cause no election",
        bound: Bound::AtMost(0.0, "elections"),
    };
    pub const TRANSACTIONS: Aim =
        Aim { statement: "transactions a second: at least 2x Kafka's", bound: Bound::TimesAtLeast(2.0) };
    pub const QUEUE_KAFKA: Aim =
        Aim { statement: "acknowledged jobs a second: at least 2x Kafka's", bound: Bound::TimesAtLeast(2.0) };
    pub const QUEUE_RABBITMQ: Aim =
        Aim { statement: "acknowledged jobs a second: at least 5x RabbitMQ's", bound: Bound::TimesAtLeast(5.0) };
    pub const RETRIES: Aim =
        Aim { statement: "jobs a second with delayed retries: at least 0.8x", bound: Bound::TimesAtLeast(0.8) };
    pub const VALIDATION_CPU: Aim =
        Aim { statement: "broker CPU with schema validation: at most 1.1x", bound: Bound::TimesAtMost(1.1) };
    pub const COMMIT_LATENCY: Aim =
        Aim { statement: "p99 of a transaction's commit: at most Kafka's", bound: Bound::TimesAtMost(1.0) };
    pub const DRAIN: Aim = Aim { statement: "a drain with a bucket: under 15 s", bound: Bound::AtMost(15.0, "s") };
    pub const DRAIN_GROWTH: Aim =
        Aim { statement: "a drain with ten times the history: at most 1.2x the time", bound: Bound::TimesAtMost(1.2) };
    pub const UPLOADS: Aim =
        Aim { statement: "producers' p99 during uploads: within 10 %", bound: Bound::TimesAtMost(1.1) };
    pub const BUCKET_REPLAY: Aim = Aim {
        statement: "one consumer with 30 ms for each GET: at least 200 MB/s",
        bound: Bound::AtLeast(200.0, "MB/s"),
    };
    pub const FETCHED_BYTES: Aim =
        Aim { statement: "a replay fetches at most 1.2x the bytes that it serves", bound: Bound::TimesAtMost(1.2) };
    pub const OBJECT_MEMORY: Aim =
        Aim { statement: "a million objects: under 10 MB on a coordinator", bound: Bound::AtMost(10.0, "MB") };
    pub const LINK_RATE: Aim =
        Aim { statement: "a link: at least 3x MirrorMaker's MB/s", bound: Bound::TimesAtLeast(3.0) };
    pub const LINK_CPU: Aim =
        Aim { statement: "a link: at most a fifth of MirrorMaker's CPU", bound: Bound::TimesAtMost(0.2) };
    pub const LINK_LAG: Aim =
        Aim { statement: "a link at 10,000 records/s: under a second behind", bound: Bound::AtMost(1000.0, "ms") };
    pub const SCHEMA_MEMORY: Aim =
        Aim { statement: "100,000 schemas: under 200 MB on a node", bound: Bound::AtMost(200.0, "MB") };
    pub const SCHEMA_LOOKUPS: Aim = Aim {
        statement: "20,000 lookups of a schema a second on one core",
        bound: Bound::AtLeast(20_000.0, "a second"),
    };
    pub const DECODED_EXPORT: Aim =
        Aim { statement: "Avro records are exported at 100 MB/s", bound: Bound::AtLeast(100.0, "MB/s") };

    fn reached(&self, value: f64) -> bool {
        match self.bound {
            Bound::TimesAtLeast(least) | Bound::AtLeast(least, _) => value >= least,
            Bound::TimesAtMost(most) | Bound::AtMost(most, _) => value <= most,
        }
    }

    pub fn show(&self, value: f64) -> String {
        match self.bound {
            Bound::TimesAtLeast(_) | Bound::TimesAtMost(_) => times(value),
            Bound::AtMost(_, unit) | Bound::AtLeast(_, unit) => format!("{} {unit}", number(value)),
        }
    }

    /// Whether `left` is further from the aim; what was not measured is furthest.
    fn is_worse(&self, left: f64, right: f64) -> bool {
        match self.bound {
            _ if left.is_nan() => true,
            Bound::TimesAtLeast(_) | Bound::AtLeast(..) => left < right,
            Bound::TimesAtMost(_) | Bound::AtMost(..) => left > right,
        }
    }
}

/// Figures that were compared with an aim.
#[derive(Debug, Default)]
pub struct Judged(Vec<(&'static Aim, String, f64)>);

impl Judged {
    pub fn add(&mut self, aim: &'static Aim, what: &str, value: f64) {
        self.0.push((aim, what.to_owned(), value));
    }

    pub fn append(&mut self, mut other: Judged) {
        self.0.append(&mut other.0);
    }

    /// One row of Markdown for each aim: the worst figure, and what else missed it.
    pub fn rows(&self) -> String {
        let mut text = String::new();
        let mut seen: Vec<&Aim> = Vec::new();
        for (aim, _, _) in &self.0 {
            if seen.contains(aim) {
                continue;
            }
            seen.push(aim);
            let of_aim: Vec<&(&Aim, String, f64)> = self.0.iter().filter(|(other, _, _)| other == aim).collect();
            let worst = of_aim.iter().fold(
                of_aim[0],
                |worst, figure| {
                    if aim.is_worse(figure.2, worst.2) { figure } else { worst }
                },
            );
            let missed_count = of_aim.iter().filter(|(_, _, value)| !aim.reached(*value)).count();
            let verdict = match (missed_count, of_aim.len()) {
                (0, _) => "met".to_owned(),
                (missed, all) if missed == all => "**missed**".to_owned(),
                (missed, all) => format!("**missed** in {missed} of {all}"),
            };
            let which = if of_aim.len() == 1 { String::new() } else { format!(", worst of {}", of_aim.len()) };
            let _ = writeln!(text, "| {} | {} ({}{which}) | {verdict} |", aim.statement, aim.show(worst.2), worst.1);
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_aim_shows_its_worst_figure_and_how_many_missed() {
        let mut judged = Judged::default();
        judged.add(&Aim::STOCK_RATE, "1 KiB", 1.7);
        judged.add(&Aim::STOCK_RATE, "200 B", 0.59);
        judged.add(&Aim::STOCK_CPU, "small", 0.2);
        let rows: Vec<String> = judged.rows().lines().map(str::to_owned).collect();
        assert!(rows[0].ends_with("| 0.590x (200 B, worst of 2) | **missed** in 1 of 2 |"), "{}", rows[0]);
        assert!(rows[1].ends_with("| 0.200x (small) | met |"), "{}", rows[1]);
    }

    #[test]
    fn a_figure_that_was_not_measured_is_a_miss() {
        for aim in [&Aim::STOCK_RATE, &Aim::PARTITION_MEMORY, &Aim::STOCK_CPU] {
            let mut judged = Judged::default();
            judged.add(aim, "measured", 1.0);
            judged.add(aim, "not", f64::NAN);
            assert!(judged.rows().contains("| - (not") || judged.rows().contains("| - KiB (not"), "{}", judged.rows());
            assert!(judged.rows().contains("**missed**"));
        }
    }
}
