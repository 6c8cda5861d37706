//! What the figures should reach, and which of them did.

use std::fmt::Write;

use crate::report::times;
use crate::stats::number;

/// What a figure should reach.
#[derive(Debug, PartialEq)]
pub(crate) struct Aim {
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
}

impl Aim {
    pub(crate) const STOCK_RATE: Aim = Aim { statement: "top rate: at least Kafka's", bound: Bound::TimesAtLeast(1.0) };
    pub(crate) const STOCK_RATE_GOAL: Aim =
        Aim { statement: "goal: top rate at least 1.2x Kafka's", bound: Bound::TimesAtLeast(1.2) };
    pub(crate) const STOCK_SYNCED_RATE: Aim =
        Aim { statement: "top rate: at least twice Kafka's at equal durability", bound: Bound::TimesAtLeast(2.0) };
    pub(crate) const STOCK_SCALING: Aim = Aim {
        statement: "top rate with 1,000 partitions: at least 0.7x that with 12",
        bound: Bound::TimesAtLeast(0.7),
    };
    pub(crate) const STOCK_LATENCY: Aim =
        Aim { statement: "p99 and p99.9 at 10,000 records/s: at most Kafka's", bound: Bound::TimesAtMost(1.0) };
    pub(crate) const STOCK_CPU: Aim =
        Aim { statement: "broker CPU at 10,000 records/s: at most 0.4x Kafka's", bound: Bound::TimesAtMost(0.4) };
    pub(crate) const STOCK_CPU_GOAL: Aim =
        Aim { statement: "goal: broker CPU at 10,000 records/s at most 0.3x Kafka's", bound: Bound::TimesAtMost(0.3) };
    pub(crate) const STOCK_LATENCY_SCALING: Aim =
        Aim { statement: "p99 with 1,000 partitions: at most 3x that with 12", bound: Bound::TimesAtMost(3.0) };
    pub(crate) const PIPELINES_CPU: Aim =
        Aim { statement: "log pipelines: broker CPU at most 0.5x Kafka's", bound: Bound::TimesAtMost(0.5) };
    pub(crate) const PARTITION_MEMORY: Aim =
        Aim { statement: "memory of a partition: at most 8 KiB", bound: Bound::AtMost(8.0, "KiB") };
    pub(crate) const CONNECTION_MEMORY: Aim =
        Aim { statement: "memory of an idle connection: at most 16 KiB", bound: Bound::AtMost(16.0, "KiB") };
    pub(crate) const IDLE_COORDINATOR: Aim =
        Aim { statement: "an idle coordinator: at most 2 % of a core", bound: Bound::AtMost(2.0, "%") };
    pub(crate) const NEW_TOPIC_CPU: Aim =
        Aim { statement: "one new topic: at most 10 ms of CPU on each node", bound: Bound::AtMost(10.0, "ms") };
    pub(crate) const NO_ELECTION: Aim = Aim {
        statement: "brokers that start or are scraped together cause no election",
        bound: Bound::AtMost(0.0, "elections"),
    };
    pub(crate) const TRANSACTIONS: Aim =
        Aim { statement: "transactions a second: at least 2x Kafka's", bound: Bound::TimesAtLeast(2.0) };
    pub(crate) const QUEUE_KAFKA: Aim =
        Aim { statement: "acknowledged jobs a second: at least 2x Kafka's", bound: Bound::TimesAtLeast(2.0) };
    pub(crate) const QUEUE_RABBITMQ: Aim =
        Aim { statement: "acknowledged jobs a second: at least 5x RabbitMQ's", bound: Bound::TimesAtLeast(5.0) };
    pub(crate) const COMMIT_LATENCY: Aim =
        Aim { statement: "p99 of a transaction's commit: at most Kafka's", bound: Bound::TimesAtMost(1.0) };

    fn reached(&self, value: f64) -> bool {
        match self.bound {
            Bound::TimesAtLeast(least) => value >= least,
            Bound::TimesAtMost(most) | Bound::AtMost(most, _) => value <= most,
        }
    }

    pub(crate) fn show(&self, value: f64) -> String {
        match self.bound {
            Bound::TimesAtLeast(_) | Bound::TimesAtMost(_) => times(value),
            Bound::AtMost(_, unit) => format!("{} {unit}", number(value)),
        }
    }

    /// Whether `left` is further from the aim; what was not measured is furthest.
    fn is_worse(&self, left: f64, right: f64) -> bool {
        match self.bound {
            _ if left.is_nan() => true,
            Bound::TimesAtLeast(_) => left < right,
            Bound::TimesAtMost(_) | Bound::AtMost(..) => left > right,
        }
    }
}

/// Figures that were compared with an aim.
#[derive(Debug, Default)]
pub(crate) struct Judged(Vec<(&'static Aim, String, f64)>);

impl Judged {
    pub(crate) fn add(&mut self, aim: &'static Aim, what: &str, value: f64) {
        self.0.push((aim, what.to_owned(), value));
    }

    pub(crate) fn append(&mut self, mut other: Judged) {
        self.0.append(&mut other.0);
    }

    /// One row of Markdown for each aim: the worst figure, and what else missed it.
    pub(crate) fn rows(&self) -> String {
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
