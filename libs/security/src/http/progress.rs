//! Ends a request whose connection has stopped moving bytes.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use http::Extensions;
use hyper_util::client::legacy::connect::CaptureConnection;
use tokio::time::{Instant, Sleep, sleep};

use super::socket::{Meter, Reading};
use super::{Error, ErrorKind};

/// Reads the connection's meter at intervals. Dropped before the response, it ends the connection, whose task could otherwise
/// wait for ever to write the rest, or deliver it much later.
pub(super) struct Watch {
    connection: CaptureConnection,
    timer: Pin<Box<Sleep>>,
    progress: Progress,
    upload: Option<Upload>,
    has_response: bool,
}

/// A request with a body. It counts among its client's uploads until it is dropped.
pub(super) struct Upload {
    bytes: u64,
    count: Arc<AtomicU64>,
}

/// Counts intervals and reads no clock, so that a pause of this process is not taken for silence of the server.
struct Progress {
    patience: Duration,
    interval: Duration,
    /// At the last progress.
    moved_bytes: u64,
    /// Until the last progress.
    active_time: Duration,
    /// Since the last progress.
    quiet_time: Duration,
    /// The longest result of [`Upload::drain_time`] so far.
    drain_time: Duration,
}

impl Watch {
    pub(super) fn new(connection: CaptureConnection, patience: Duration, upload: Option<Upload>) -> Watch {
        let progress = Progress::new(patience);
        Watch { connection, timer: Box::pin(sleep(progress.interval)), progress, upload, has_response: false }
    }

    pub(super) fn note_response(&mut self) {
        self.has_response = true;
        self.upload = None;
        self.progress.quiet_time = Duration::ZERO;
    }

    pub(super) fn poll_stall(&mut self, context: &mut Context<'_>) -> Poll<Error> {
        loop {
            ready!(self.timer.as_mut().poll(context));
            self.timer.as_mut().reset(Instant::now() + self.progress.interval);
            let reading = self.meter().and_then(|meter| meter.read()).unwrap_or_default();
            if self.progress.is_stalled_after(reading, self.upload.as_ref().map(Upload::drain_time)) {
                let seconds = self.progress.quiet_time.as_secs_f64();
                let message = format!("the server did not answer in time: less than 1 KiB moved in {seconds:.0} s");
                return Poll::Ready(Error::new(ErrorKind::Stalled, message));
            }
        }
    }

    /// `None` while the request waits for a connection.
    fn meter(&self) -> Option<Meter> {
        let mut extras = Extensions::new();
        self.connection.connection_metadata().as_ref()?.get_extras(&mut extras);
        extras.remove()
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        if self.has_response {
            return;
        }
        if let Some(connected) = self.connection.connection_metadata().as_ref() {
            connected.poison();
        }
        if let Some(meter) = self.meter() {
            meter.abort();
        }
    }
}

impl Upload {
    /// `None` without a body.
    pub(super) fn begin(bytes: u64, count: &Arc<AtomicU64>) -> Option<Upload> {
        (bytes > 0).then(|| {
            count.fetch_add(1, Ordering::Relaxed);
            Upload { bytes, count: Arc::clone(count) }
        })
    }

    /// How long the body may still travel unseen after the peer has acknowledged it. A proxy can hold all of one body, and
    /// the peer's sockets hold the ends of all uploads that share a link.
    fn drain_time(&self) -> Duration {
        let shared_bytes = self.bytes.min(SOCKET_BUFFER_BYTES) * self.count.load(Ordering::Relaxed);
        Duration::from_secs(self.bytes.max(shared_bytes) / UNSEEN_BYTES_PER_SECOND)
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        self.count.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Progress {
    fn new(patience: Duration) -> Progress {
        Progress {
            patience,
            interval: (patience / 8).clamp(Duration::from_millis(1), Duration::from_secs(1)),
            moved_bytes: 0,
            active_time: Duration::ZERO,
            quiet_time: Duration::ZERO,
            drain_time: Duration::ZERO,
        }
    }

    /// Accounts for one interval. `drain_time` is `Some` for an upload that has no response yet.
    fn is_stalled_after(&mut self, reading: Reading, drain_time: Option<Duration>) -> bool {
        self.quiet_time += self.interval;
        self.drain_time = self.drain_time.max(drain_time.unwrap_or_default());
        let is_new_connection = self.moved_bytes == 0 && reading.moved_bytes > 0;
        if is_new_connection || reading.moved_bytes.abs_diff(self.moved_bytes) >= PROGRESS_BYTES_MIN as u64 {
            self.moved_bytes = reading.moved_bytes;
            self.active_time += std::mem::take(&mut self.quiet_time);
            return false;
        }

        // A peer that took long to accept the body can take as long to pass on what it holds.
        let is_draining = drain_time.is_some() && reading.moved_bytes > 0 && reading.unacknowledged_bytes == 0;
        let allowance = if is_draining { self.drain_time.max(self.active_time) } else { Duration::ZERO };
        self.quiet_time >= self.patience.saturating_add(allowance)
    }
}

/// Less is no progress, or a peer that sends single bytes could hold a request for days. Even a crowded link delivers whole
/// packets, which are larger.
pub const PROGRESS_BYTES_MIN: usize = 1 << 10;
const UNSEEN_BYTES_PER_SECOND: u64 = 256 << 10;
const SOCKET_BUFFER_BYTES: u64 = 4 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds from the last progress to the end, for a transfer that moves 1 KiB every 29 s.
    fn quiet_seconds(step_count: u64, unacknowledged_bytes: u64, drain_seconds: Option<u64>) -> u64 {
        let mut progress = Progress::new(Duration::from_secs(30));
        let mut is_stalled = |moved_kib: u64| {
            let reading = Reading { moved_bytes: moved_kib << 10, unacknowledged_bytes };
            progress.is_stalled_after(reading, drain_seconds.map(Duration::from_secs))
        };
        assert!(!(0..=step_count * 29).any(|second| is_stalled(1 + second / 29)));
        (1..10_000).find(|_| is_stalled(1 + step_count)).unwrap()
    }

    #[test]
    fn a_transfer_lasts_while_it_moves_and_ends_after_the_same_silence_whatever_its_size() {
        assert_eq!(quiet_seconds(1_000, 0, None), 30);
        assert_eq!(quiet_seconds(1_000, 1, Some(500)), 30);
    }

    #[test]
    fn a_few_bytes_a_second_are_no_progress() {
        for (bytes_per_second, expected) in [(1, Some(31)), (30, Some(31)), (40, None)] {
            let mut progress = Progress::new(Duration::from_secs(30));
            let end = (1..1_000_u64).find(|second| {
                progress
                    .is_stalled_after(Reading { moved_bytes: second * bytes_per_second, unacknowledged_bytes: 0 }, None)
            });
            assert_eq!(end, expected, "{bytes_per_second}");
        }
    }

    #[test]
    fn an_acknowledged_upload_gets_time_to_leave_the_buffers_of_the_peer() {
        assert_eq!(quiet_seconds(0, 0, Some(500)), 30 + 500);
        assert_eq!(quiet_seconds(10, 0, Some(4)), 30 + 291);
    }

    #[test]
    fn uploads_that_share_a_client_get_more_time_to_drain() {
        let count = Arc::default();
        let upload = |bytes| Upload::begin(bytes, &count).unwrap();
        let (small, large) = (upload(1 << 20), upload(128 << 20));
        let others = [upload(1), upload(1)];
        assert_eq!([small.drain_time().as_secs(), large.drain_time().as_secs()], [16, 512]);
        drop((large, others));
        assert_eq!(small.drain_time().as_secs(), 4);
    }
}
