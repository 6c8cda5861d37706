//! Moves between the log directories of one broker. Each broker carries out its own, without the coordinators.

mod balance;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_client::admin::placement::PlacementReport;
use thalweg_client::admin::{Admin, LogDir};
use thalweg_common::format::bytes;
use thalweg_inspect::log_dirs::{Arrival, DirMove, DirOrder, DirReport};
use thalweg_model::{ErrorCode, NodeId};

pub(crate) use self::balance::{Disk, Replica, SPREAD_PERCENT_MIN, even_out};
use crate::Notes;
use crate::broker::check_registered;
use crate::broker::obstacles::first_names;
use crate::failure::Failure;

/// Starts the moves, with one request for each broker. Those that a broker refuses join `notes`.
pub async fn start(admin: &Admin, moves: &[DirMove], notes: &mut Notes) -> Result<(), Failure> {
    for (id, moves) in by_broker(moves) {
        notes.extend(order(admin, id, &DirOrder::Move { moves }).await?);
    }
    Ok(())
}

/// The moves that bring replicas to the `wanted` directories: of those that their broker has, and of those that it is yet to get.
///
/// # Errors
/// A broker does not respond, or has no such directory.
pub async fn moves_to(admin: &Admin, wanted: &[DirMove]) -> Result<(Vec<DirMove>, Vec<DirMove>), Failure> {
    let (mut present, mut later) = (Vec::new(), Vec::new());
    for (id, wanted) in by_broker(wanted) {
        let unknown = |error| Failure::from(error).at(&format!("log_dirs names a directory of broker {id}"));
        let dirs = admin.log_dirs(NodeId(id)).await.map_err(unknown)?;
        let reports = thalweg_calls::log_dir_reports(admin, NodeId(id)).await.map_err(unknown)?.unwrap_or_default();
        let arriving = reports.iter().flat_map(|dir| &dir.arriving).map(|one| (one.topic.as_str(), one.partition));
        let (arriving, held) = (BTreeSet::from_iter(arriving), held(&dirs));
        for one in wanted {
            if dirs.iter().all(|dir| Path::new(&dir.path) != Path::new(&one.to)) {
                let paths = Vec::from_iter(dirs.iter().map(|dir| dir.path.as_str())).join(", ");
                let (tp, to) = (format!("{}-{}", one.topic, one.partition), &one.to);
                let message = format!("{tp}: broker {id} has no log directory {to}; name one of {paths}, or \"any\"");
                return Err(Failure::not_found(message));
            }
            let key = (one.topic.as_str(), one.partition);
            match held.get(&key).map(|path| (*path).to_owned()) {
                // An order for the directory that a replica is in ends its move.
                Some(from) if Path::new(&from) == Path::new(&one.to) && !arriving.contains(&key) => {}
                Some(from) => present.push(DirMove { from, ..one }),
                None => later.push(one),
            }
        }
    }
    Ok((present, later))
}

/// The directory of each replica, by topic and partition.
fn held(dirs: &[LogDir]) -> BTreeMap<(&str, i32), &str> {
    let held = dirs
        .iter()
        .flat_map(|dir| dir.partitions.keys().map(move |tp| ((tp.topic.as_str(), tp.partition.0), dir.path.as_str())));
    held.collect()
}

pub fn by_broker(moves: &[DirMove]) -> BTreeMap<i32, Vec<DirMove>> {
    let mut by_broker: BTreeMap<i32, Vec<DirMove>> = BTreeMap::new();
    moves.iter().for_each(|one| by_broker.entry(one.broker).or_default().push(one.clone()));
    by_broker
}

/// The directories of each live broker that is moving replicas between them. Brokers that do not respond, and drains that
/// have nothing to do, join `notes`.
pub async fn moving(admin: &Admin, report: &PlacementReport, notes: &mut Notes) -> BTreeMap<i32, Vec<DirReport>> {
    let ask = async |id| (id, tokio::time::timeout(PATIENCE, thalweg_calls::log_dir_reports(admin, NodeId(id))).await);
    let live = report.brokers.iter().filter(|broker| !broker.is_fenced);
    let mut moving = BTreeMap::new();
    for (id, answer) in join_all(live.map(|broker| ask(broker.id))).await {
        match answer {
            Ok(Ok(Some(dirs))) if is_moving(&dirs) => drop(moving.insert(id, dirs)),
            Ok(Ok(dirs)) => notes.extend(idle_drains(id, &dirs.unwrap_or_default())),
            Ok(Err(_)) | Err(_) => {
                notes.push(format!("broker {id} does not say whether it moves replicas between its disks"))
            }
        }
    }
    moving
}

/// A note for each directory that drains, of a broker that moves nothing. A forgotten drain would leave a disk unused.
pub(super) fn idle_drains(id: i32, dirs: &[DirReport]) -> impl Iterator<Item = String> {
    dirs.iter().filter(|dir| dir.is_draining).map(move |DirReport { path, replica_count, .. }| {
        let undrain = undrain(id, path);
        format!("{path} of broker {id} is draining, with {replica_count} replica(s) left; retire it, or end that with {undrain}")
    })
}

/// Ends the moves of all brokers. Returns whether there were any.
///
/// # Errors
/// A broker has not ended its moves. The others have.
pub async fn cancel(admin: &Admin, report: &PlacementReport, notes: &mut Notes) -> Result<bool, Failure> {
    let moving = moving(admin, report, notes).await;
    let results = join_all(moving.keys().map(|id| order(admin, *id, &DirOrder::Cancel))).await;
    for ((id, dirs), _) in moving.iter().zip(&results).filter(|(_, result)| result.is_ok()) {
        notes.push(format!("cancelled the moves between the log directories of broker {id}"));
        for DirReport { path, .. } in dirs.iter().filter(|dir| dir.is_draining) {
            notes.push(format!("{path} is still draining, so its moves start again; {} ends that", undrain(*id, path)));
        }
    }
    Failure::all(results).map(|_| !moving.is_empty())
}

pub fn is_moving(dirs: &[DirReport]) -> bool {
    dirs.iter().any(|dir| !dir.arriving.is_empty() || (dir.is_draining && dir.replica_count > dir.stuck.len() as u64))
}

/// What a broker has left to do, in one line.
pub fn progress(id: i32, dirs: &[DirReport]) -> String {
    let arriving = || dirs.iter().flat_map(|dir| &dir.arriving);
    let sum = |of: fn(&Arrival) -> u64| arriving().map(of).sum::<u64>();
    // A drain plans one move at a time.
    let draining = || dirs.iter().filter(|dir| dir.is_draining);
    let count = draining().map(|dir| dir.replica_count).sum::<u64>().max(arriving().count() as u64);
    let size_bytes = draining().map(|dir| dir.size_bytes).sum::<u64>().max(sum(|one| one.size_bytes));
    let left = bytes(size_bytes.saturating_sub(sum(|one| one.copied_bytes)));
    format!("broker {id}: {count} replica(s) and {left} left to move between its log directories")
}

/// For a broker that moves nothing any more: those of its `moves` that were not made, in words.
pub async fn missed(admin: &Admin, id: i32, moves: &[DirMove], reports: &[DirReport]) -> Result<Vec<String>, Failure> {
    let dirs = admin.log_dirs(NodeId(id)).await?;
    let held = held(&dirs);
    let stuck = reports.iter().flat_map(|dir| &dir.stuck);
    let causes = BTreeMap::from_iter(stuck.map(|one| ((one.topic.as_str(), one.partition), one.cause.as_str())));
    let missed = moves.iter().filter_map(|one| {
        let key = (one.topic.as_str(), one.partition);
        held.get(&key).filter(|path| Path::new(path) != Path::new(&one.to))?;
        let cause = causes.get(&key).copied().unwrap_or("the move was refused or cancelled");
        Some(format!("{}-{} on broker {id} ({cause})", one.topic, one.partition))
    });
    Ok(missed.collect())
}

/// Begins or ends the drain of a log directory.
pub async fn set_draining(admin: &Admin, id: i32, path: &str, is_draining: bool) -> Result<(), Failure> {
    check_registered(&admin.placement().await?, id)?;
    match order(admin, id, &DirOrder::Drain { path: path.to_owned(), is_draining }).await {
        Err(failure) if failure.error_code() == Some(ErrorCode::LogDirNotFound) => {
            let paths = Vec::from_iter(admin.log_dirs(NodeId(id)).await?.into_iter().map(|dir| dir.path));
            Err(Failure::not_found(format!("broker {id} has no log directory {path}; it has {}", paths.join(", "))))
        }
        ordered => ordered.map(drop),
    }
}

/// For a broker that moves nothing any more: the next step, if the directory that drains can be removed.
///
/// # Errors
/// It holds records.
pub fn drained(id: i32, path: &str, dirs: &[DirReport]) -> Result<String, Failure> {
    let refusal = |cause: String| Err(Failure::failed(format!("{path} of broker {id} is not empty: {cause}")));
    let Some(dir) = dirs.iter().find(|dir| Path::new(&dir.path) == Path::new(path)) else {
        return refusal("it has gone offline; see `thalweg cluster health`".to_owned());
    };
    if !dir.is_draining {
        return refusal("it has been undrained".to_owned());
    }
    if dir.replica_count > 0 {
        let stuck =
            Vec::from_iter(dir.stuck.iter().map(|one| format!("{}-{} ({})", one.topic, one.partition, one.cause)));
        let (stuck, undrain) = (first_names(&stuck), undrain(id, path));
        return refusal(format!(
            "{stuck} cannot move. Remove the cause and run this command again, or end the drain with {undrain}"
        ));
    }
    if !dir.other_folders.is_empty() {
        return refusal(format!(
            "its replicas have moved, but it keeps {}. These stray or damaged logs are lost with the directory; see \
             `thalweg broker strays {id}` and `thalweg cluster health`",
            first_names(&dir.other_folders)
        ));
    }
    Ok(format!("{path} holds no records; remove it from broker.log_dirs, restart broker {id}, and then delete it"))
}

async fn order(admin: &Admin, id: i32, order: &DirOrder) -> Result<Vec<String>, Failure> {
    let refused = thalweg_calls::order_log_dirs(admin, NodeId(id), order).await?;
    refused.ok_or_else(|| {
        Failure::failed(format!("broker {id} cannot move replicas between its disks; upgrade it to 0.8.0"))
    })
}

fn undrain(id: i32, path: &str) -> String {
    format!("`thalweg broker undrain {id} --log-dir {}`", thalweg_common::text::shell_word(path))
}

const PATIENCE: Duration = Duration::from_secs(5);
