//! Stops a node once a path no longer names the directory that the node opened (REPLICATION G12).
//!
//! The broker watches its log directories itself, because it can go on without one of them.

use std::io;
use std::path::PathBuf;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::Duration;

use anyhow::{Context, Result};
use thalweg_world::fs;
use tracing::error;

/// Has a thread of its own, since a check may hang with its disk. The thread ends when this is dropped.
pub(crate) struct PathWatch {
    _running: Sender<()>,
    found: Receiver<io::Error>,
    paths: Vec<PathBuf>,
}

impl PathWatch {
    /// Calls `stop` once one of `paths` is pinned and leads elsewhere. The outermost comes first.
    pub(crate) fn start(paths: Vec<PathBuf>, stop: impl FnOnce() + Send + 'static) -> Result<PathWatch> {
        let ((running, ended), (report, found)) = (mpsc::channel(), mpsc::channel());
        let watched = paths.clone();
        let watch = move || {
            while ended.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                if let Err(cause) = check(&watched) {
                    error!(%cause, "the node stops, and writes nothing to the directory that is now at that path");
                    let _ = report.send(cause);
                    return stop();
                }
            }
        };
        let thread = std::thread::Builder::new().name("path-watch".to_owned()).spawn(watch);
        thread.context("threads cannot be started; raise the limit on processes")?;
        Ok(PathWatch { _running: running, found, paths })
    }

    /// # Errors
    /// The watch has stopped the node, or `outcome` is an error. The outermost path that leads elsewhere replaces either.
    pub(crate) fn finish(self, outcome: Result<()>) -> Result<()> {
        let Err(error) = self.found.try_recv().map_or(outcome, |cause| Err(cause.into())) else { return Ok(()) };
        // Else: 1. a disk is mounted over the data directory; 2. the broker checks `logs` first, and stops the node;
        // 3. the operator looks for a mount at `logs`.
        let (report, found) = mpsc::channel();
        let _ =
            std::thread::Builder::new().name("path-watch".to_owned()).spawn(move || report.send(check(&self.paths)));
        Err(found.recv_timeout(LAST_CHECK_WAIT).ok().and_then(Result::err).map_or(error, Into::into))
    }
}

fn check(paths: &[PathBuf]) -> io::Result<()> {
    paths.iter().try_for_each(|path| fs::check_pinned(path))
}

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A check that hangs with its disk must not keep the node from ending.
const LAST_CHECK_WAIT: Duration = Duration::from_secs(5);
