//! Notices that the path of a log directory has come to name another directory, as after a mount (REPLICATION G12).

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use thalweg_world::disk::Disk;

use crate::error::BrokerError;
use crate::partition::disk::log_dirs::{LogDirs, stored_identity};

/// Returns once no working directory is left at its path. The broker should then stop in order.
pub(super) async fn until_all_displaced(dirs: Arc<LogDirs>) -> io::Error {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let dirs = Arc::clone(&dirs);
        if let Ok(Err(cause)) = tokio::task::spawn_blocking(move || check(&dirs)).await {
            return cause;
        }
    }
}

/// Takes each displaced directory offline, unless that would leave none. Offline replicas count as lost, although these are whole.
/// A stop in order keeps them electable, and a broker without directories would exit anyway.
fn check(dirs: &LogDirs) -> io::Result<()> {
    let working = Vec::from_iter(dirs.all().iter().filter(|dir| !dir.is_offline()));
    let check = |path| dirs.disk().check_pinned(path).err();
    let displaced = Vec::from_iter(working.iter().filter_map(|dir| Some((dir, check(dir.path())?))));
    let is_any_left = displaced.len() < working.len();
    for (dir, cause) in displaced {
        if !is_any_left {
            return Err(cause);
        }
        dir.take_offline(&cause);
    }
    Ok(())
}

/// Runs `step`, which assumes that this broker has no data, for as long as that is true.
///
/// # Errors
/// A directory has got an identity meanwhile, as when its disk is mounted late.
pub(super) async fn while_empty<T>(
    disk: &dyn Disk,
    paths: &[PathBuf],
    step: impl Future<Output = T>,
) -> Result<T, BrokerError> {
    let check = |path: &PathBuf| match stored_identity(disk, std::slice::from_ref(path)) {
        Ok(Some(_)) => Err(io::Error::other(format!("{} {FILLED}", path.display()))),
        Ok(None) | Err(_) => Ok(()),
    };
    checking(|| paths.iter().try_for_each(check), step).await
}

/// Runs `step`, which tells the cluster about the opened directories, for as long as all are at their paths. Otherwise the broker
/// would report a disk as lost that has arrived meanwhile.
pub(super) async fn while_in_place<T>(
    disk: &dyn Disk,
    paths: &[PathBuf],
    step: impl Future<Output = T>,
) -> Result<T, BrokerError> {
    checking(|| paths.iter().try_for_each(|path| disk.check_pinned(path)), step).await
}

async fn checking<T>(check: impl Fn() -> io::Result<()>, step: impl Future<Output = T>) -> Result<T, BrokerError> {
    let check = || check().map_err(|cause| BrokerError::Recovery { reason: cause.to_string() });
    let mut step = std::pin::pin!(step);
    loop {
        check()?;
        if let Ok(value) = tokio::time::timeout(CHECK_INTERVAL, &mut step).await {
            return check().map(|()| value);
        }
    }
}

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
const FILLED: &str =
    "was empty at the start and now holds a broker's data, as after a late mount; start the node again";

#[cfg(test)]
mod tests {
    use std::fs;

    use thalweg_model::{NodeId, TopicId};
    use thalweg_world::disk::RealDisk;

    use super::*;
    use crate::partition::disk::log_dirs::Identity;

    fn open(paths: &[PathBuf]) -> LogDirs {
        let identity = Identity { cluster_id: TopicId([1; 16]).to_base64(), node_id: NodeId(1) };
        LogDirs::open(Arc::new(RealDisk), paths, &identity, &[TopicId([2; 16]), TopicId([3; 16])], 0).unwrap()
    }

    #[test]
    fn a_displaced_directory_goes_offline_unless_it_is_the_last() {
        let root = tempfile::tempdir().unwrap();
        let paths = ["a", "b"].map(|name| root.path().join(name));
        let dirs = open(&paths);
        let state = || (check(&dirs).is_ok(), dirs.offline_ids().len());
        assert_eq!(state(), (true, 0));

        fs::rename(&paths[0], root.path().join("moved-a")).unwrap();
        assert_eq!(state(), (true, 1));

        fs::rename(&paths[1], root.path().join("moved-b")).unwrap();
        assert_eq!(state(), (false, 1));
    }

    #[tokio::test]
    async fn a_disk_that_arrives_ends_the_wait_of_an_empty_broker() {
        let root = tempfile::tempdir().unwrap();
        let paths = [root.path().join("logs")];
        let waiting_for_a_coordinator = async {
            drop(open(&paths));
            std::future::pending::<()>().await;
        };

        let error = while_empty(&RealDisk, &paths, waiting_for_a_coordinator).await.unwrap_err();

        assert!(error.to_string().contains(FILLED), "{error}");
    }

    #[tokio::test]
    async fn one_displaced_directory_ends_a_start() {
        let root = tempfile::tempdir().unwrap();
        let paths = ["a", "b"].map(|name| root.path().join(name));
        let _dirs = open(&paths);
        let waiting_for_a_coordinator = async {
            fs::rename(&paths[1], root.path().join("moved")).unwrap();
            std::future::pending::<()>().await;
        };

        let error = while_in_place(&RealDisk, &paths, waiting_for_a_coordinator).await.unwrap_err();

        assert!(error.to_string().contains(&format!("{} no longer leads", paths[1].display())), "{error}");
    }
}
