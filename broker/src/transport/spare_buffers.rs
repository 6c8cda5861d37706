//! Keeps the buffers of large requests for the next ones. The allocator would return them to the kernel, and each new request would
//! then take a page fault for every page.
//!
//! A large request gets other memory only after the spare buffers are freed.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

#[derive(Debug)]
pub(super) struct SpareBuffers {
    /// A permit for each KiB of all buffers, spare or lent.
    room: Arc<Semaphore>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Empty, the oldest first.
    spares: Vec<(BytesMut, Loan)>,
    is_used: bool,
    /// Frees the spare buffers once they are unused. None are kept without it.
    has_task: bool,
}

/// Counts a buffer against the bound.
#[derive(Debug)]
pub(super) struct Loan {
    _room: OwnedSemaphorePermit,
    lender: Weak<SpareBuffers>,
}

/// Returns its buffer when the request is dropped.
struct Lent(Option<(BytesMut, Loan)>);

impl SpareBuffers {
    pub(super) fn new(bytes_max: usize) -> Arc<SpareBuffers> {
        let room = Arc::new(Semaphore::new((bytes_max >> 10).min(Semaphore::MAX_PERMITS)));
        Arc::new(SpareBuffers { room, state: Mutex::default() })
    }

    /// An empty buffer for `bytes`, and at most as many more. `None` if the lent ones leave no room.
    pub(super) fn take(self: &Arc<Self>, bytes: usize) -> Option<(BytesMut, Loan)> {
        let mut state = self.state.lock();
        state.is_used = true;
        if !std::mem::replace(&mut state.has_task, true) {
            tokio::spawn(free_when_unused(Arc::downgrade(self)));
        }
        if let Some(index) =
            state.spares.iter().rposition(|(buffer, _)| (bytes..=2 * bytes).contains(&buffer.capacity()))
        {
            return Some(state.spares.remove(index));
        }

        // The pages beyond the request cost nothing until a larger one uses them.
        let kibibytes = u32::try_from((bytes + bytes / 4).div_ceil(1 << 10)).ok()?;
        loop {
            match Arc::clone(&self.room).try_acquire_many_owned(kibibytes) {
                Ok(room) => {
                    let loan = Loan { _room: room, lender: Arc::downgrade(self) };
                    return Some((BytesMut::with_capacity((kibibytes as usize) << 10), loan));
                }
                Err(_) if state.spares.is_empty() => return None,
                Err(_) => drop(state.spares.remove(0)),
            }
        }
    }
}

impl Loan {
    /// The contents of the lent `buffer`, which becomes a spare one when they are dropped.
    pub(super) fn freeze(self, buffer: BytesMut) -> Bytes {
        Bytes::from_owner(Lent(Some((buffer, self))))
    }
}

impl AsRef<[u8]> for Lent {
    fn as_ref(&self) -> &[u8] {
        self.0.as_ref().map_or(&[], |(buffer, _)| buffer)
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        let Some((mut buffer, loan)) = self.0.take() else { return };
        let Some(lender) = loan.lender.upgrade() else { return };
        let mut state = lender.state.lock();
        if state.has_task {
            buffer.clear();
            state.spares.push((buffer, loan));
        }
    }
}

async fn free_when_unused(lender: Weak<SpareBuffers>) {
    loop {
        tokio::time::sleep(IDLE_TIME).await;
        let Some(lender) = lender.upgrade() else { return };
        let mut state = lender.state.lock();
        if !std::mem::take(&mut state.is_used) {
            *state = State::default();
            return;
        }
    }
}

/// The allocator reuses smaller buffers by itself.
pub(super) const BYTES_MIN: usize = 256 << 10;
const IDLE_TIME: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::*;

    fn spare_kibibytes(spares: &SpareBuffers) -> Vec<usize> {
        spares.state.lock().spares.iter().map(|(buffer, _)| buffer.capacity() >> 10).collect()
    }

    fn request(spares: &Arc<SpareBuffers>, kibibytes: usize) -> Option<Bytes> {
        let (mut buffer, loan) = spares.take(kibibytes << 10)?;
        buffer.extend_from_slice(&vec![7; kibibytes << 10]);
        Some(loan.freeze(buffer))
    }

    #[tokio::test]
    async fn a_buffer_is_reused_only_after_its_request_and_for_a_similar_size() {
        let spares = SpareBuffers::new(1 << 20);
        let first = request(&spares, 40).unwrap();
        let (address, part) = (first.as_ptr(), first.slice(100..));
        drop(first);
        assert_eq!(spare_kibibytes(&spares), [0; 0]);

        drop(part);
        let [larger, smaller, similar] = [51, 24, 45].map(|size| request(&spares, size).unwrap());
        assert_eq!([&larger, &smaller, &similar].map(|bytes| bytes.as_ptr() == address), [false, false, true]);
        assert_eq!(similar.len(), 45 << 10);
    }

    #[tokio::test]
    async fn buffers_are_bounded_and_freed_for_a_request_without_one_or_when_unused() {
        let spares = SpareBuffers::new(100 << 10);
        let [first, second, third] = [40, 8, 40].map(|size| request(&spares, size));
        assert!(first.is_some() && third.is_none());
        drop(second);
        assert_eq!(spare_kibibytes(&spares), [10]);
        assert_eq!((request(&spares, 44), spare_kibibytes(&spares)), (None, vec![]));

        drop(first);
        assert_eq!(spare_kibibytes(&spares), [50]);
        free_when_unused(Arc::downgrade(&spares)).await;
        assert_eq!(spares.room.available_permits(), 100);
    }
}
