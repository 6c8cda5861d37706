//! The supervisor, which follows the source's topics, offsets, ACLs and quotas, and drives promotions.
//!
//! [`crate::machine::link::follow`] makes the decisions.

mod leaders;
mod plan;
mod schedule;
mod source;
mod supervisor;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_inspect::link::SupervisorStatus;
use thalweg_proto::v1;
use thalweg_world::lasting::Lasting;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;

pub(crate) use self::leaders::CLIENT_ID;
pub(crate) use self::plan::plan;
use super::Links;
use crate::machine::link::follow;

/// The links that this broker supervises.
#[derive(Default)]
pub(crate) struct Progress {
    supervised: Mutex<BTreeMap<Bytes, Supervised>>,
}

struct Supervised {
    link: Arc<v1::LinkRecord>,
    task: AbortHandle,
    report: Arc<Mutex<Report>>,
}

#[derive(Default)]
struct Report {
    status: SupervisorStatus,
    polled_at: Option<Instant>,
    source_failures: Lasting,
}

impl Progress {
    /// `None` unless this broker is the link's supervisor.
    pub(crate) fn status(&self, link_id: &[u8]) -> Option<SupervisorStatus> {
        let report = Arc::clone(&self.supervised.lock().get(link_id)?.report);
        let report = report.lock();
        let poll_age_ms = report.polled_at.map(|at| at.elapsed().as_millis().try_into().unwrap_or(i64::MAX));
        Some(SupervisorStatus { poll_age_ms, ..report.status.clone() })
    }
}

/// Keeps a task for each link while this broker is the supervisor. A link whose record changes gets a new task.
pub(super) async fn run(links: Arc<Links>) {
    let mut tasks = JoinSet::new();
    loop {
        let index = reconcile(&links, &mut tasks);
        links.manager.reached(index + 1).await;
    }
}

/// Returns the index of the image that it followed.
fn reconcile(links: &Arc<Links>, tasks: &mut JoinSet<()>) -> u64 {
    let image = links.manager.next_image();
    let is_supervisor = follow::supervisor(&image).is_some_and(|id| Some(id) == links.manager.registered_id());
    while tasks.try_join_next().is_some() {}
    let mut supervised = links.follow.supervised.lock();
    supervised.retain(|id, running| {
        let stays = is_supervisor && image.link(id) == Some(&running.link) && !running.task.is_finished();
        if !stays {
            running.task.abort();
        }
        stays
    });
    for link in image.links().filter(|_| is_supervisor) {
        supervised.entry(link.link_id.clone()).or_insert_with(|| {
            let report = Arc::default();
            let task = tasks.spawn(supervisor::run(Arc::clone(links), Arc::clone(link), Arc::clone(&report)));
            Supervised { link: Arc::clone(link), task, report }
        });
    }
    image.index
}
