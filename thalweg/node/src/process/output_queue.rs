//! Writes a stream from a thread of its own, so that an unread pipe, or a file on a frozen disk, stops nothing else.
//!
//! While the stream keeps up, a caller waits for its entry, so a crash loses none. Otherwise entries queue up to a bound, and later
//! ones are dropped and counted.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};

#[derive(Default)]
pub(super) struct OutputQueue {
    state: Mutex<State>,
    queued: Condvar,
    written: Condvar,
}

#[derive(Default)]
struct State {
    entries: Vec<Vec<u8>>,
    /// Includes the entries that are being written.
    bytes: usize,
    queued_count: u64,
    written_count: u64,
    dropped_count: u64,
    /// The number of the last entry that was not written in time, and when its caller gave up.
    overdue: Option<(u64, Instant)>,
}

impl OutputQueue {
    /// The thread ends with the process. It calls `report_dropped` with a count once the stream takes entries again.
    pub(super) fn start(
        mut stream: impl Write + Send + 'static,
        report_dropped: impl Fn(u64) + Send + 'static,
    ) -> io::Result<Arc<OutputQueue>> {
        let queue = Arc::new(OutputQueue::default());
        let own = Arc::clone(&queue);
        std::thread::Builder::new().name("output".to_owned()).spawn(move || {
            loop {
                let dropped_count = own.write_next(&mut stream);
                if dropped_count > 0 {
                    report_dropped(dropped_count);
                }
            }
        })?;
        Ok(queue)
    }

    pub(super) fn push(&self, entry: &[u8]) {
        let mut state = self.state();
        if state.bytes >= BYTES_MAX {
            state.dropped_count += 1;
            return;
        }
        state.entries.push(entry.to_vec());
        state.bytes += entry.len();
        state.queued_count += 1;
        self.queued.notify_one();
        if state.overdue.is_none_or(|(number, at)| state.written_count >= number && at.elapsed() >= NO_WAIT_PERIOD) {
            self.wait(state, ENTRY_WAIT);
        }
    }

    /// For the end of the process. Gives up after a while.
    pub(super) fn drain(&self) {
        self.wait(self.state(), DRAIN_WAIT);
    }

    fn wait(&self, mut state: MutexGuard<'_, State>, patience: Duration) {
        let number = state.queued_count;
        let outcome = self.written.wait_while_for(&mut state, |state| state.written_count < number, patience);
        if outcome.timed_out() {
            state.overdue = Some((number, Instant::now()));
        }
    }

    /// Returns how many dropped entries are to be reported.
    fn write_next(&self, stream: &mut impl Write) -> u64 {
        let entries = {
            let mut state = self.state();
            self.queued.wait_while(&mut state, |state| state.entries.is_empty());
            std::mem::take(&mut state.entries)
        };
        for entry in &entries {
            // A reader that has gone away, or a full disk, is no reason to stop serving.
            let _ = stream.write_all(entry).and_then(|()| stream.flush());
        }
        let mut state = self.state();
        state.bytes -= entries.iter().map(Vec::len).sum::<usize>();
        state.written_count += entries.len() as u64;
        self.written.notify_all();
        if state.dropped_count == 0 || state.bytes > BYTES_MAX / 2 {
            return 0;
        }
        // The report is an entry too, and this thread must not wait for itself.
        state.overdue = Some((state.queued_count, Instant::now()));
        std::mem::take(&mut state.dropped_count)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

const BYTES_MAX: usize = 4 << 20;
/// Well below the coordinators' election timeout.
const ENTRY_WAIT: Duration = Duration::from_millis(200);
/// After an entry was late, so that a slow reader does not delay each caller.
const NO_WAIT_PERIOD: Duration = Duration::from_secs(2);
const DRAIN_WAIT: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    #[test]
    fn an_unread_pipe_gets_the_first_entries_in_order_and_the_rest_are_counted() {
        let ((mut reader, writer), (report, reports)) = (io::pipe().unwrap(), std::sync::mpsc::channel());
        let queue = OutputQueue::start(writer, move |count| report.send(count).unwrap()).unwrap();
        let entry = |number: u8| vec![number; BYTES_MAX / 2];
        (0..5).for_each(|number| queue.push(&entry(number)));
        let mut expect = |number: u8| {
            let mut read = entry(u8::MAX);
            reader.read_exact(&mut read).unwrap();
            assert!(read == entry(number), "entry {number}");
        };
        expect(0);
        expect(1);
        assert_eq!(reports.recv_timeout(Duration::from_secs(60)), Ok(3));
        queue.push(&entry(5));
        expect(5);
    }
}
