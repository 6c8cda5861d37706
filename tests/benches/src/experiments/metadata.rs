//! Three coordinators with the metadata of a very large cluster: idle cost, the cost of one change, and bursts of reads.

use std::fs;
use std::net::TcpListener;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::Args;
use futures_util::future::try_join_all;
use thalweg_broker::CoordinatorClient;
use thalweg_proto::v1;
use thalweg_proto::v1::admin_client::AdminClient;
use thalweg_proto::v1::group_client::GroupClient;
use tokio::time::sleep;

use super::stand_in::{PATIENCE, StandIn, check};
use super::{Bench, Node};
use crate::aims::Aim;
use crate::process::Process;
use crate::report::{Report, Table, progress};
use crate::servers::{Spawned, free_addresses, listens};

/// The size of the cluster in the experiment `metadata`.
#[derive(Args, Clone, Copy, Debug, Default)]
pub(crate) struct MetadataSize {
    /// For the experiment `metadata`: partitions, in topics of 100 with three replicas.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(100..))]
    partitions: u32,
    /// For the experiment `metadata`: committed offsets, in groups that read one topic each.
    #[arg(long, default_value_t = 2_000_000)]
    offsets: u32,
    /// For the experiment `metadata`: stand-in brokers.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u16).range(3..))]
    brokers: u16,
}

struct Site {
    client: Arc<CoordinatorClient>,
    addresses: Vec<String>,
    /// The coordinators in order of id, and later the real broker.
    nodes: Vec<Spawned>,
}

pub(super) fn run(bench: &Bench, node: &Node, report: &mut Report) -> Result<()> {
    let folder = bench.dir.join("metadata");
    fs::create_dir_all(&folder)?;
    let ports = free_addresses(2 * COORDINATORS + 2)?;
    let start = |number: usize, flags: String| {
        let mut command = Command::new(&node.binary);
        command.arg("start").arg("--data-dir").arg(folder.join(number.to_string())).args(flags.split(' '));
        command.args(["--http", &ports[COORDINATORS + 1 + number].to_string()]);
        let mut spawned = Spawned::start(command, &folder.join(format!("log-{number}")))?;
        spawned.await_ready(|| listens(ports[number]))?;
        anyhow::Ok(spawned)
    };
    let addresses: Vec<String> = ports[..COORDINATORS].iter().map(ToString::to_string).collect();
    let peers = (1..).zip(&addresses).map(|(id, address)| format!("{id}@{address}")).collect::<Vec<_>>().join(",");
    let mut nodes = Vec::new();
    for (number, address) in addresses.iter().enumerate() {
        let place = format!("--coordinator-id {} --coordinator-listen {address}", number + 1);
        nodes.push(start(number, format!("--roles coordinator {place} --coordinator-peers {peers}"))?);
    }
    let broker = format!(
        "--roles broker --broker-id {REAL_BROKER} --listen {} --coordinators {}",
        ports[COORDINATORS],
        addresses.join(",")
    );
    let mut site = Site { client: Arc::new(CoordinatorClient::new(addresses.clone())), addresses, nodes };
    tokio::runtime::Runtime::new()?.block_on(site.measure(bench.metadata, || start(COORDINATORS, broker), report))?;
    site.nodes.into_iter().try_for_each(Spawned::kill)
}

impl Site {
    async fn measure(
        &mut self,
        size: MetadataSize,
        start_broker: impl FnOnce() -> Result<Spawned>,
        report: &mut Report,
    ) -> Result<()> {
        // A coordinator fences a broker whose address refuses connections.
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let mut stand_ins = Vec::new();
        for id in 1..=i32::from(size.brokers) {
            stand_ins.push(StandIn::join(self.addresses.clone(), id, listener.local_addr()?).await?);
        }
        let (topic_count, group_count) = (size.partitions / WIDTH, size.offsets / WIDTH);
        let began = Instant::now();
        self.create_topics(topic_count).await?;
        progress(&format!("{topic_count} topics after {:.0?}", began.elapsed()));
        self.commit_offsets(topic_count, group_count).await?;
        progress(&format!("{group_count} groups after {:.0?}", began.elapsed()));

        let mut table = Table::new(&["measurement", "result"]);
        let mut row = |what: &str, result: String| table.row(vec![what.to_owned(), result]);
        let starts = self.burst(try_join_all(stand_ins.iter().map(StandIn::follow_feed))).await?;
        ensure!(
            starts.result.iter().all(|count| *count == (topic_count * WIDTH) as usize),
            "an image lacks partitions"
        );
        let scrapes = self.burst(try_join_all(stand_ins.iter().map(StandIn::scrape))).await?;
        ensure!(scrapes.result.iter().sum::<usize>() == (group_count * WIDTH) as usize, "the scrapes lack offsets");

        let began = Instant::now();
        self.nodes.push(start_broker()?);
        while self.create_small("first").await.is_err() {
            ensure!(began.elapsed() < PATIENCE, "the real broker does not become ready");
            sleep(Duration::from_millis(100)).await;
        }
        row("start of the real broker", seconds(began.elapsed()));
        sleep(SETTLE).await;

        progress("idling");
        let idle = self.cpu_during(async {
            sleep(IDLE).await;
            Ok(())
        });
        let idle = busiest_coordinator(&idle.await?) / IDLE.as_secs_f64() * 100.0;
        progress("creating topics");
        let creating = self.cpu_during(async {
            for number in 0..NEW_TOPICS {
                self.create_small(&format!("new-{number}")).await?;
                sleep(Duration::from_millis(100)).await;
            }
            sleep(Duration::from_secs(2)).await;
            Ok(())
        });
        let topic_ms: Vec<f64> = creating.await?.iter().map(|cpu| cpu * 1_000.0 / f64::from(NEW_TOPICS)).collect();
        ensure!(stand_ins.iter().all(StandIn::has_kept_lease), "a stand-in broker was fenced");

        report.section("metadata", "Metadata of a large cluster");
        report.paragraph(&format!(
            "Three coordinators hold {} partitions with three replicas, and {} offsets of {group_count} groups. {} stand-in \
             brokers send heartbeats, follow the feed and ask what a scrape asks; they store nothing. One real broker hosts \
             the new topics, which have one partition each. CPU includes the idle work of the same period.",
            topic_count * WIDTH,
            group_count * WIDTH,
            size.brokers
        ));
        let mut judged = |aim, what: &str, value| {
            report.judge(aim, what, value);
            row(what, Aim::show(aim, value));
        };
        judged(&Aim::IDLE_COORDINATOR, "idle CPU of the busiest coordinator", idle);
        judged(&Aim::NEW_TOPIC_CPU, "a new topic, on the busiest coordinator", busiest_coordinator(&topic_ms));
        judged(&Aim::NEW_TOPIC_CPU, "a new topic, on the real broker", topic_ms[COORDINATORS]);

        for (what, elections) in
            [("all stand-ins start", starts.elections), ("all stand-ins are scraped", scrapes.elections)]
        {
            report.judge(&Aim::NO_ELECTION, what, elections as f64);
            row(&format!("elections while {what}"), elections.to_string());
        }
        row("time until all stand-ins have the image", seconds(starts.took));
        row("time until all stand-ins have their offsets", seconds(scrapes.took));

        let peak_mb = |node: &Spawned| anyhow::Ok(node.process().memory()?.peak as f64 / 1e6);
        let peaks = self.nodes.iter().map(peak_mb).collect::<Result<Vec<_>>>()?;
        row("peak memory of the largest coordinator", format!("{:.0} MB", busiest_coordinator(&peaks)));
        row("peak memory of the real broker", format!("{:.0} MB", peaks[COORDINATORS]));
        report.table(&table);
        Ok(())
    }

    async fn create_topics(&self, count: u32) -> Result<()> {
        let topic = |number| v1::NewTopic {
            name: format!("topic-{number}"),
            partitions: WIDTH as i32,
            replication_factor: 3,
            ..Default::default()
        };
        for first in (0..count).step_by(AT_ONCE as usize) {
            self.create((first..count.min(first + AT_ONCE)).map(topic).collect()).await?;
        }
        Ok(())
    }

    async fn create_small(&self, name: &str) -> Result<()> {
        let assignments = vec![v1::ReplicaAssignment { partition: 0, replicas: vec![REAL_BROKER] }];
        let name = name.to_owned();
        self.create(vec![v1::NewTopic {
            name,
            partitions: -1,
            replication_factor: -1,
            assignments,
            ..Default::default()
        }])
        .await
    }

    async fn create(&self, topics: Vec<v1::NewTopic>) -> Result<()> {
        let request = &v1::CreateTopicsRequest { topics, ..Default::default() };
        let call = |channel| async move { AdminClient::new(channel).create_topics(request.clone()).await };
        self.client.call(PATIENCE, call).await?.topics.iter().try_for_each(|topic| check(topic.error.as_ref()))
    }

    async fn commit_offsets(&self, topic_count: u32, group_count: u32) -> Result<()> {
        let commit = |group: u32| {
            let topic = format!("topic-{}", group % topic_count);
            let offset =
                |partition| v1::CommitOffset { topic: topic.clone(), partition, offset: 1, ..Default::default() };
            let offsets = (0..WIDTH as i32).map(offset).collect();
            v1::GroupCommit { group_id: format!("group-{group}"), generation_id: -1, offsets, ..Default::default() }
        };
        for first in (0..group_count).step_by(AT_ONCE as usize) {
            let request =
                &v1::CommitRequest { groups: (first..group_count.min(first + AT_ONCE)).map(commit).collect() };
            let call = |channel| async move { GroupClient::new(channel).commit(request.clone()).await };
            let groups = self.client.call(PATIENCE, call).await?.groups;
            groups.iter().flat_map(|group| &group.errors).try_for_each(|error| check(Some(error)))?;
        }
        Ok(())
    }

    async fn burst<T>(&self, work: impl Future<Output = Result<T>>) -> Result<Burst<T>> {
        let (term, began) = (self.term().await?, Instant::now());
        let (result, took) = (work.await?, began.elapsed());
        // An election that the burst caused may still be under way.
        sleep(Duration::from_secs(2)).await;
        Ok(Burst { result, took, elections: self.term().await? - term })
    }

    /// The highest Raft term of any coordinator.
    async fn term(&self) -> Result<u64> {
        let mut term = 0;
        for address in &self.addresses {
            let mut client = AdminClient::connect(format!("http://{address}")).await?;
            term = term.max(client.describe_coordinators(v1::DescribeCoordinatorsRequest {}).await?.into_inner().term);
        }
        Ok(term)
    }

    /// Seconds, for each node.
    async fn cpu_during(&self, work: impl Future<Output = Result<()>>) -> Result<Vec<f64>> {
        let read = || self.nodes.iter().map(Spawned::process).map(Process::cpu).collect::<Result<Vec<_>>>();
        let before = read()?;
        work.await?;
        Ok(read()?.into_iter().zip(before).map(|(after, before)| after.since(before).as_secs_f64()).collect())
    }
}

struct Burst<T> {
    result: T,
    took: Duration,
    elections: u64,
}

fn seconds(time: Duration) -> String {
    format!("{:.1} s", time.as_secs_f64())
}

fn busiest_coordinator(values: &[f64]) -> f64 {
    values[..COORDINATORS].iter().copied().fold(0.0, f64::max)
}

const COORDINATORS: usize = 3;
const REAL_BROKER: i32 = 100_000;
/// Partitions of a topic, and offsets of a group.
const WIDTH: u32 = 100;
/// Topics or groups in one request.
const AT_ONCE: u32 = 50;
const NEW_TOPICS: u32 = 50;
const SETTLE: Duration = Duration::from_secs(8);
const IDLE: Duration = Duration::from_secs(10);
