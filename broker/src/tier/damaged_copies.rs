//! Asks the bucket before the damaged copy of a repaired replica is deleted (REPLICATION S4). Its replacement began at the uploaded end.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use thalweg_bucket::BucketError;
use thalweg_model::Offset;
use tokio_util::task::AbortOnDropHandle;

use super::secure::Securing;
use crate::partition::manager::ReplicaManager;
use crate::partition::partitions::Partition;

#[derive(Default)]
pub(crate) struct BucketChecks(BTreeMap<PathBuf, AbortOnDropHandle<bool>>);

impl BucketChecks {
    /// Whether the bucket has all uploaded records of the `partitions` to which the copy at `path` may belong. `None`:
    /// ask again later.
    pub(crate) fn is_whole(
        &mut self,
        manager: &Arc<ReplicaManager>,
        path: &Path,
        mut partitions: Vec<Arc<Partition>>,
    ) -> Option<bool> {
        partitions.retain(|partition| partition.tier.load().is_some_and(|tier| tier.history().is_some()));
        if partitions.is_empty() {
            self.0.remove(path);
            return Some(true);
        }
        let start = || AbortOnDropHandle::new(tokio::spawn(check(Arc::clone(manager), partitions)));
        let ended = self.0.entry(path.to_owned()).or_insert_with(start).now_or_never()?;
        self.0.remove(path);
        ended.ok()
    }
}

async fn check(manager: Arc<ReplicaManager>, partitions: Vec<Arc<Partition>>) -> bool {
    for partition in partitions {
        while let Some(head) = partition.tier.load().and_then(|tier| tier.history().cloned()) {
            let securing = Securing::of(&manager, &partition, &head);
            if let Ok(survey) = securing.survey().await {
                if !survey.lost().is_empty() {
                    return false;
                }
                match securing.readable(survey.entries(), Offset::ZERO..Offset::MAX).await {
                    Ok(_) => break,
                    Err(BucketError::Unusable(_)) => return false,
                    // Retention may have deleted an object meanwhile.
                    Err(_) => {}
                }
            }
            tokio::time::sleep(thalweg_model::jittered(RETRY_PAUSE, rand::random())).await;
        }
    }
    true
}

const RETRY_PAUSE: Duration = Duration::from_secs(15);
