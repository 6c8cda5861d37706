//! The cost of TLS, logins and ACLs, and the accuracy of quotas.

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use thalweg_model::acl::{Operation, PatternType, Permission, ResourceType};
use thalweg_model::quota::{QuotaEntity, QuotaKey};
use thalweg_security::sasl::SaslMechanism;
use thalweg_wire::messages::alter_client_quotas::{EntityData, OpData, QuotaAlteration};
use thalweg_wire::messages::create_acls::AclCreation;
use thalweg_wire::messages::produce::{PartitionProduceData, TopicProduceData};
use thalweg_wire::messages::{AlterClientQuotasRequest, CreateAclsRequest, ProduceRequest};

use super::figures::Throughput;
use super::{Bench, Node, in_turn};
use crate::aims::Aim;
use crate::load::{Batch, Connection, ConsumeLoad, Limits, Login, Outcome, ProduceLoad, Topic, consume, produce};
use crate::report::{Report, Table, progress};
use crate::servers::Secured;
use crate::stats::{Series, number, quantile};

pub fn run(bench: &Bench, node: &Node, report: &mut Report) -> Result<()> {
    report.section("security", "TLS, logins, ACLs and quotas");
    report.paragraph(
        "Each system is one node. Clients use TLS 1.3 with a P-256 certificate and log in with SCRAM-SHA-256. Records have \
         200 bytes, and no acknowledgement waits for the disk.",
    );
    let folder = tempfile::tempdir_in(&bench.dir)?;
    let start = |name: &str, settings: &[&str]| Secured::thalweg(&node.binary, &folder.path().join(name), settings);
    if bench.wants("tls") {
        let mut servers = vec![start("tls", &[])?];
        for other in &bench.others {
            let mut server = Secured::thalweg(&other.binary, &folder.path().join(&other.name), &[])?;
            server.target.name.clone_from(&other.name);
            servers.push(server);
        }
        if let Ok(kafka) = bench.software.get("kafka") {
            servers.push(Secured::kafka(kafka, &folder.path().join("kafka"))?);
        }
        throughput(bench, &servers, report)?;
        login_burst(bench, &servers, report)?;
        servers.into_iter().try_for_each(|server| server.cluster.kill())?;
    }
    if bench.wants("idle") {
        idle_memory(bench, &start("idle", &[])?, report)?;
    }
    if bench.wants("acls") {
        let authorizer = ["authorizer.enable=true", "super.users=User:ANONYMOUS"];
        acls(bench, &[start("open", &[])?, start("acls", &authorizer)?], report)?;
    }
    if bench.wants("quotas") {
        quotas(bench, &start("quotas", &[])?, report)?;
    }
    Ok(())
}

fn throughput(bench: &Bench, servers: &[Secured], report: &mut Report) -> Result<()> {
    let warm_up_count = if bench.quick { 1 } else { 15 };
    let mut table = Table::new(&["load", "system", "MB/s", "broker CPU s per GB"]);
    for batch_kib in [16, 128] {
        let batch = Batch::of(RECORD_BYTES, batch_kib << 10)?;
        let measure = |server: &Secured| -> Result<[Outcome; 2]> {
            progress(&format!("TLS on {}, batches of {batch_kib} KiB", server.target.name));
            let topic = server.topic(TOPIC, 1, &batch)?;
            let outcomes =
                [write(server, &topic, &batch, bench.limits())?, read(server, &topic, bench.limits().duration)?];
            topic.delete(&server.target)?;
            Ok(outcomes)
        };
        for server in servers {
            (0..if server.target.is_thalweg { 1 } else { warm_up_count })
                .try_for_each(|_| measure(server).map(drop))?;
        }
        let mut all = vec![<[Throughput; 2]>::default(); servers.len()];
        for run in 0..bench.runs {
            in_turn(run, servers.iter().zip(&mut all), |(server, figures)| {
                figures.iter_mut().zip(measure(server)?).for_each(|(figure, outcome)| figure.add_load(&outcome, 1));
                Ok(())
            })?;
        }
        for (index, direction) in ["produce", "consume"].into_iter().enumerate() {
            let load = format!("{direction}, {batch_kib} KiB batches");
            for (server, figures) in servers.iter().zip(&all) {
                let Throughput { mb_per_s, server_cpu_s_per_gb: cpu, .. } = &figures[index];
                table.row(vec![load.clone(), server.target.name.clone(), mb_per_s.show(), cpu.show()]);
                if !server.target.is_thalweg {
                    report.judge(&Aim::TLS_CPU, &load, cpu.median() / all[0][index].server_cpu_s_per_gb.median());
                }
            }
        }
    }
    report.paragraph(&format!(
        "**Throughput.** One connection produces with 5 requests in flight, then fetches 1 MiB at a time. Kafka first runs each \
         load {warm_up_count} times."
    ));
    report.table(&table);
    Ok(())
}

fn login_burst(bench: &Bench, servers: &[Secured], report: &mut Report) -> Result<()> {
    let batch = Batch::of(RECORD_BYTES, 0)?;
    let limits = Limits { duration: bench.limits().duration * if bench.quick { 1 } else { 3 }, bytes: u64::MAX };
    let probe = ProduceLoad { limits, timed: true, ..ProduceLoad::one_request_each(&batch, 1) };
    let mut table = Table::new(&["system", "burst", "logins a second", "p50, ms", "p99, ms", "longest, ms"]);
    for server in servers {
        progress(&format!("logins on {}", server.target.name));
        let topic = server.topic(TOPIC, 1, &batch)?;
        let measure = |mechanism: Option<SaslMechanism>| {
            let login = mechanism.map(|mechanism| Login { mechanism, ..server.login.clone() });
            during_logins(login.as_ref(), || produce(&server.target, &topic, &probe))
        };
        // A warm-up.
        measure(Some(server.login.mechanism))?;
        // Kafka does not hash PLAIN passwords.
        let plain = server.target.is_thalweg.then_some(Some(SaslMechanism::Plain));
        for mechanism in [None, Some(server.login.mechanism)].into_iter().chain(plain) {
            let (mut outcome, rate) = measure(mechanism)?;
            let latencies = [500, 990, 1_000].map(|per_mille| quantile(&mut outcome.latencies_us, per_mille) / 1e3);
            let burst = mechanism.map_or("none", SaslMechanism::name);
            let labels = [server.target.name.clone(), burst.to_owned(), number(rate)];
            table.row(labels.into_iter().chain(latencies.map(number)).collect());
            if mechanism.is_some() && server.target.name == servers[0].target.name {
                report.judge(&Aim::LOGIN_BURST, burst, latencies[2]);
            }
        }
        topic.delete(&server.target)?;
    }
    report.paragraph(&format!(
        "**A burst of logins.** One client produces a record at a time for {:?} while {LOGIN_THREADS} threads on the same \
         processors connect, log in and disconnect. With PLAIN the broker hashes each password.",
        limits.duration
    ));
    report.table(&table);
    Ok(())
}

/// Also returns the logins per second.
fn during_logins(login: Option<&Login>, load: impl FnOnce() -> Result<Outcome>) -> Result<(Outcome, f64)> {
    let (began, ended) = (Instant::now(), std::sync::OnceLock::new());
    let repeat = |login: &Login| {
        (0..u32::MAX)
            .take_while(|_| ended.get().is_none())
            .map(|_| login.connect(1_024).map(|_| 1.0))
            .sum::<Result<f64>>()
    };
    std::thread::scope(|scope| {
        let logins = std::iter::repeat_n(login, LOGIN_THREADS).flatten();
        let threads: Vec<_> = logins.map(|login| scope.spawn(move || repeat(login))).collect();
        let outcome = load();
        ended.get_or_init(|| ());
        let mut count = 0.0;
        for thread in threads {
            count += thread.join().map_err(|_| anyhow!("a login thread panicked"))??;
        }
        Ok((outcome?, count / began.elapsed().as_secs_f64()))
    })
}

fn idle_memory(bench: &Bench, server: &Secured, report: &mut Report) -> Result<()> {
    let (count, batch) = (if bench.quick { 200 } else { 2_000 }, Batch::of(RECORD_BYTES, 64 << 10)?);
    let name = server.topic(TOPIC, 1, &batch)?.name;
    let partition_data = vec![PartitionProduceData { index: 0, records: Some(batch.bytes) }];
    let topic_data = vec![TopicProduceData { name, partition_data, ..Default::default() }];
    let request = ProduceRequest { acks: 1, timeout_ms: 30_000, topic_data, ..Default::default() };
    let open = || {
        let mut connection = server.login.connect(1_024)?;
        ensure!(connection.call(&request, 9)?.responses[0].partition_responses[0].error_code == 0, "Produce failed");
        Ok(connection)
    };
    open()?;
    let before = server.target.processes.memory()?.anonymous;
    let connections = (0..count).map(|_| open()).collect::<Result<Vec<Connection>>>()?;
    let grown = server.target.processes.memory()?.anonymous.saturating_sub(before);
    let kib = grown as f64 / 1_024.0 / connections.len() as f64;
    report.judge(&Aim::TLS_CONNECTION_MEMORY, &format!("{count} connections"), kib);
    report.paragraph(&format!(
        "**Idle connections.** {count} connections each log in and produce 64 KiB. Thalweg grows by {} KiB for each.",
        number(kib)
    ));
    Ok(())
}

/// The second server has an authorizer.
fn acls(bench: &Bench, servers: &[Secured; 2], report: &mut Report) -> Result<()> {
    for first in (0..10_000).step_by(1_000) {
        let request = CreateAclsRequest { creations: (first..first + 1_000).map(acl).collect() };
        let results = Connection::open(servers[1].target.address)?.call(&request, 3)?.results;
        ensure!(results.iter().all(|result| result.error_code == 0), "cannot create the ACLs: {:?}", results.first());
    }
    let mut table = Table::new(&["produce requests", "no authorizer", "10,000 ACLs"]);
    for (load, batch_bytes) in [("one record", 0), ("16 KiB", 16 << 10)] {
        progress(&format!("ACLs, {load}"));
        let (batch, mut all) = (Batch::of(RECORD_BYTES, batch_bytes)?, <[Series; 2]>::default());
        for run in 0..2 * bench.runs {
            in_turn(run, servers.iter().zip(&mut all), |(server, series)| {
                let topic = server.topic(TOPIC, 1, &batch)?;
                let outcome = write(server, &topic, &batch, bench.limits())?;
                series.push(outcome.server_cpu.as_secs_f64() * 1e6 / outcome.request_count as f64);
                topic.delete(&server.target)
            })?;
        }
        table.row(vec![load.to_owned(), all[0].show(), all[1].show()]);
        report.judge(&Aim::ACL_CPU, load, all[1].median() / all[0].median());
    }
    report.paragraph(
        "**ACLs.** Thalweg's CPU time per request, in µs. Half of the ACLs are prefixed. A tenth belong to the client, and \
         another tenth give other users access to its topic.",
    );
    report.table(&table);
    Ok(())
}

/// Number 0 admits the load.
fn acl(number: u32) -> AclCreation {
    let pattern = if number % 20 < 10 { PatternType::Prefixed } else { PatternType::Literal };
    AclCreation {
        resource_type: ResourceType::Topic.code(),
        resource_name: if number == 0 || number % 10 == 1 { TOPIC.to_owned() } else { format!("bench-{number}") },
        resource_pattern_type: pattern.code(),
        principal: if number.is_multiple_of(10) { format!("User:{}", Login::USER) } else { format!("User:{number}") },
        host: "*".to_owned(),
        operation: Operation::Write.code(),
        permission_type: Permission::Allow.code(),
    }
}

fn quotas(bench: &Bench, server: &Secured, report: &mut Report) -> Result<()> {
    let (batch, duration) = (Batch::of(RECORD_BYTES, 16 << 10)?, Duration::from_secs(if bench.quick { 2 } else { 6 }));
    let mut table = Table::new(&["load", "quota, MB/s", "reached, MB/s"]);
    for (mb_per_s, connection_count) in [(1.0, 1), (20.0, 4)] {
        let topic = server.topic(TOPIC, connection_count, &batch)?;
        for (direction, key) in [("produce", QuotaKey::ProducerByteRate), ("consume", QuotaKey::ConsumerByteRate)] {
            set_quota(server, key, mb_per_s * 1e6)?;
            let measure = |duration| match key == QuotaKey::ProducerByteRate {
                true => write(server, &topic, &batch, Limits { duration, bytes: u64::MAX }),
                false => read(server, &topic, duration),
            };
            measure(Duration::from_millis(500))?;
            let outcome = measure(duration)?;
            let bytes = outcome.record_count / batch.record_count * batch.bytes.len() as u64;
            let reached = crate::stats::mb_per_s(bytes, outcome.elapsed.as_secs_f64());
            let load = format!("{direction}, connections: {connection_count}");
            report.judge(&Aim::QUOTA, &load, (reached / mb_per_s - 1.0).abs() * 100.0);
            table.row(vec![load, number(mb_per_s), number(reached)]);
        }
        topic.delete(&server.target)?;
    }
    report.paragraph(&format!(
        "**Quotas.** Clients that ignore `throttle_time_ms` share one user's quota on Thalweg. They use up the saved burst, \
         then connect again and run for {duration:?}. Here MB/s counts whole batches."
    ));
    report.table(&table);
    Ok(())
}

fn set_quota(server: &Secured, key: QuotaKey, value: f64) -> Result<()> {
    let entity = vec![EntityData::new((QuotaEntity::USER, Some(Login::USER)))];
    let ops = vec![OpData { key: key.name().to_owned(), value, remove: false }];
    let request = AlterClientQuotasRequest { entries: vec![QuotaAlteration { entity, ops }], validate_only: false };
    let results = Connection::open(server.target.address)?.call(&request, 1)?.entries;
    ensure!(results.iter().all(|result| result.error_code == 0), "cannot set the quota: {results:?}");
    Ok(())
}

/// With as many connections as the topic has partitions, as [`read`].
fn write(server: &Secured, topic: &Topic, batch: &Batch, limits: Limits) -> Result<Outcome> {
    let load = ProduceLoad::one_request_each(batch, topic.leaders.len().try_into()?);
    produce(&server.target, topic, &ProduceLoad { in_flight: 5, limits, ..load })
}

fn read(server: &Secured, topic: &Topic, duration: Duration) -> Result<Outcome> {
    let load = ConsumeLoad {
        max_bytes: 1 << 20,
        connection_count: topic.leaders.len(),
        end_offset: topic.end_offset()?,
        value_bytes_per_record: RECORD_BYTES as u64,
        duration,
    };
    consume(&server.target, topic, &load)
}

const TOPIC: &str = "bench-secured";
const RECORD_BYTES: usize = 200;
const LOGIN_THREADS: usize = 32;
