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
}

impl PathWatch {
    /// Calls `stop` once one of `paths` is pinned and leads elsewhere.
    pub fn start(paths: Vec<PathBuf>, stop: impl FnOnce() + Send + 'static) -> Result<PathWatch> {
        let ((running, ended), (report, found)) = (mpsc::channel(), mpsc::channel());
        let watch = move || {
            while ended.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                if let Err(cause) = paths.iter().try_for_each(|path| fs::check_pinned(path)) {
                    error!(%cause, "the node stops, and writes nothing to the directory that is now at that path");
                    let _ = report.send(cause);
                    return stop();
                }
            }
        };
        let thread = std::thread::Builder::new().name("path-watch".to_owned()).spawn(watch);
        thread.context("threads cannot be started; raise the limit on processes")?;
        Ok(PathWatch { _running: running, found })
    }

    /// # Errors
    /// The watch has stopped the node.
    pub fn finish(self) -> Result<()> {
        self.found.try_recv().map_or(Ok(()), |cause| Err(cause.into()))
    }
}

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
