//! Waits for SIGINT or SIGTERM in a verb that runs until it is stopped.

use std::io;
use std::time::Duration;

use thalweg_admin::failure::FailureKind;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// SIGINT and SIGTERM, from when it listens.
#[derive(Debug)]
pub(crate) struct Stop {
    interrupt: Signal,
    terminate: Signal,
    was_asked: bool,
}

impl Stop {
    /// From now on a second signal ends the process within [`EXIT_DELAY`], even if the verb is blocked in a write or
    /// has stopped listening.
    ///
    /// # Errors
    /// The system's.
    pub(crate) fn listen() -> io::Result<Stop> {
        let stop = Stop::listen_without_exit()?;
        // A runtime of its own, because every thread of the verb's may be blocked.
        std::thread::Builder::new().name("signals".to_owned()).spawn(|| -> io::Result<()> {
            tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(exit_at_second_signal())
        })?;
        Ok(stop)
    }

    /// For a process that also runs a node, whose shutdown must not be cut short.
    ///
    /// # Errors
    /// The system's.
    pub(crate) fn listen_without_exit() -> io::Result<Stop> {
        let (interrupt, terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
        Ok(Stop { interrupt, terminate, was_asked: false })
    }

    /// Resolves at the next signal. Dropping the future loses none.
    pub(crate) async fn asked(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
        self.was_asked = true;
    }

    /// Whether [`Stop::asked`] has resolved.
    pub(crate) fn was_asked(&self) -> bool {
        self.was_asked
    }
}

async fn exit_at_second_signal() -> io::Result<()> {
    let mut stop = Stop::listen_without_exit()?;
    stop.asked().await;
    stop.asked().await;
    tokio::time::sleep(EXIT_DELAY).await;
    // Without a message, because stderr may be what blocks.
    std::process::exit(i32::from(FailureKind::Interrupted.exit_code()))
}

/// The time that a verb has to end by itself after the second signal.
const EXIT_DELAY: Duration = Duration::from_secs(3);
