//! Checks that this broker can read the bucket, and asks the others when it cannot. [`crate::machine::tier::reach`] decides.

use std::time::{Duration, SystemTime};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use thalweg_bucket::layout::OWNERS;
use thalweg_bucket::{BucketError, owner};
use thalweg_inspect::Question;
use thalweg_model::NodeId;
use thalweg_world::lasting::Lasting;
use tokio::time::{sleep, timeout};
use tracing::{error, info};

use crate::cluster::peers::PeerPool;
use crate::cluster::tier::bucket::Ownership;
use crate::machine::tier::reach::{BucketReach, Outcome, Standing};
use crate::partition::manager::ReplicaManager;

/// Runs until it is dropped. Without a bucket it sets no timer.
pub(crate) async fn run(manager: &ReplicaManager) {
    let mut others = Others { manager, peers: PeerPool::new("thalweg-tier"), last_reader: None };
    let (mut known_error_count, exclusion) = (0, Lasting::new());
    loop {
        let index = manager.next_image().index;
        if manager.next_image().bucket_url().is_none() {
            *manager.resources.reach() = BucketReach::without_bucket();
            manager.resources.set_bucket_error(None);
            manager.reached(index + 1).await;
            continue;
        }
        let is_due = manager.resources.reach().is_due(manager.clock.mono(), error_count() > known_error_count);
        if is_due {
            check(manager, &mut others, &exclusion).await;
            known_error_count = error_count();
        }
        sleep(TICK).await;
    }
}

/// Whether this broker reads the bucket now, and has not failed to do so lately.
pub(crate) async fn reads_steadily(manager: &ReplicaManager) -> bool {
    let is_steady = || manager.resources.reach().is_steady(manager.clock.mono());
    // In less time than the other broker had, so that a bucket which is slow for all excludes no broker.
    is_steady() && read(manager, READ_TIMEOUT / 4).await.is_ok() && is_steady()
}

async fn check(manager: &ReplicaManager, others: &mut Others<'_>, exclusion: &Lasting) {
    let failure = read(manager, READ_TIMEOUT).await.err();
    let outcome = match failure.is_some() {
        false => Outcome::Read,
        true if others.any_reads().await => Outcome::FailedAlone,
        true => Outcome::Failed,
    };
    manager.resources.set_bucket_error(failure.clone());
    let mut reach = manager.resources.reach();
    reach.checked(manager.clock.mono(), outcome);
    if reach.standing() != Standing::Excluded {
        if let Some(lasted_seconds) = exclusion.ended() {
            info!(lasted_seconds, "no other broker has better access to the bucket; this one may lead again");
        }
    } else if let Some(error) = failure
        && let Some(lasted_seconds) = exclusion.failed()
    {
        error!(%error, lasted_seconds, "this broker cannot read the bucket; those that can are to lead");
    }
}

/// Lists and reads, as a leader must. The bucket's owner does not matter.
async fn read(manager: &ReplicaManager, patience: Duration) -> Result<(), BucketError> {
    let own = Ownership::of(&manager.next_image()).filter(|own| own.number > 0);
    let request = async {
        match (own, owner::current_with_time(&manager.bucket()?).await?) {
            // An empty mount point looks like this.
            (Some(_), None) => return Err(BucketError::Missing { key: format!("{OWNERS}/") }),
            (Some(own), Some((number, _, written_at))) if number == own.number => {
                detect_replacement(manager, own, written_at)
            }
            _ => {}
        }
        Ok(())
    };
    let silence = |_| Err(BucketError::Unavailable(format!("no response in {} s", patience.as_secs())));
    let result = timeout(patience, request).await.unwrap_or_else(silence);
    result.inspect_err(|_| manager.resources.reach().failed(manager.clock.mono()))
}

/// Brokers write an owner object once. With another time, it is in a new bucket or a copy, which may lack any other object.
fn detect_replacement(manager: &ReplicaManager, own: Ownership, written_at: SystemTime) {
    let before = manager.bucket_status().owner_written_at.replace((own.clone(), written_at));
    if before.is_some_and(|(known, at)| known == own && at != written_at) {
        info!("the bucket's owner object was written again; checking for missing objects");
        manager.bucket_status().may_lack_backup = true;
        super::upload::suspect_all(manager);
    }
}

fn error_count() -> u64 {
    thalweg_bucket::counters().iter().map(|counter| counter.errors).sum()
}

struct Others<'a> {
    manager: &'a ReplicaManager,
    peers: PeerPool,
    /// It is asked first, so that a lasting failure costs one other broker's requests only.
    last_reader: Option<NodeId>,
}

impl Others<'_> {
    async fn any_reads(&mut self) -> bool {
        let image = self.manager.image.load_full();
        let live = image.brokers.iter().filter(|(id, broker)| !broker.fenced && **id != self.manager.node_id());
        let (first, rest): (Vec<NodeId>, _) = live.map(|(id, _)| *id).partition(|id| Some(*id) == self.last_reader);
        self.last_reader = match self.find_reader(first).await {
            None => self.find_reader(rest).await,
            found => found,
        };
        self.last_reader.is_some()
    }

    /// A broker that is silent, or too old for the request, does not count.
    async fn find_reader(&self, brokers: Vec<NodeId>) -> Option<NodeId> {
        let request = &Question::ReadsBucket.about("");
        let ask = |id| async move { (id, self.peers.call(self.manager, id, 0, request).await) };
        let mut calls: FuturesUnordered<_> = brokers.into_iter().map(ask).collect();
        while let Some((id, response)) = calls.next().await {
            if response.is_ok_and(|response| response.document == "true") {
                return Some(id);
            }
        }
        None
    }
}

const TICK: Duration = Duration::from_secs(1);
/// Above the time that a service of credentials gets, so that its silence is named as the cause.
const READ_TIMEOUT: Duration = Duration::from_secs(12);
