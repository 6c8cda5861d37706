//! The background work of share groups.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use thalweg_model::PartitionIndex;
use thalweg_proto::v1;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::{dead_letters, topic_id};
use crate::api::services::Services;
use crate::cluster::share_client;
use crate::share::{expiry, store};

pub(crate) async fn run(services: Arc<Services>, stop: CancellationToken) {
    tokio::select! {
        biased;
        () = stop.cancelled() => {}
        () = store::run_writes(&services, &services.queues) => {}
        () = store::run_claims(&services, &services.queues) => {}
        () = expiry::report_drained(&services) => {}
        () = sweep(&services) => {}
        () = close_idle(&services) => {}
        () = resume_dead_letters(&services) => {}
    }
}

async fn sweep(services: &Arc<Services>) {
    let (mut writers, permits) = (JoinSet::new(), Arc::new(Semaphore::new(DEAD_LETTER_WRITES_MAX)));
    loop {
        services.queues.wait_for_use().await;
        sleep(SWEEP_INTERVAL).await;
        while writers.try_join_next().is_some() {}
        for queue in services.queues.sweep(services) {
            if !queue.is_writing_dead_letters.swap(true, Ordering::SeqCst) {
                let (services, permits) = (Arc::clone(services), Arc::clone(&permits));
                writers.spawn(async move {
                    dead_letters::write_all(&services, &queue, &permits).await;
                    queue.is_writing_dead_letters.store(false, Ordering::SeqCst);
                });
            }
        }
    }
}

async fn close_idle(services: &Services) {
    loop {
        sleep(IDLE_INTERVAL).await;
        services.queues.close_idle();
    }
}

/// Loads the queues whose earlier leader left dead letters unwritten. The group may have no consumer that would load them.
async fn resume_dead_letters(services: &Services) {
    loop {
        sleep(RESUME_INTERVAL).await;
        if !services.image().has_group_config(dead_letters::TOPIC_KEY) {
            continue;
        }
        let request = v1::PendingDeadLettersRequest { leader_id: services.node_id().0 };
        for key in share_client::list_pending_dead_letters(services, request).await.unwrap_or_default().keys {
            let id = (topic_id(&key.topic_id), PartitionIndex(key.partition));
            // After an error, the next round lists the partition again.
            drop(services.queues.open(services, &key.group_id.into(), id));
        }
    }
}

const SWEEP_INTERVAL: Duration = Duration::from_millis(100);
const IDLE_INTERVAL: Duration = Duration::from_secs(30);
const RESUME_INTERVAL: Duration = Duration::from_secs(3);
const DEAD_LETTER_WRITES_MAX: usize = 16;
