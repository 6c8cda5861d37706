//! Lets a removed node join again as an empty one, for orchestrators that reuse its name and its volume.
//!
//! The instance that was removed must stay out until its orchestrator deletes it, so only another `--instance` rejoins.
//! Each role starts anew once the cluster has refused it, and its data is moved aside, never deleted.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use futures_util::future::join_all;
use thalweg_proto::dismissal::Dismissal;
use thalweg_world::lasting::Lasting;
use thalweg_world::{Clock, fs};
use tokio::time::sleep;
use tracing::{error, info, warn};

use crate::node::config::instance::{InstanceFile, Refused, change_peer_id, raise_coordinator_id};
use crate::node::config::{NodeConfig, Role, log_dirs};
use crate::node::data_dir::coordinator::CoordinatorDir;
use crate::node::identity;
use crate::node::recovery::rebuild;

/// Stores `dismissal` for the next start if it reports this node's removal, and returns whether it did.
pub(super) fn note_removal(config: &NodeConfig, dismissal: Dismissal) -> bool {
    let Some(refused) = refused_part(config, dismissal) else { return false };
    let stored = InstanceFile::load(&config.data_dir)
        .and_then(|file| InstanceFile { removed: Some(refused), ..file }.store(&config.data_dir));
    stored.inspect_err(|cause| error!("{cause:#}")).is_ok()
}

/// At a start: gives a removed role empty data. An interrupted attempt is repeated. Never returns in the instance that was removed.
///
/// # Errors
/// The disk's.
pub(super) async fn resume(config: &mut NodeConfig) -> Result<()> {
    let mut file = InstanceFile::load(&config.data_dir)?;
    let Some(refused) = file.removed.take().filter(|_| config.instance.is_some()) else { return Ok(()) };
    if file.member == config.instance {
        // An exit would be a crash loop, and Helm fails an upgrade that sees one.
        return super::removal::stay_out(config, REMOVED).await;
    }
    match refused {
        // If the broker was removed too, its registration with the next certificate is refused.
        Refused::Certificate => {
            let certificate = identity::certificate_path(config);
            if fs::metadata(&certificate).is_ok() {
                fs::remove_file(&certificate).with_context(|| format!("cannot delete {}", certificate.display()))?;
            }
            info!("this broker's certificate was revoked, and is replaced");
        }
        Refused::Broker => {
            for dir in log_dirs(config) {
                move_aside(&dir).with_context(|| format!("cannot move {} aside", dir.display()))?;
            }
            info!(
                "this broker was removed, and joins again without its logs; you may delete the *.removed-* directories"
            );
        }
        Refused::Coordinator => {
            CoordinatorDir::new(&config.data_dir)
                .replace(|_| Ok(()))
                .context("cannot replace the coordinator's store")?;
            file.coordinator_id_offset = file.coordinator_id_offset.saturating_add(ID_STEP);
            raise_coordinator_id(&mut config.coordinator, ID_STEP);
            info!(id = config.coordinator.id, "this coordinator was removed, and joins again under a new id");
        }
    }
    file.store(&config.data_dir)
}

/// Gives each configured peer that has joined again the id that it has now. A node with an empty store would ignore it otherwise.
///
/// # Errors
/// The peers are malformed.
pub(super) async fn adopt_peer_ids(config: &mut NodeConfig) -> Result<()> {
    if config.instance.is_none() {
        return Ok(());
    }
    let (own, tls) = (config.coordinator.number(), config.tls.as_ref());
    let others = config.coordinator.parsed_peers()?.into_iter().filter(|peer| peer.id != own);
    let surveys = others.map(|peer| async move { (peer.id, rebuild::survey(&BTreeSet::from([peer]), tls).await) });
    let surveyed = join_all(surveys).await;
    for (configured, responses) in surveyed {
        for id in responses.into_iter().flatten().map(|peer| peer.node.id) {
            if id.checked_sub(configured).is_some_and(|rise| rise.is_multiple_of(ID_STEP)) {
                change_peer_id(&mut config.coordinator, configured, id);
            }
        }
    }
    Ok(())
}

/// Records that this instance is a member. Its broker has registered.
pub(super) async fn record_membership(config: NodeConfig) {
    if config.instance.is_none() {
        return;
    }
    let record = || -> Result<()> {
        let stored = InstanceFile::load(&config.data_dir)?;
        let file = InstanceFile { member: config.instance.clone(), removed: None, ..stored.clone() };
        if file == stored { Ok(()) } else { file.store(&config.data_dir) }
    };
    while config.has_role(Role::Coordinator) && !is_listed(&config).await {
        sleep(POLL_INTERVAL).await;
    }
    let failures = Lasting::new();
    while let Err(cause) = tokio::task::block_in_place(record) {
        if let Some(lasted_seconds) = failures.failed() {
            warn!(lasted_seconds, "{cause:#}");
        }
        sleep(WRITE_RETRY_INTERVAL).await;
    }
}

/// Whether a confirmed leader lists this coordinator. The node's own store may be older than its removal.
async fn is_listed(config: &NodeConfig) -> bool {
    let peers = config.coordinator.parsed_peers().unwrap_or_default().into_iter().collect();
    let surveyed = rebuild::survey(&peers, config.tls.as_ref()).await;
    let memberships =
        surveyed.into_iter().flatten().filter(|peer| peer.has_quorum).filter_map(|peer| peer.node.membership);
    peers.is_empty() || memberships.flat_map(|known| known.nodes).any(|node| node.id == config.coordinator.number())
}

fn refused_part(config: &NodeConfig, dismissal: Dismissal) -> Option<Refused> {
    config.instance.as_ref().filter(|_| config.joined.is_none())?;
    // Without other peers, an empty coordinator would found a second cluster.
    let has_others =
        |own: &u64| config.coordinator.parsed_peers().is_ok_and(|all| all.iter().any(|peer| peer.id != *own));
    recognize(dismissal, config.coordinator.id.filter(has_others), config.broker.id)
}

fn recognize(dismissal: Dismissal, coordinator_id: Option<u64>, broker_id: Option<i32>) -> Option<Refused> {
    match dismissal {
        Dismissal::CoordinatorRemoved(id) => (coordinator_id == Some(id)).then_some(Refused::Coordinator),
        Dismissal::BrokerRemoved(id) => (broker_id == Some(id)).then_some(Refused::Broker),
        Dismissal::BrokerCertificateRevoked(id) => (broker_id == Some(id)).then_some(Refused::Certificate),
        Dismissal::Recovered => None,
    }
}

fn move_aside(dir: &Path) -> io::Result<()> {
    let name = dir.file_name().unwrap_or_default().display();
    let aside = dir.with_file_name(format!("{name}.removed-{}", Clock::real().wall().0));
    match fs::rename(dir, &aside) {
        Err(cause) if cause.kind() == ErrorKind::NotFound => Ok(()),
        moved => moved.and_then(|()| fs::sync_dir(&aside.join(".."))),
    }
}

const REMOVED: &str = "this node was removed or locked out, and waits to be stopped; another instance would join again";
/// Far above the ids that are given by hand, and it keeps the configured id readable.
const ID_STEP: u64 = 1_000;
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const WRITE_RETRY_INTERVAL: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: the shared phrases still match the texts that coordinators of release 147c77e send.
    #[test]
    fn the_refusals_of_released_coordinators_are_recognized() {
        for (reason, expected) in [
            ("coordinator 13 was removed, and ids are never used again", Refused::Coordinator),
            ("coordinator 13 was removed and its certificate is revoked", Refused::Coordinator),
            ("broker 12 was in this cluster, and is not any more: it was removed", Refused::Broker),
            ("the certificate of broker 12 is revoked. If the broker was removed", Refused::Certificate),
        ] {
            let dismissal = Dismissal::decode(reason).unwrap();
            assert_eq!(recognize(dismissal, Some(13), Some(12)), Some(expected), "{reason}");
            assert_eq!(recognize(dismissal, Some(3), Some(1)), None, "{reason}");
        }
    }
}
