//! What each partition and each idle connection adds to a node's memory.

use std::time::{Duration, Instant};

use anyhow::Result;
use thalweg_model::Durability;
use thalweg_wire::messages::api_versions::ApiVersionsRequest;

use super::{Bench, Node};
use crate::aims::Aim;
use crate::load::{Batch, Connection, ProduceLoad, Target, Topic, Wanted};
use crate::report::{Report, Table};
use crate::servers::Thalweg;
use crate::stats::number;

pub(super) fn run(bench: &Bench, node: &Node, report: &mut Report) -> Result<()> {
    let count = if bench.quick { 100 } else { 1_000 };
    let folder = tempfile::tempdir_in(&bench.dir)?;
    let start = |name: &str| Thalweg::start(&node.binary, &folder.path().join(name));
    let (empty, written) = partitions(&start("partitions")?.target(), count)?;
    let connected = connections(&start("connections")?.target(), count)?;
    report.section("memory", "Memory of partitions and connections");
    report.paragraph(&format!(
        "The growth of a new Thalweg node's resident memory for {count} of each, in one run. The kernel's memory for sockets and the page \
         cache are not counted."
    ));
    let mut table = Table::new(&["what", "KiB each"]);
    for (what, kib) in
        [("an empty partition", empty), ("a partition with a record", written), ("an idle connection", connected)]
    {
        table.row(vec![what.to_owned(), number(kib)]);
    }
    report.table(&table);
    report.judge(&Aim::PARTITION_MEMORY, &format!("{count} partitions with a record"), written);
    report.judge(&Aim::CONNECTION_MEMORY, &format!("{count} connections"), connected);
    Ok(())
}

/// KiB for each partition: empty, and with a record.
fn partitions(target: &Target, count: usize) -> Result<(f64, f64)> {
    let batch = Batch::of(200, 0)?;
    // What the first topic and the first request of each kind take is not the partitions'.
    Topic::create(target, "bench-first", Wanted::single(Durability::Replicated), &batch)?;
    let before = settled(target)?;
    let wanted = Wanted { partition_count: i32::try_from(count)?, ..Wanted::single(Durability::Replicated) };
    let mut topic = Topic::create_unwritten(target, "bench-partitions", wanted)?;
    let empty = settled(target)?;
    topic.await_leaders(target, wanted.partition_count)?;
    let load = ProduceLoad {
        partitions_per_request: wanted.partition_count.min(PARTITIONS_PER_REQUEST),
        ..ProduceLoad::one_request_each(&batch, wanted.partition_count)
    };
    topic.await_writable(&load)?;
    let written = settled(target)?;
    let each = |after: u64| (after as f64 - before as f64) / 1024.0 / count as f64;
    Ok((each(empty), each(written)))
}

/// KiB for each connection.
fn connections(target: &Target, count: usize) -> Result<f64> {
    Connection::open(target.address)?.call(&ApiVersionsRequest::default(), 0)?;
    let before = settled(target)?;
    let mut open = Vec::with_capacity(count);
    for _ in 0..count {
        let mut connection = Connection::open_small(target.address)?;
        connection.call(&ApiVersionsRequest::default(), 0)?;
        open.push(connection);
    }
    let after = settled(target)?;
    Ok((after as f64 - before as f64) / 1024.0 / open.len() as f64)
}

/// Resident bytes, once they have hardly changed for a while. (A JVM's never stand still.)
fn settled(target: &Target) -> Result<u64> {
    let began = Instant::now();
    let mut last = target.processes.memory()?.resident;
    let mut unchanged = 0;
    while unchanged < SETTLED_SECONDS && began.elapsed() < SETTLED_WITHIN {
        std::thread::sleep(Duration::from_secs(1));
        let now = target.processes.memory()?.resident;
        unchanged = if now.abs_diff(last) <= last / 1_000 { unchanged + 1 } else { 0 };
        last = now;
    }
    Ok(last)
}

const PARTITIONS_PER_REQUEST: i32 = 1_000;
/// Longer than Thalweg, when it has become quiet, waits before it gives memory back.
const SETTLED_SECONDS: u32 = 5;
const SETTLED_WITHIN: Duration = Duration::from_secs(20);
