//! Audit lines for refused gRPC connections and calls, with a rate limit.

use std::fmt::Display;
use std::net::SocketAddr;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::{info, warn};

#[derive(Default)]
pub(crate) struct Refusals(Mutex<Window>);

#[derive(Default)]
struct Window {
    ends_at: Option<Instant>,
    logged_count: u64,
    skipped_count: u64,
}

impl Refusals {
    pub(crate) fn log(&self, event: &str, peer: SocketAddr, principal: Option<&str>, cause: impl Display) {
        if let Some(count) = self.admit() {
            let skipped_count = (count > 0).then_some(count);
            warn!(target: "audit", event, principal, %peer, listener = "gRPC", skipped_count, %cause);
        }
    }

    /// A node learns of its removal from this denial, so it is no warning.
    pub(crate) fn log_removed(&self, peer: SocketAddr, principal: Option<&str>, cause: impl Display) {
        if let Some(count) = self.admit() {
            let skipped_count = (count > 0).then_some(count);
            info!(target: "audit", event = "denied", principal, %peer, listener = "gRPC", skipped_count, %cause);
        }
    }

    /// If a line may be logged, returns how many were skipped before it.
    fn admit(&self) -> Option<u64> {
        let mut window = self.0.lock();
        let now = Instant::now();
        if window.ends_at.is_none_or(|end| end <= now) {
            (window.ends_at, window.logged_count) = (Some(now + WINDOW), 0);
        }
        if window.logged_count == LINES_PER_WINDOW {
            window.skipped_count += 1;
            return None;
        }
        window.logged_count += 1;
        Some(std::mem::take(&mut window.skipped_count))
    }
}

const WINDOW: Duration = Duration::from_secs(60);
const LINES_PER_WINDOW: u64 = 1_000;
