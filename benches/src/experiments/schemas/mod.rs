//! The schema registry's memory and lookups, and the export of Avro records.

mod export;
mod http;
pub mod validation;

use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use rand::RngExt;
use serde_json::{Value, json};

use self::http::Http;
use super::{Bench, Node};
use crate::aims::Aim;
use crate::process::Processes;
use crate::report::{Report, Table, progress};
use crate::servers::{Cluster, Thalweg, free_addresses};
use crate::stats::{Series, number};

pub fn run(bench: &Bench, node: &Node, report: &mut Report) -> Result<()> {
    let folder = tempfile::tempdir_in(&bench.dir)?;
    let (cluster, address) = start(node, folder.path())?;
    let processes = cluster.processes();
    let count = if bench.quick { 5_000 } else { 100_000 };

    let idle_mb = settled_mb(&processes)?;
    let began = Instant::now();
    on_connections(REGISTERING_CONNECTIONS, address, |index, http| {
        for number in (0..count).filter(|number| number / VERSIONS % REGISTERING_CONNECTIONS == index) {
            http.register(&format!("topic-{}-value", number / VERSIONS), &schema(number))?;
        }
        Ok(0)
    })?;
    let registrations_per_s = count as f64 / began.elapsed().as_secs_f64();
    progress(&format!("registered {count} schemas"));
    let loaded_mb = settled_mb(&processes)?;

    let mut lookups = Series::default();
    for _ in 0..bench.runs {
        lookups.push(lookups_per_cpu_s(address, &processes, 1..count + 1, bench.scaled(LOOKUP_TIME))?);
    }
    let exports = export::measure(bench, node, &cluster.target(), address, folder.path())?;

    report.section("schemas", "Schemas");
    report.paragraph(&format!(
        "One node holds {count} Avro schemas of about {} bytes, {VERSIONS} to a subject, which {REGISTERING_CONNECTIONS} connections \
         register once. {LOOKUP_CONNECTIONS} connections then ask for random ids. {}",
        schema(count / 2 + VERSIONS / 2).to_string().len() / 10 * 10,
        exports.method
    ));
    let mut table = Table::new(&["measure", "value"]);
    for (measure, value) in [
        ("anonymous memory before the first request, MB", number(idle_mb)),
        ("anonymous memory with the schemas, MB", number(loaded_mb)),
        ("registrations/s", number(registrations_per_s)),
        ("lookups for each CPU second of the node", lookups.show()),
        ("export with `--decode`, MB/s", exports.decoded.show()),
        ("export without it, MB/s", exports.raw.show()),
    ] {
        table.row(vec![measure.to_owned(), value]);
    }
    report.table(&table);
    report.judge(&Aim::SCHEMA_MEMORY, "memory", loaded_mb);
    report.judge(&Aim::SCHEMA_LOOKUPS, "lookups", lookups.median());
    report.judge(&Aim::DECODED_EXPORT, "export", exports.decoded.median());
    cluster.kill()
}

/// A node, and the address of its registry.
fn start(node: &Node, folder: &Path) -> Result<(Cluster, SocketAddr)> {
    let address = free_addresses(1)?[0];
    let mut command = Command::new(&node.binary);
    command.env("THALWEG_SCHEMA_REGISTRY_LISTEN", address.to_string());
    Ok((Thalweg::start_as(command, folder, &[])?, address))
}

/// Each version of a subject adds an optional field to the one before.
fn schema(number: usize) -> Value {
    let (subject, version) = (number / VERSIONS, number % VERSIONS);
    let optional = |index| json!({"name": format!("field_{index}"), "type": ["null", "string"], "default": null});
    let fields: Vec<Value> = (0..6 + version).map(optional).collect();
    json!({"type": "record", "name": format!("Event{subject}"), "namespace": "com.example", "fields": fields})
}

fn lookups_per_cpu_s(address: SocketAddr, processes: &Processes, ids: Range<usize>, time: Duration) -> Result<f64> {
    let (cpu, end) = (processes.cpu()?, Instant::now() + time);
    let count = on_connections(LOOKUP_CONNECTIONS, address, |_, http| {
        let mut count = 0;
        while Instant::now() < end {
            http.send("GET", &format!("/schemas/ids/{}", rand::rng().random_range(ids.clone())), "")?;
            count += 1;
        }
        Ok(count)
    })?;
    Ok(count as f64 / processes.cpu()?.since(cpu).as_secs_f64())
}

/// Runs `work` on a thread for each connection, and adds up the results.
fn on_connections(
    count: usize,
    address: SocketAddr,
    work: impl Fn(usize, &mut Http) -> Result<u64> + Sync,
) -> Result<u64> {
    std::thread::scope(|scope| {
        let work = &work;
        let threads: Vec<_> =
            (0..count).map(|index| scope.spawn(move || work(index, &mut Http::connect(address)?))).collect();
        threads.into_iter().map(|thread| thread.join().map_err(|_| anyhow!("a connection's thread panicked"))?).sum()
    })
}

fn settled_mb(processes: &Processes) -> Result<f64> {
    std::thread::sleep(SETTLE);
    Ok(processes.memory().context("the node ended")?.anonymous as f64 / 1e6)
}

const VERSIONS: usize = 5;
const REGISTERING_CONNECTIONS: usize = 16;
const LOOKUP_CONNECTIONS: usize = 8;
const LOOKUP_TIME: Duration = Duration::from_secs(3);
/// Longer than a quiet node waits before it returns freed memory.
const SETTLE: Duration = Duration::from_secs(6);
