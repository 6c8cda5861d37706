//! What the objects in a bucket cost a coordinator.

use std::net::TcpListener;
use std::ops::Range;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures_util::future::try_join_all;
use thalweg_broker::shell::coordinators::CoordinatorClient;
use thalweg_proto::v1::admin_client::AdminClient;
use thalweg_proto::v1::tiering_client::TieringClient;
use thalweg_proto::{BUCKET_URL_KEY, v1};
use thalweg_world::Clock;

use super::MIB;
use crate::aims::Aim;
use crate::experiments::stand_in::{PATIENCE, StandIn, check};
use crate::experiments::{Bench, Node};
use crate::process::Process;
use crate::report::{Report, Table, progress};
use crate::servers::{Spawned, free_addresses, listens};
use crate::stats::number;

pub fn run(bench: &Bench, node: &Node, report: &mut Report) -> Result<()> {
    let (folder, ports) = (tempfile::tempdir_in(&bench.dir)?, free_addresses(2)?);
    let mut command = Command::new(&node.binary);
    command.args(["start", "--roles", "coordinator", "--data-dir"]).arg(folder.path().join("data"));
    command.args(["--coordinator-listen", &ports[0].to_string(), "--http", &ports[1].to_string()]);
    let mut coordinator = Spawned::start(command, &folder.path().join("log"))?;
    coordinator.await_ready(|| listens(ports[0]))?;
    let commits: &[u64] = if bench.quick { &[0, 1, 10] } else { &[0, 1, 100, 1000] };
    let url = format!("file://{}/unused", folder.path().canonicalize()?.display());
    let measured = measure(ports[0].to_string(), coordinator.process(), url, commits);
    let sizes = tokio::runtime::Runtime::new()?.block_on(measured)?;

    report.section("objects", "A million objects");
    report.paragraph(&format!(
        "A stand-in broker commits the uploads of {PARTITION_COUNT} partitions to one coordinator, {PARTITIONS_PER_CALL} in each call, \
         and stores no objects. Memory is read in one run, after {} s without uploads.",
        SETTLE.as_secs()
    ));
    let mut table = Table::new(&["objects", "anonymous memory, MB", "metadata backup, MB"]);
    let object_count = |commit: u64| commit * u64::from(PARTITION_COUNT.unsigned_abs());
    for (commit, (memory, backup)) in commits.iter().zip(&sizes) {
        table.row(vec![object_count(*commit).to_string(), number(*memory), number(*backup)]);
    }
    report.table(&table);
    let (first, last) = (sizes[0], sizes[sizes.len() - 1]);
    report.judge(&Aim::OBJECT_MEMORY, "memory", last.0 - first.0);
    report.judge(&Aim::OBJECT_MEMORY, "backup", last.1 - first.1);
    coordinator.kill()
}

/// The coordinator's memory and the size of its backup in MB, once each partition has reached each of `commits`.
async fn measure(address: String, process: Process, url: String, commits: &[u64]) -> Result<Vec<(f64, f64)>> {
    // A coordinator fences a broker whose address refuses connections.
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let broker = StandIn::join(vec![address.clone()], 1, listener.local_addr()?).await?;
    let client = CoordinatorClient::new(vec![address]);
    let topic_id = create_topic(&client, url).await?;
    broker.follow_feed().await?;
    let (mut sizes, mut reached) = (Vec::new(), 0);
    for commit in commits.iter().copied() {
        let firsts = (0..PARTITION_COUNT).step_by(PARTITIONS_PER_CALL as usize);
        try_join_all(firsts.map(|first| upload(&broker, &topic_id, first, reached + 1..commit + 1))).await?;
        reached = commit;
        progress(&format!("each partition has {commit} objects"));
        tokio::time::sleep(SETTLE).await;
        sizes.push((process.memory()?.anonymous as f64 / 1e6, backup_bytes(&client).await? as f64 / 1e6));
    }
    ensure!(broker.has_kept_lease(), "the stand-in broker was fenced");
    Ok(sizes)
}

/// Names and claims the bucket first. Returns the id of the tiered topic.
async fn create_topic(client: &CoordinatorClient, url: String) -> Result<Bytes> {
    let set =
        |key: &str, value: &str| v1::ConfigChange { key: key.into(), value: Some(value.into()), ..Default::default() };
    let changes = vec![set(BUCKET_URL_KEY, &url), set("log.remote.storage.enable", "true")];
    let resources = vec![v1::ConfigResource { kind: BROKER_RESOURCE, changes, ..Default::default() }];
    let request = &v1::AlterConfigsRequest { resources, ..Default::default() };
    let call = |channel| async move { AdminClient::new(channel).alter_configs(request.clone()).await };
    client.call(PATIENCE, call).await?.resources.iter().try_for_each(|one| check(one.error.as_ref()))?;

    let request = &v1::BucketClaim { owner: OWNER, life: 0, url };
    let call = |channel| async move { TieringClient::new(channel).claim_bucket(request.clone()).await };
    check(client.call(PATIENCE, call).await?.error.as_ref())?;

    let topic = v1::NewTopic {
        name: "objects".into(),
        partitions: PARTITION_COUNT,
        replication_factor: 1,
        ..Default::default()
    };
    let request = &v1::CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    let call = |channel| async move { AdminClient::new(channel).create_topics(request.clone()).await };
    let created = client.call(PATIENCE, call).await?.topics.pop().context("no topic was created")?;
    check(created.error.as_ref()).map(|()| created.topic_id)
}

/// Commits one object after another for the partitions of one call.
async fn upload(broker: &StandIn, topic_id: &Bytes, first: i32, commits: Range<u64>) -> Result<()> {
    for commit in commits {
        let kind = Some(v1::head_change::Kind::Upload(object(commit)));
        let change =
            |partition| v1::HeadChange { topic_id: topic_id.clone(), partition, leader_epoch: 0, kind: kind.clone() };
        broker.commit_heads((first..first + PARTITIONS_PER_CALL).map(change).collect()).await?;
    }
    Ok(())
}

/// An object of 32 MiB with records of 1 KiB.
fn object(commit: u64) -> v1::HeadUpload {
    let (data_bytes, now) = (32 * MIB, Clock::real().wall().0);
    let end_of = |commit: u64| (commit * data_bytes / 1024) as i64;
    let (base_offset, end_offset) = (end_of(commit - 1), end_of(commit));
    let newest = v1::ObjectEntry {
        id: Some(v1::ObjectId { owner: OWNER, commit, attempt: commit, random: rand::random(), ..Default::default() }),
        base_offset,
        end_offset,
        bytes_before: (commit - 1) * data_bytes,
        data_bytes,
        footer_bytes: 10_000,
        footer_crc: rand::random(),
        max_timestamp: now,
        expiry_time_ms: now,
        uploaded_at_ms: now,
    };
    let head = v1::BucketHead {
        end_offset,
        commit,
        newest: Some(newest),
        uploaded_bytes: commit * data_bytes,
        max_timestamp: now,
        expiry_time_ms: now,
        ..Default::default()
    };
    v1::HeadUpload { head: Some(head), base_offset, replaces: false }
}

async fn backup_bytes(client: &CoordinatorClient) -> Result<usize> {
    let call = |channel| async move { TieringClient::new(channel).backup_for_bucket(v1::BackupRequest {}).await };
    let (mut parts, mut bytes) = (client.call(PATIENCE, call).await?, 0);
    while let Some(part) = parts.message().await? {
        bytes += part.bytes.len();
    }
    Ok(bytes)
}

const PARTITION_COUNT: i32 = 1_000;
const PARTITIONS_PER_CALL: i32 = 20;
const OWNER: u64 = 1;
/// Kafka's number for the configuration of brokers.
const BROKER_RESOURCE: i32 = 4;
/// Longer than a quiet node waits before it returns freed memory.
const SETTLE: Duration = Duration::from_secs(5);
