//! Bounds the connections that exceed the clients' limits and may still turn out to be a node's.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

/// Never refuses a newcomer, because idle connections could then keep a node out. It evicts the oldest connection of the address
/// that has the most.
pub(super) struct WaitingRoom {
    capacity: usize,
    free: Arc<Semaphore>,
    /// Oldest first. A cancelled token stands for a connection that has left or must leave.
    waiting: Mutex<Vec<(IpAddr, CancellationToken)>>,
}

pub(super) struct Seat {
    /// Once it is cancelled, the owner must drop the seat without waiting for its peer.
    pub evicted: CancellationToken,
    _permit: OwnedSemaphorePermit,
}

impl WaitingRoom {
    pub(super) fn new(capacity: usize) -> WaitingRoom {
        WaitingRoom { capacity, free: Arc::new(Semaphore::new(capacity)), waiting: Mutex::default() }
    }

    /// Waits until an evicted connection has left, so that a fast accept loop cannot pile up descriptors.
    pub(super) async fn enter(&self, address: IpAddr) -> Seat {
        let evicted = self.make_room(address);
        Seat { evicted, _permit: Arc::clone(&self.free).acquire_owned().await.expect("the semaphore is never closed") }
    }

    fn make_room(&self, address: IpAddr) -> CancellationToken {
        let mut waiting = self.waiting.lock();
        waiting.retain(|(_, evicted)| !evicted.is_cancelled());
        if waiting.len() >= self.capacity {
            let mut counts = HashMap::from([(address, 1usize)]);
            waiting.iter().for_each(|(from, _)| *counts.entry(*from).or_default() += 1);
            if let Some((_, evicted)) = waiting.iter().rev().max_by_key(|(from, _)| counts[from]) {
                evicted.cancel();
            }
        }
        let evicted = CancellationToken::new();
        waiting.push((address, evicted.clone()));
        evicted
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        self.evicted.cancel();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_newcomer_gets_the_oldest_seat_of_the_busiest_address_once_that_is_free() {
        let room = WaitingRoom::new(3);
        let enter = |last: u8| room.enter(IpAddr::from([10, 0, 0, last]));
        let [lone, older, newer] = [1, 2, 2].map(|last| enter(last).now_or_never().unwrap());
        let mut newcomer = Box::pin(enter(3));
        assert!(newcomer.as_mut().now_or_never().is_none());
        assert_eq!([&lone, &older, &newer].map(|seat| seat.evicted.is_cancelled()), [false, true, false]);
        drop(older);
        drop(newcomer.now_or_never().unwrap());
        assert!(enter(4).now_or_never().is_some());
        assert!(!lone.evicted.is_cancelled() && !newer.evicted.is_cancelled(), "a seat was free");
    }
}
