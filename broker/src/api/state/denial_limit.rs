//! The rate limit on the logging of denied and refused requests.

use std::time::Duration;

use parking_lot::Mutex;
use thalweg_model::MonoTime;

/// Limits the logged denials, so that a client without permissions cannot fill the disk.
#[derive(Debug, Default)]
pub(crate) struct DenialLimit(Mutex<Window>);

#[derive(Debug, Default)]
struct Window {
    start: Option<MonoTime>,
    logged_count: u32,
    skipped_count: u64,
}

impl DenialLimit {
    /// If this denial is to be logged, the number of those skipped before it.
    pub(crate) fn admit(&self, now: MonoTime) -> Option<u64> {
        let mut window = self.0.lock();
        if window.start.is_none_or(|start| now.since(start) >= WINDOW) {
            window.start = Some(now);
            window.logged_count = 0;
        }
        if window.logged_count == DENIALS_PER_WINDOW {
            window.skipped_count += 1;
            return None;
        }
        window.logged_count += 1;
        Some(std::mem::take(&mut window.skipped_count))
    }
}

const WINDOW: Duration = Duration::from_secs(60);
const DENIALS_PER_WINDOW: u32 = 1_000;
