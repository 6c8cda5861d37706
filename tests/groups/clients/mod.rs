//! The client library and the command line with consumer groups (KIP-848) and share groups.

mod consumer;
mod offsets;
mod share;

use serde_json::Value;
use thalweg_client::{Client, ClientConfig};
use thalweg_tests::{Cli, Node};

/// A node with frequent heartbeats and a topic `t`.
struct Fixture {
    node: Node,
    cli: Cli,
}

impl Fixture {
    fn start(partition_count: u32) -> Fixture {
        let node = Node::start(&[
            "group.consumer.min.heartbeat.interval.ms=50",
            "group.consumer.heartbeat.interval.ms=50",
            "group.consumer.assignment.interval.ms=0",
            "group.share.min.heartbeat.interval.ms=50",
            "group.share.heartbeat.interval.ms=50",
        ]);
        let cli = Cli::at(node.addr());
        cli.ok(&format!("topic create t -p {partition_count}"));
        Fixture { node, cli }
    }

    async fn client(&self) -> Client {
        Client::connect(ClientConfig::new(self.node.addr())).await.unwrap()
    }

    /// Writes to partition 0.
    fn produce(&self, lines: &str) {
        self.cli.ok_with("topic produce t -p 0", lines.as_bytes());
    }

    fn describe(&self) -> Value {
        self.cli.json("group describe g")[0].clone()
    }

    fn assert_lag(&self, expected: i64) {
        assert_eq!(self.describe()["total_lag"], expected);
        // A page has no lags if the coordinator takes more than 3 s.
        let metric = (0..10).find_map(|_| {
            let page = self.node.http_get("/metrics?tier=topic");
            let name = "thalweg_group_lag_records{group=\"g\",topic=\"t\"} ";
            page.lines().find_map(|line| line.strip_prefix(name)).map(str::to_owned)
        });
        assert_eq!(metric, Some(expected.to_string()));
    }

    fn assert_refused(&self, line: &str, code: i32, text: &str) {
        let ran = self.cli.run(line);
        assert!(ran.code == code && ran.err.contains(text), "{line}: exit code {}: {}", ran.code, ran.err);
    }
}
