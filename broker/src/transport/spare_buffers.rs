//! Keeps the buffers of large requests for the next ones. The allocator would return them to the kernel, and each new request would
//! then take a page fault for every page.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use thalweg_world::sync::Mutex;

#[derive(Debug)]
pub(super) struct SpareBuffers {
    bytes_max: usize,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Empty, the oldest first.
    buffers: Vec<BytesMut>,
    /// The buffers are kept only while this is set, and a task then frees them once it is not.
    is_open: bool,
    is_used: bool,
    has_task: bool,
}

/// Returns its buffer when the request is dropped.
struct Lent(BytesMut, Weak<SpareBuffers>);

impl SpareBuffers {
    pub fn new(bytes_max: usize) -> Arc<SpareBuffers> {
        Arc::new(SpareBuffers { bytes_max, state: Mutex::default() })
    }

    /// An empty buffer for `bytes`, and at most half as many more.
    pub fn take(self: &Arc<Self>, bytes: usize) -> BytesMut {
        let mut state = self.state.lock();
        (state.is_open, state.is_used) = (true, true);
        if !std::mem::replace(&mut state.has_task, true) {
            tokio::spawn(free_when_unused(Arc::downgrade(self)));
        }
        match state.buffers.iter().rposition(|buffer| (bytes..=bytes + bytes / 2).contains(&buffer.capacity())) {
            Some(index) => state.buffers.remove(index),
            // The pages beyond the request cost nothing until a larger one uses them.
            None => BytesMut::with_capacity(bytes + bytes / 4),
        }
    }

    /// The contents of `buffer`, which is kept once they are dropped.
    pub fn lend(self: &Arc<Self>, buffer: BytesMut) -> Bytes {
        Bytes::from_owner(Lent(buffer, Arc::downgrade(self)))
    }

    /// Frees the buffers, and keeps none until the next [`SpareBuffers::take`].
    pub fn close(&self) {
        let mut state = self.state.lock();
        (state.is_open, state.buffers) = (false, Vec::new());
    }

    fn keep(&self, mut buffer: BytesMut) {
        let mut state = self.state.lock();
        if state.is_open && buffer.capacity() <= self.bytes_max {
            buffer.clear();
            state.buffers.push(buffer);
            let mut bytes = 0;
            let newest = state.buffers.iter().rev().take(COUNT_MAX).take_while(|buffer| {
                bytes += buffer.capacity();
                bytes <= self.bytes_max
            });
            let old_count = state.buffers.len() - newest.count();
            state.buffers.drain(..old_count);
        }
    }
}

impl AsRef<[u8]> for Lent {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        if let Some(spares) = self.1.upgrade() {
            spares.keep(std::mem::take(&mut self.0));
        }
    }
}

async fn free_when_unused(spares: Weak<SpareBuffers>) {
    loop {
        tokio::time::sleep(IDLE_TIME).await;
        let Some(spares) = spares.upgrade() else { return };
        let mut state = spares.state.lock();
        if !std::mem::take(&mut state.is_used) {
            *state = State::default();
            return;
        }
    }
}

/// The allocator reuses smaller buffers by itself.
pub(super) const BYTES_MIN: usize = 256 << 10;
const COUNT_MAX: usize = 64;
const IDLE_TIME: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    fn capacities(spares: &SpareBuffers) -> Vec<usize> {
        spares.state.lock().buffers.iter().map(BytesMut::capacity).collect()
    }

    #[tokio::test]
    async fn a_buffer_is_reused_only_after_its_request_and_for_a_similar_size() {
        let spares = SpareBuffers::new(2000);
        let mut buffer = spares.take(400);
        buffer.extend_from_slice(&[7; 400]);
        let address = buffer.as_ptr();
        let part = spares.lend(buffer).slice(100..);
        assert_eq!((capacities(&spares), &part[..]), (vec![], &[7; 300][..]));

        drop(part);
        assert_eq!([501, 300].map(|bytes| spares.take(bytes).capacity()), [626, 375]);
        let again = spares.take(450);
        assert_eq!((again.as_ptr(), again.len()), (address, 0));
    }

    #[tokio::test]
    async fn buffers_are_bounded_and_freed_when_unused_or_closed() {
        let spares = SpareBuffers::new(2000);
        let use_all = || drop([400, 800, 600, 4000].map(|bytes| spares.lend(spares.take(bytes))));
        use_all();
        assert_eq!(capacities(&spares), [1000, 750]);
        free_when_unused(Arc::downgrade(&spares)).await;
        assert_eq!(capacities(&spares), []);

        use_all();
        let late = spares.lend(spares.take(100));
        spares.close();
        drop(late);
        assert_eq!(capacities(&spares), []);
    }
}
