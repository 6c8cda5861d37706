//! Receives the signals that stop a node, and limits how long the shutdown takes.
//!
//! Closing logs, joining threads and dropping a runtime all wait for system calls, which never return on a disk that hangs. A
//! timer on a runtime cannot interrupt that, so a separate thread ends the process. The data is then as after a crash.

use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;
use tracing::error;

/// Must be dropped after the runtimes: the deadline applies until then.
pub(crate) struct Shutdown {
    stages: Sender<Stage>,
    signalled: CancellationToken,
}

/// How far the shutdown has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    Requested,
    /// The broker's logs are closed. Nothing that remains affects durability or the time of the next start.
    BrokerStopped,
}

impl Shutdown {
    /// `timeout` counts from the first [`Stage`].
    ///
    /// # Errors
    /// The thread cannot be started.
    pub(crate) fn new(timeout: Duration) -> Result<Shutdown> {
        let (stages, reached) = channel();
        let watch = move || {
            if let Some(stage) = overdue(&reached, timeout) {
                exit(stage);
            }
        };
        let thread = std::thread::Builder::new().name("shutdown".to_owned()).spawn(watch);
        thread.context("threads cannot be started; raise the limit on processes")?;
        Ok(Shutdown { stages, signalled: CancellationToken::new() })
    }

    /// Listens for SIGINT and SIGTERM from now on, so that a signal during startup is not lost.
    ///
    /// # Errors
    /// The signal handlers cannot be installed.
    pub(crate) fn listen(&self, runtime: &Runtime) -> Result<()> {
        let _entered = runtime.enter();
        let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
        let request = self.requester();
        // Ends with the runtime.
        runtime.spawn(async move {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
            request();
        });
        Ok(())
    }

    /// A function that stops the node as a signal does.
    pub(crate) fn requester(&self) -> impl FnOnce() + Send + use<> {
        let (stages, signalled) = (self.stages.clone(), self.signalled.clone());
        move || {
            let _ = stages.send(Stage::Requested);
            signalled.cancel();
        }
    }

    /// Returns once a signal has arrived.
    pub(crate) async fn signalled(&self) {
        self.signalled.cancelled().await;
    }

    /// Cancelled once a signal has arrived.
    pub(crate) fn token(&self) -> CancellationToken {
        self.signalled.child_token()
    }

    pub(crate) fn reached(&self, stage: Stage) {
        // The receiver lives as long as any sender.
        let _ = self.stages.send(stage);
    }
}

/// The last stage reached before the deadline, or `None` if the shutdown finished in time.
fn overdue(stages: &Receiver<Stage>, timeout: Duration) -> Option<Stage> {
    let mut stage = stages.recv().ok()?;
    let mut deadline = Instant::now() + timeout;
    loop {
        if stage == Stage::BrokerStopped {
            deadline = deadline.min(Instant::now() + AFTER_BROKER_MAX);
        }
        match stages.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
            Ok(Stage::Requested) => {}
            Ok(Stage::BrokerStopped) => stage = Stage::BrokerStopped,
            Err(RecvTimeoutError::Timeout) => return Some(stage),
            Err(RecvTimeoutError::Disconnected) => return None,
        }
    }
}

#[expect(unsafe_code, reason = "std's exit runs RocksDB's static destructors, which join threads that may hang")]
fn exit(stage: Stage) -> ! {
    let waiting_for = match stage {
        Stage::Requested => "startup or the broker's logs (node.shutdown.timeout.ms)",
        Stage::BrokerStopped => "the coordinator, background I/O or a DNS lookup",
    };
    // From another thread, because the log may go to the same disk.
    drop(
        std::thread::Builder::new().spawn(move || error!(waiting_for, "shutdown timed out; exiting. Check the disks")),
    );
    std::thread::sleep(LOG_WAIT);
    // SAFETY: `_exit` has no preconditions and runs no code of this process.
    unsafe { libc::_exit(1) }
}

const AFTER_BROKER_MAX: Duration = Duration::from_secs(15);
const LOG_WAIT: Duration = Duration::from_millis(500);
