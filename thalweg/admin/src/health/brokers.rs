//! Health checks of brokers and their disks.

use std::time::Duration;

use thalweg_client::admin::report::{ArrivalReport, BrokerReport};
use thalweg_client::admin::{Admin, LogDir};
use thalweg_client::{ClientError, Metadata};
use thalweg_common::format::bytes;
use thalweg_inspect::health::MetadataLag;
use thalweg_model::{ErrorCode, NodeId};

use super::{ADMIN_BROKER, Check, Examination, Fault, RequestError, in_time, replicas};
use crate::commands::Commands;
use crate::rebalance::log_dirs::SPREAD_PERCENT_MIN;

pub(crate) fn controller(cluster: &Metadata, commands: &Commands) -> Check {
    let name = ADMIN_BROKER;
    match cluster.controller {
        Some(node) => Check::new(name, format!("broker {node}")),
        None => Check::new(name, "none".to_owned()).failing(
            "no broker accepts admin requests".to_owned(),
            format!("start the brokers and a majority of the coordinators: {}", commands.line("coordinator list")),
        ),
    }
}

pub(crate) fn registered(brokers: &[BrokerReport], cluster: &Metadata, commands: &Commands) -> Check {
    let (name, count) = ("every registered broker serves", brokers.len());
    let fenced: Vec<NodeId> =
        brokers.iter().filter(|broker| broker.is_fenced).map(|broker| NodeId(broker.node_id)).collect();
    if fenced.is_empty() {
        let check = Check::new(name, format!("{count} broker(s)"));
        let Some((old, new)) = cluster.brokers.keys().find_map(|id| Some((id, replacement(cluster, *id)?))) else {
            return check;
        };
        let remedy = format!(
            "if broker {new} replaces broker {old} after a lost disk, wait until it has the replicas; otherwise run {}",
            commands.line("doctor listeners")
        );
        return check.failing(format!("brokers {old} and {new} have the same address"), remedy).symptom_of(&[*old]);
    }
    let ids = fenced.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let remedies: Vec<String> = fenced.iter().map(|id| remedy_for_dead(*id, cluster, commands)).collect();
    Check::new(name, format!("{} of {count}: {ids}", fenced.len()))
        .failing(format!("{} of {count} broker(s) are down or fenced: {ids}", fenced.len()), remedies.join(". "))
        .symptom_of(&fenced)
        .tolerated_if(true)
}

/// Only a warning, because the applications may use another listener than this command.
pub(super) fn without_listener(asker: &ArrivalReport, commands: &Commands) -> Vec<Fault> {
    let warning = |id| Fault {
        problem: format!(
            "broker {id} has no listener {}, so clients of that listener cannot reach its partitions, and it was not checked",
            asker.listener
        ),
        remedy: format!(
            "restart it with that listener and the cluster's security settings, or use a listener that every broker has; \
             {} shows those of each broker",
            commands.line("doctor listeners")
        ),
    };
    asker.told.iter().filter(|told| told.address.is_none()).map(|told| warning(told.node_id)).collect()
}

/// A broker with a higher id at the address of broker `id`. It answers in place of that broker, which is not fenced yet.
pub(crate) fn replacement(cluster: &Metadata, id: NodeId) -> Option<NodeId> {
    let old = cluster.brokers.get(&id)?;
    let mut later = cluster.brokers.range(id..).skip(1);
    later.find(|(_, other)| (&other.host, other.port) == (&old.host, old.port)).map(|(id, _)| *id)
}

/// Names a drain only where it can finish: that takes a leader to copy from and a broker to copy to.
fn remedy_for_dead(id: NodeId, cluster: &Metadata, commands: &Commands) -> String {
    let held: Vec<_> =
        cluster.topics.values().flat_map(|topic| &topic.partitions).filter(|one| one.replicas.contains(&id)).collect();
    let remove = commands.line(&format!("broker remove {id}"));
    let list = commands.line("partition list --unhealthy");
    let if_lost = if held.is_empty() {
        remove
    } else if held.iter().any(|one| one.leader.is_none()) {
        format!("records may be lost with it, see {list} and docs/operate/recovery.md")
    } else if held.iter().all(|one| cluster.brokers.keys().any(|other| !one.replicas.contains(other))) {
        format!("{}, then {remove}", commands.line(&format!("broker drain {id}")))
    } else {
        format!("start an empty node with --broker-id {id}, and watch it copy with {list}")
    };
    let watch = commands.line("broker list");
    format!("start broker {id}, or read its log if it runs, and watch {watch}; only if it is gone for good: {if_lost}")
}

/// `None` unless the broker says that it has stopped serving because of its metadata lag. [`examine`] reports the other cases.
pub(crate) async fn stopped_by_lag(admin: &Admin, id: NodeId) -> Option<Check> {
    let lag = tokio::time::timeout(LAG_TIMEOUT, admin.metadata_lag(id)).await.ok()?.ok()??;
    lag.has_stopped.then(|| lagging(id, &lag))
}

fn lagging(id: NodeId, lag: &MetadataLag) -> Check {
    let seconds = lag.lag_ms / 1_000;
    let effect = if lag.has_stopped { "serves no client" } else { "enforces ACLs and settings that may be outdated" };
    Check::new("the broker's metadata is current", format!("broker {id}: {seconds} s behind"))
        .failing(
            format!("broker {id} has metadata that is {seconds} s behind the coordinators', and {effect}"),
            "read its log, and check its disks and its network path to the coordinators; restart it if the lag grows"
                .to_owned(),
        )
        .symptom_of(&[id])
}

pub(super) fn silent(id: NodeId, error: &RequestError, commands: &Commands) -> Check {
    let listeners = commands.line("doctor listeners");
    let remedy = match error.code == Some(ErrorCode::ClusterAuthorizationFailed) {
        true => "use a principal with Describe on the cluster, and give every broker the same super.users".to_owned(),
        false => format!("start it if it is down; otherwise check its log and connection limits, and run {listeners}"),
    };
    let check = Check::new("the broker answers", format!("broker {id}: {}", error.message));
    check.failing(format!("broker {id} does not respond: {}", error.message), remedy).symptom_of(&[id])
}

/// The checks that need a response from the broker itself.
pub(crate) async fn examine(admin: &Admin, id: NodeId, commands: &Commands) -> Examination {
    let mut found = Examination::default();
    let requests = async {
        let mut dirs = admin.log_dirs(id).await?;
        count_uploaded_as_free(admin, id, &mut dirs).await?;
        Ok::<_, ClientError>((
            admin.metadata_lag(id).await?,
            dirs,
            admin.broker_health(id).await?,
            replicas::checks(admin, id, commands).await?,
        ))
    };
    let (lag, dirs, health, damaged) = match in_time(requests).await {
        Ok((lag, dirs, health, damaged)) => (lag, dirs, health.unwrap_or_default(), damaged),
        Err(error) => {
            found.checks.push(silent(id, &error, commands));
            return found;
        }
    };
    found.checks.extend(lag.filter(|lag| lag.is_behind).map(|lag| lagging(id, &lag)));
    found.checks.extend(dirs.iter().map(|dir| disk(id, dir, &dirs, health.reserve_bytes, commands)));
    found.checks.extend(damaged);
    if health.is_cut_off {
        found.checks.push(
            Check::new("the broker holds its lease", format!("broker {id}"))
                .failing(
                    format!("broker {id} has lost contact with the coordinators and may have stopped serving"),
                    "restore the coordinator quorum, or this broker's network path to it".to_owned(),
                )
                .symptom_of(&[id]),
        );
    }
    if let Some(shortage) = health.shortage {
        found.checks.push(
            Check::new("the broker has space and file descriptors", format!("broker {id}: {shortage}"))
                .failing(
                    format!("broker {id} refuses writes: {shortage}"),
                    format!("free space or raise the open-file limit; {} shows both", commands.line("doctor")),
                )
                .symptom_of(&[id]),
        );
    }
    if !health.strays.is_empty() {
        let size = bytes(health.strays.iter().map(|stray| stray.size_bytes).sum());
        found.warnings.push(Fault {
            problem: format!("broker {id} keeps {size} in {} stray log(s) that no partition uses", health.strays.len()),
            remedy: format!(
                "{} lists them and shows how to delete them",
                commands.line(&format!("broker strays {id}"))
            ),
        });
    }
    found
}

/// Only if a directory looks nearly full, because the broker reads indexes for it. A broker that refuses writes all the same reports
/// a shortage.
async fn count_uploaded_as_free(admin: &Admin, id: NodeId, dirs: &mut [LogDir]) -> Result<(), ClientError> {
    let is_low = |(total, usable)| free_percent(usable, total) < FREE_PERCENT_MIN;
    if dirs.iter().filter_map(|dir| dir.total_bytes.zip(dir.usable_bytes)).any(is_low) {
        let space = thalweg_calls::tiered_space(admin, id).await?;
        for dir in dirs {
            let uploaded = space.uploaded_bytes.get(&dir.path).copied().unwrap_or(0);
            dir.usable_bytes = dir.usable_bytes.map(|usable| usable.saturating_add(uploaded));
        }
    }
    Ok(())
}

fn free_percent(usable_bytes: u64, total_bytes: u64) -> u64 {
    usable_bytes.saturating_mul(100) / total_bytes.max(1)
}

/// `all`: the directories of the broker.
fn disk(id: NodeId, dir: &LogDir, all: &[LogDir], reserve_bytes: u64, commands: &Commands) -> Check {
    let check = |state: &str| Check::new("the log directory has room", format!("broker {id} {}: {state}", dir.path));
    let subject = format!("log directory {} of broker {id}", dir.path);
    let describe = commands.line(&format!("broker describe {id}"));
    if let Some(error) = &dir.error {
        let remedy = format!("repair or replace the disk and restart the broker, then check {describe}");
        return check(&error.to_string()).failing(format!("{subject} is offline"), remedy).explaining([id]);
    }
    let Some((total, usable)) = dir.total_bytes.zip(dir.usable_bytes) else { return check("online") };
    let percent = free_percent(usable, total);
    let check = check(&format!("{percent} % free"));
    let free = bytes(usable);
    let is_full = usable < reserve_bytes;
    let problem = if is_full {
        format!("{subject} is full and refuses writes: {free} free, log.dir.reserve.bytes is {}", bytes(reserve_bytes))
    } else if percent < FREE_PERCENT_MIN || usable < reserve_bytes.saturating_add(reserve_bytes / 8) {
        // On a small disk, batches no longer fit above the reserve while that share is free.
        format!("{subject} is nearly full: {free} ({percent} %) free")
    } else {
        return check;
    };
    let look = match dir.partitions.iter().max_by_key(|(_, size)| **size) {
        Some((tp, _)) => format!(
            "for the largest see {}",
            commands.line(&format!("topic why-kept {}", thalweg_common::text::last_argument(tp.topic.as_str())))
        ),
        None => format!("see {describe}"),
    };
    let used = format!("partitions use {} of {}", bytes(dir.size_bytes()), bytes(total));
    let has_room = |other: &&LogDir| {
        let space = other.total_bytes.zip(other.usable_bytes);
        space.is_some_and(|(total, usable)| {
            usable / 2 > reserve_bytes && free_percent(usable, total) > percent + SPREAD_PERCENT_MIN
        })
    };
    let even_out =
        format!("{}, then {}", commands.line("rebalance plan --goals bytes"), commands.line("rebalance apply"));
    let remedy = match all.iter().find(has_room) {
        Some(other) => format!("{} has room; move replicas there with {even_out}", other.path),
        None => format!(
            "add or free space, or lower retention; {used}, {look}. To add a disk, list it in broker.log_dirs together with \
             the present directories, and restart the broker"
        ),
    };
    check.failing(problem, remedy).explaining(is_full.then_some(id)).tolerated_if(!is_full)
}

/// Short, because it comes before the other checks and delays the report of a broker that hangs.
const LAG_TIMEOUT: Duration = Duration::from_secs(2);
/// Below this share of the volume a disk counts as nearly full.
const FREE_PERCENT_MIN: u64 = 5;
