//! Erases from this broker's log directories and their journals.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use thalweg_inspect::erasure::{Erased, Remainder};
use thalweg_model::{NodeId, TopicId};
use thalweg_storage::LogDir;
use tracing::info;

use super::{left, pending};
use crate::api::inspect::health::on_disks;
use crate::api::inspect::undeletion::has_set_aside;
use crate::api::services::Services;
use crate::machine::image::Image;
use crate::partition::disk::log_dirs::LogDirs;
use crate::partition::disk::log_dirs::erasure::{LogState, NamedLog};
use crate::partition::manager::{HasReplicaManager, ReplicaManager};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    /// All topics of a name, except the one that exists.
    Deleted,
    /// The replaced segments of the topic that exists.
    Compacted,
}

#[derive(Debug, PartialEq, Eq)]
enum Treatment {
    Ignore,
    Unlink,
    UnlinkRetired,
    /// The broker is about to close or rename it.
    Await,
    /// It may be the last copy of records that are still wanted.
    Report,
}

pub(super) async fn erase(services: &Services, topics: BTreeSet<String>, target: Target, erased: &mut Erased) {
    let (node, index) = (services.node_id(), services.next_image().index);
    // Logs are closed and renamed in the background, and a listing can miss a directory that is renamed meanwhile.
    if !has_set_aside(services, index, CLOSING_TIME_MAX).await {
        erased.left.push(pending(None, format!("broker {node} is still closing the logs of deleted topics")));
    }

    let manager = services.replica_manager();
    let work = move |dirs: &LogDirs| {
        let mut erasure = Erasure { manager, node, topics, target, erased: Erased::default() };
        erasure.run(dirs);
        erasure.erased
    };
    match on_disks(services, work).await {
        Some(found) => {
            erased.known.extend(found.known);
            erased.left.extend(found.left);
        }
        None => erased.left.push(pending(None, format!("broker {node} is starting or stopping"))),
    }
}

/// Its methods block on disks.
struct Erasure {
    manager: Arc<ReplicaManager>,
    node: NodeId,
    topics: BTreeSet<String>,
    target: Target,
    erased: Erased,
}

impl Erasure {
    fn run(&mut self, dirs: &LogDirs) {
        let node = self.node;
        if !dirs.is_whole() {
            let description = format!("broker {node} has an offline log directory; repair or wipe that disk");
            self.erased.left.push(left(None, description));
        }

        // A topic that was restored under another name may have left directories with the former one.
        let image = self.manager.next_image().clone();
        let deleted = image.deleted_topics.iter().filter(|(id, _)| !is_wanted(&image, **id));
        let named = deleted.map(|(id, (name, _))| (id, name)).chain(image.names.iter());
        let named = named.filter(|(_, name)| self.topics.contains(name.as_str()));
        let ids = BTreeMap::from_iter(named.map(|(id, name)| (*id, name.to_string())));
        dirs.delete_kept(|id| ids.contains_key(&id) && !is_wanted(&image, id));
        ids.keys().filter(|id| !is_wanted(&image, **id)).for_each(|id| self.manager.tier_cache.drop_chunks(*id));

        for dir in dirs.all().iter().filter(|dir| !dir.is_offline()) {
            if let Err(error) = self.erase_in(dirs, dir, &ids) {
                let description = format!("broker {node} cannot erase in {}: {error}", dir.path().display());
                self.erased.left.push(left(None, description));
            }
        }
    }

    fn erase_in(
        &mut self,
        dirs: &LogDirs,
        dir: &LogDir,
        ids: &BTreeMap<TopicId, String>,
    ) -> Result<(), Box<dyn std::error::Error>> {
        // Only a pass that unlinks nothing is proof. Else: 1. a pass lists a kept log; 2. the broker renames it for its
        // deletion; 3. the pass finds nothing to unlink under the old name.
        let count = self.erased.left.len();
        while self.unlink_in(dirs, dir, ids)? {
            self.erased.left.truncate(count);
        }
        dirs.unlink_nameless(dir)?;
        dirs.disk().sync_dir(dir.path())?;
        Ok(dir.clear_journal()?)
    }

    /// One pass over the directory. Returns whether it has found a log to unlink.
    fn unlink_in(&mut self, dirs: &LogDirs, dir: &LogDir, ids: &BTreeMap<TopicId, String>) -> io::Result<bool> {
        let (logs, mut has_unlinked) = (dirs.logs_named(dir, &self.topics, ids)?, false);
        // After the listing, so that it has every topic whose log was found.
        let image = self.manager.next_image().clone();
        for log in logs {
            let (topic, path, node) = (Some(log.topic.as_str()), log.path.display(), self.node);
            let remainder: Remainder = match treatment(&image, &log, self.target) {
                Treatment::Ignore => continue,
                Treatment::UnlinkRetired => {
                    dirs.unlink_retired(&log.path)?;
                    continue;
                }
                Treatment::Unlink => {
                    dirs.unlink_log(&log.path)?;
                    has_unlinked = true;
                    info!(%path, "log erased on request");
                    self.erased.known.extend(Some(log.topic.clone()).filter(|name| !self.erased.known.contains(name)));
                    continue;
                }
                Treatment::Await => pending(topic, format!("broker {node} still has {path}")),
                Treatment::Report => left(
                    topic,
                    format!(
                        "broker {node} has set aside {path}, which may still be needed; see `thalweg broker strays {node}`"
                    ),
                ),
            };
            self.erased.left.push(remainder);
        }
        Ok(has_unlinked)
    }
}

fn is_wanted(image: &Image, id: TopicId) -> bool {
    image.names.contains_key(&id) || image.restorable.contains_key(&id)
}

fn treatment(image: &Image, log: &NamedLog, target: Target) -> Treatment {
    let live_id = image.topic(&log.topic).map(|topic| topic.id);
    // The name under which the cluster knows, or has known, the log's id.
    let owner = log.topic_id.and_then(|id| {
        let live = image.names.get(&id).map(|name| name.as_str());
        let restorable = || image.restorable.get(&id).map(|topic| topic.name.as_str());
        live.or_else(restorable).or_else(|| image.deleted_topics.get(&id).map(|(name, _)| name.as_str()))
    });
    let is_wanted = log.topic_id.is_some_and(|id| is_wanted(image, id));
    // A log without an id is being created, or has lost the file.
    let may_be_live = live_id.is_some() && log.topic_id.is_none_or(|id| Some(id) == live_id);

    match (target, log.state) {
        (_, LogState::Deleted) => Treatment::Unlink,
        _ if owner.is_some_and(|owner| owner != log.topic) && (is_wanted || log.is_shortened) => Treatment::Ignore,
        (Target::Compacted, LogState::InUse) if may_be_live => Treatment::UnlinkRetired,
        (Target::Compacted, LogState::SetAside) if may_be_live || !is_wanted => Treatment::Report,
        (Target::Compacted, LogState::InUse | LogState::SetAside) => Treatment::Ignore,
        (Target::Deleted, LogState::SetAside) if log.topic_id.is_none() && may_be_live => Treatment::Report,
        (Target::Deleted, LogState::InUse | LogState::SetAside) if may_be_live => Treatment::Ignore,
        (Target::Deleted, LogState::InUse) => Treatment::Await,
        (Target::Deleted, LogState::SetAside) if is_wanted => Treatment::Await,
        (Target::Deleted, LogState::SetAside) if log.is_shortened && owner.is_none() => Treatment::Report,
        (Target::Deleted, LogState::SetAside) => Treatment::Unlink,
    }
}

const CLOSING_TIME_MAX: Duration = Duration::from_secs(10);
