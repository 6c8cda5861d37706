//! Bounds the bytes of requests in flight over all connections. A connection that needs more waits until other requests
//! are answered.
//!
//! No client can keep the budget from the others:
//! - Bytes that were announced but have not arrived take at most half of it. Beyond that a share grows as its request arrives.
//! - One request at a time may finish beyond the budget, so that partly received requests cannot deadlock.
//! - Small requests, medium ones and fetches each have a reserve, because produce requests that are pushed back can fill the budget.
//! - While a request waits, connections that have held a large share for long are closed.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::spare_buffers::SpareBuffers;

/// A bound on request bytes in memory. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct ByteBudget {
    units: Arc<Semaphore>,
    unit_count: u32,
    small_units: Arc<Semaphore>,
    medium_units: Arc<Semaphore>,
    fetch_units: Arc<Semaphore>,
    overdraft: Arc<Semaphore>,
    /// Notified each [`WAIT_MAX`] that a request waits.
    starved: Arc<Notify>,
    /// They take half of the budget at most.
    pub(super) spares: Arc<SpareBuffers>,
}

/// Some bytes of the budget; dropping gives them back.
#[derive(Debug)]
pub struct BudgetShare {
    units: OwnedSemaphorePermit,
    _overdraft: Option<OwnedSemaphorePermit>,
    bytes: usize,
    granted_at: Instant,
    /// Before any wait for memory. The client's timeout was running by then.
    pub(crate) requested_at: Instant,
}

/// Decides which reserves a request may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestKind {
    /// The produce requests that fill the budget may be waiting for it.
    Fetch,
    /// A produce request whose predecessor had to wait. It gets no reserve.
    PushedBack,
    Other,
}

impl ByteBudget {
    pub(crate) fn new(bytes: usize) -> ByteBudget {
        let unit_count = u32::try_from(bytes / UNIT_BYTES).unwrap_or(u32::MAX).max(1);
        let semaphore = |count: u32| Arc::new(Semaphore::new(count as usize));
        ByteBudget {
            units: semaphore(unit_count),
            unit_count,
            small_units: semaphore(unit_count / RESERVE_DIVISOR),
            medium_units: semaphore(unit_count / RESERVE_DIVISOR),
            fetch_units: semaphore(unit_count / RESERVE_DIVISOR),
            overdraft: semaphore(1),
            starved: Arc::default(),
            spares: SpareBuffers::new(bytes / 2),
        }
    }

    /// Waits for room. A request larger than the whole budget gets all of it, so that it runs alone instead of waiting
    /// for ever.
    pub(crate) async fn take(&self, bytes: usize) -> BudgetShare {
        BudgetShare::new(self.acquire(&self.units, self.units_of(bytes)).await, bytes)
    }

    /// The first share for a request of `size` bytes; it may cover only a part.
    pub(crate) async fn begin(&self, size: usize, kind: RequestKind) -> BudgetShare {
        let count = self.units_of(size);
        if self.units.available_permits() >= count as usize + self.unit_count as usize / 2
            && let Ok(units) = Arc::clone(&self.units).try_acquire_many_owned(count)
        {
            return BudgetShare::new(units, size);
        }
        // Boxed, as every connection's task would carry the space for this rare wait.
        Box::pin(async {
            let (requested_at, is_small) = (Instant::now(), size <= SMALL_BYTES_MAX && kind != RequestKind::PushedBack);
            let share = tokio::select! {
                biased;
                share = self.take(size.min(SMALL_BYTES_MAX)) => share,
                units = self.acquire(&self.small_units, count), if is_small => BudgetShare::new(units, size),
                Some(units) = self.acquire_reserve(size, kind) => BudgetShare::new(units, size),
            };
            BudgetShare { requested_at, ..share }
        })
        .await
    }

    /// Extends a share towards the `size` of its request. Cancellation loses nothing.
    pub(crate) async fn grow(&self, share: &mut BudgetShare, size: usize, kind: RequestKind) {
        let step = share.bytes.min(STEP_BYTES_MAX).min(size - share.bytes);
        tokio::select! {
            biased;
            units = self.acquire(&self.units, self.units_of(step)) => {
                share.units.merge(units);
                share.bytes += step;
            }
            Some(units) = self.acquire_reserve(size, kind) => (share.units, share.bytes) = (units, size),
            permit = self.acquire(&self.overdraft, 1) => (share._overdraft, share.bytes) = (Some(permit), size),
        }
        share.granted_at = Instant::now();
    }

    /// Resolves when `share` is to be given up: it is large and old, and another request has been waiting.
    pub(crate) async fn reclaimed(&self, share: Option<&BudgetShare>) {
        let Some(share) = share.filter(|share| share.bytes >= RECLAIMED_BYTES_MIN) else {
            return std::future::pending().await;
        };
        loop {
            self.starved.notified().await;
            if share.granted_at.elapsed() >= HOLD_MAX {
                return;
            }
        }
    }

    /// Room for a whole request; `None` if it may use neither the medium reserve nor that of fetches.
    async fn acquire_reserve(&self, size: usize, kind: RequestKind) -> Option<OwnedSemaphorePermit> {
        let reserve = match kind {
            RequestKind::Fetch => &self.fetch_units,
            RequestKind::Other if size <= MEDIUM_BYTES_MAX => &self.medium_units,
            RequestKind::Other | RequestKind::PushedBack => return None,
        };
        let count = self.units_of(size);
        if count > self.unit_count / RESERVE_DIVISOR {
            return None;
        }
        Some(self.acquire(reserve, count).await)
    }

    async fn acquire(&self, from: &Arc<Semaphore>, count: u32) -> OwnedSemaphorePermit {
        let mut acquiring = std::pin::pin!(Arc::clone(from).acquire_many_owned(count));
        loop {
            match tokio::time::timeout(WAIT_MAX, &mut acquiring).await {
                Ok(permit) => return permit.expect("the budget is never closed"),
                Err(_) => self.starved.notify_waiters(),
            }
        }
    }

    fn units_of(&self, bytes: usize) -> u32 {
        u32::try_from(bytes.div_ceil(UNIT_BYTES)).unwrap_or(u32::MAX).clamp(1, self.unit_count)
    }
}

impl BudgetShare {
    /// For data that no request brought.
    pub(crate) fn empty() -> BudgetShare {
        let units = Arc::new(Semaphore::new(0)).try_acquire_many_owned(0).expect("zero permits are always available");
        BudgetShare::new(units, 0)
    }

    fn new(units: OwnedSemaphorePermit, bytes: usize) -> BudgetShare {
        let now = Instant::now();
        BudgetShare { units, _overdraft: None, bytes, granted_at: now, requested_at: now }
    }

    /// How many bytes of its request it covers.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }
}

const UNIT_BYTES: usize = 1 << 10;
const SMALL_BYTES_MAX: usize = 32 << 10;
const MEDIUM_BYTES_MAX: usize = 256 << 10;
/// Each reserve adds this fraction to the budget.
const RESERVE_DIVISOR: u32 = 16;
const STEP_BYTES_MAX: usize = 1 << 20;
const RECLAIMED_BYTES_MIN: usize = 16 << 10;
/// Once a request has waited this long, connections that have held `RECLAIMED_BYTES_MIN` for `HOLD_MAX` are closed.
const WAIT_MAX: Duration = Duration::from_secs(1);
const HOLD_MAX: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::RequestKind::{Fetch, Other, PushedBack};
    use super::*;

    #[tokio::test]
    async fn waiting_produce_requests_leave_room_for_light_clients_and_fetches() {
        let budget = ByteBudget::new(16 << 20);
        let begin = |size, kind| budget.begin(size, kind).now_or_never();
        let _most = budget.take((16 << 20) - 2 * SMALL_BYTES_MAX).await;
        let (mut heavy, mut fetch) = (begin(1 << 20, Other).unwrap(), begin(500_000, Fetch).unwrap());
        budget.grow(&mut heavy, 1 << 20, Other).await;
        assert!(begin(1 << 20, Other).is_none() && begin(100, PushedBack).is_none());
        assert_eq!(begin(70_000, Other).unwrap().bytes(), 70_000);

        let _reserves = Vec::from_iter(std::iter::from_fn(|| begin(SMALL_BYTES_MAX, Other)));
        tokio::task::yield_now().await;
        assert_eq!(begin(500_000, Fetch).unwrap().bytes(), 500_000);
        budget.grow(&mut fetch, 500_000, Fetch).now_or_never().unwrap();
        assert_eq!(fetch.bytes(), 500_000);
    }

    #[tokio::test]
    async fn a_request_waits_until_others_are_answered() {
        let budget = ByteBudget::new(10 << 10);
        let first = budget.take(8 << 10).await;
        assert!(budget.take(3 << 10).now_or_never().is_none());
        drop(first);
        assert!(budget.take(3 << 10).now_or_never().is_some());
    }

    #[tokio::test]
    async fn partly_received_requests_that_fill_the_budget_finish_one_after_another() {
        let (budget, size) = (ByteBudget::new(2 * SMALL_BYTES_MAX), 1 << 20);
        let (mut first, mut second) = (budget.begin(size, Other).await, budget.begin(size, Other).await);
        assert!(budget.begin(100, Other).now_or_never().is_some(), "small requests have a reserve");
        budget.grow(&mut first, size, Other).now_or_never().unwrap();
        assert_eq!(first.bytes(), size);
        assert!(budget.grow(&mut second, size, Other).now_or_never().is_none());
        drop(first);
        while second.bytes() < size {
            budget.grow(&mut second, size, Other).now_or_never().unwrap();
        }
    }

    #[tokio::test]
    async fn an_old_share_is_reclaimed_only_while_another_request_waits() {
        let budget = ByteBudget::new(1 << 20);
        let mut held = budget.take(1 << 20).await;
        held.granted_at -= HOLD_MAX;
        let reclaimed = || tokio::time::timeout(10 * HOLD_MAX, budget.reclaimed(Some(&held)));
        assert!(reclaimed().now_or_never().is_none());
        tokio::select! {
            _ = budget.begin(1 << 19, Other) => panic!("there is no room"),
            outcome = reclaimed() => outcome.unwrap(),
        }
    }

    #[tokio::test]
    async fn a_request_larger_than_the_budget_is_taken_alone() {
        let budget = ByteBudget::new(10 << 10);
        let all = budget.take(1 << 30).await;
        assert!(budget.take(1).now_or_never().is_none());
        drop(all);
        assert!(budget.take(1).now_or_never().is_some());
    }
}
