//! Keeps heartbeats off the threads that serve clients, and withholds them when those threads hang.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use thalweg_inspect::obstacles::Resource;
use thalweg_world::lasting::Lasting;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::time::{Instant, sleep, timeout};
use tracing::{error, info};

use crate::api::services::Services;

/// Runs a task, with its timers and the connections that it opens, until it is dropped.
pub(super) struct HeartbeatThread(Option<Runtime>);

impl HeartbeatThread {
    pub(super) fn start(task: impl Future<Output = ()> + Send + 'static) -> io::Result<HeartbeatThread> {
        let runtime = Builder::new_multi_thread().worker_threads(1).thread_name("heartbeats").enable_all().build()?;
        runtime.spawn(task);
        Ok(HeartbeatThread(Some(runtime)))
    }
}

impl Drop for HeartbeatThread {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// Returns once the threads of `network` have run a new task or sent a response. Idle threads do the first at once, and busy ones
/// the second, however long their queue is.
pub(super) async fn progress(network: &Handle, response_bytes: impl Fn() -> u64) {
    let mut progress = pin!(async {
        let before = response_bytes();
        // A timer fires only while the runtime also polls its sockets.
        let mut probe = network.spawn(async { sleep(Duration::from_millis(1)).await });
        while timeout(POLL_INTERVAL, &mut probe).await.is_err() && response_bytes() == before {}
    });
    let hang = Lasting::new();
    while timeout(LOGGED_AFTER, &mut progress).await.is_err() {
        if let Some(lasted_seconds) = hang.failed() {
            error!(
                lasted_seconds,
                "the network threads hang; this broker sends no heartbeat until they run, so that others take over"
            );
        }
    }
    if let Some(lasted_seconds) = hang.ended() {
        info!(lasted_seconds, "the network threads run again");
    }
}

/// Reports how long tasks wait for a network thread.
pub(super) async fn report_delays(services: Arc<Services>) {
    loop {
        let due = Instant::now() + SAMPLE_INTERVAL;
        tokio::time::sleep_until(due).await;
        if due.elapsed() >= REPORTED_DELAY_MIN {
            services.saturation.waited(Resource::Cpu, "", due.elapsed().min(REPORTED_DELAY_MAX));
        }
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const LOGGED_AFTER: Duration = Duration::from_secs(5);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// One pause of the process, however long, is no saturation.
const REPORTED_DELAY_MAX: Duration = Duration::from_secs(4);
const REPORTED_DELAY_MIN: Duration = Duration::from_millis(250);
