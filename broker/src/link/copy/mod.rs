//! Copies the records of the linked partitions that this broker leads. [`crate::machine::link::copy`] decides.

mod assignments;
mod copier;
mod local;
mod source;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_inspect::link::LinkedPartitionStatus;
use tokio::task::JoinSet;
use tracing::error;

use self::copier::Copier;
use super::Links;

/// The running copiers, by link id.
#[derive(Default)]
pub(crate) struct Progress {
    copiers: Mutex<BTreeMap<Bytes, Weak<Copier>>>,
}

impl Progress {
    pub(crate) fn partitions(&self, link_id: &[u8]) -> Vec<LinkedPartitionStatus> {
        let copier = self.copiers.lock().get(link_id).and_then(Weak::upgrade);
        copier.map(|copier| copier.status()).unwrap_or_default()
    }
}

/// Keeps one task for each link. A task ends when its link is removed, or gets another address or login.
pub(super) async fn run(links: Arc<Links>) {
    let mut tasks = JoinSet::new();
    let mut running = BTreeMap::new();
    loop {
        let applied = links.manager.applied_index();
        for link in links.manager.image().links() {
            running.entry(link.link_id.clone()).or_insert_with(|| {
                let copier = Arc::new(Copier::new(Arc::clone(&links), Arc::clone(link)));
                links.copy.copiers.lock().insert(link.link_id.clone(), Arc::downgrade(&copier));
                tasks.spawn(async move { copier.run().await }).id()
            });
        }
        let ended = tokio::select! {
            biased;
            Some(ended) = tasks.join_next_with_id() => ended,
            () = links.manager.reached(applied + 1) => continue,
        };
        let id = match ended {
            Ok((id, ())) => id,
            Err(cause) => {
                error!(%cause, "the task that copies a link's records has failed, and starts again");
                tokio::time::sleep(RESTART_PAUSE).await;
                cause.id()
            }
        };
        running.retain(|_, task| *task != id);
        links.copy.copiers.lock().retain(|link_id, _| running.contains_key(link_id));
    }
}

const RESTART_PAUSE: Duration = Duration::from_secs(1);
