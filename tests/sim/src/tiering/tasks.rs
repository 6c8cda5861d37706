//! Runs a broker's jobs as futures that are polled once in each tick, and carries their requests.

use std::cell::{Cell, RefCell, RefMut};
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, Waker};

use thalweg_broker::machine::tier::upload::StepError;
use thalweg_proto::v1::ObjectEntry;
use thalweg_proto::v1::head_change::Kind;

use super::broker::Broker;
use super::store::Stored;
use super::{TICK_MS, World};

#[derive(Default)]
pub(super) struct Tasks(Vec<(Weak<()>, Job)>);

type Job = Pin<Box<dyn Future<Output = ()>>>;

/// One copy of a request. It takes effect even if its job has ended.
pub(super) type Request = Rc<dyn Fn(&mut World)>;

/// A job's access to the world from one broker.
#[derive(Clone)]
pub(super) struct Node {
    pub shared: Rc<RefCell<World>>,
    pub cluster: usize,
    pub id: usize,
}

impl Tasks {
    /// The job is cancelled when `owner` is dropped.
    pub(super) fn spawn(&mut self, owner: &Rc<()>, job: impl Future<Output = ()> + 'static) {
        self.0.push((Rc::downgrade(owner), Box::pin(job)));
    }

    pub(super) fn poll(&mut self) {
        let mut context = Context::from_waker(Waker::noop());
        self.0.retain_mut(|(owner, job)| owner.strong_count() > 0 && job.as_mut().poll(&mut context).is_pending());
    }
}

impl Node {
    pub(super) fn world(&self) -> RefMut<'_, World> {
        self.shared.borrow_mut()
    }

    pub(super) fn broker(&self) -> RefMut<'_, Broker> {
        RefMut::map(self.world(), |world| &mut world.clusters[self.cluster].brokers[self.id])
    }

    pub(super) fn trace(&self, event: fmt::Arguments<'_>) {
        self.world().trace(format_args!("broker {}.{} {event}", self.cluster, self.id));
    }

    pub(super) async fn until(&self, holds: impl Fn() -> bool) {
        poll_fn(|_| if holds() { Poll::Ready(()) } else { Poll::Pending }).await;
    }

    pub(super) async fn next_tick(&self) {
        let now_ms = self.world().now_ms;
        self.until(|| self.world().now_ms > now_ms).await;
    }

    /// A request to the bucket.
    pub(super) async fn ask<T: 'static>(&self, work: impl Fn(&mut World) -> T + 'static) -> Result<T, StepError> {
        let is_down = self.world().is_bucket_down();
        self.request(is_down, work).await.ok_or(StepError::Other)
    }

    /// S9.
    pub(super) async fn confirm_owner(&self) -> Result<(), StepError> {
        let own = self.broker().image.owner;
        let began_ms = self.world().now_ms;
        let is_owner = self.ask(|world| world.store.owner).await == Ok(own) && own > 0;
        self.broker().confirmed_ms = is_owner.then_some(began_ms);
        if is_owner { Ok(()) } else { Err(StepError::Other) }
    }

    pub(super) async fn get(&self, entry: ObjectEntry) -> Result<Rc<Stored>, StepError> {
        self.ask(move |world| world.store.get(&entry).cloned()).await?.ok_or(StepError::FooterLost)
    }

    /// Repeats the change until it is decided, and returns when the broker's image shows the outcome.
    pub(super) async fn propose(&self, change: Kind) -> Result<(), StepError> {
        let (cluster, id, epoch) = (self.cluster, self.id, self.broker().image.partition.leader_epoch);
        loop {
            let change = change.clone();
            let decided = self.request(false, move |world| {
                let is_applied = world.clusters[cluster].change_head(id, epoch, change.clone());
                world.head_changed(cluster);
                (is_applied, world.clusters[cluster].image().index)
            });
            if let Some((is_applied, index)) = decided.await {
                self.until(|| self.broker().image.index >= index).await;
                return if is_applied { Ok(()) } else { Err(StepError::Other) };
            }
        }
    }

    /// The request may be lost, delayed or repeated, and its response lost or delayed. `None` after a timeout.
    async fn request<T: 'static>(&self, is_lost: bool, work: impl Fn(&mut World) -> T + 'static) -> Option<T> {
        let response: Rc<Cell<Option<(u64, T)>>> = Rc::default();
        let slot = Rc::clone(&response);
        let request: Request = Rc::new(move |world| {
            let (result, arrival_ms) = (work(world), world.now_ms + world.delay_ms());
            if !world.has_message_fault() {
                slot.set(slot.take().or(Some((arrival_ms, result))));
            }
        });
        let deadline_ms = self.world().now_ms + TIMEOUT_MS;
        if !is_lost {
            self.world().send(&request);
        }
        poll_fn(|_| {
            let now_ms = self.world().now_ms;
            match response.take() {
                Some((arrival_ms, result)) if arrival_ms <= now_ms => Poll::Ready(Some(result)),
                _ if now_ms >= deadline_ms => Poll::Ready(None),
                later => {
                    response.set(later);
                    Poll::Pending
                }
            }
        })
        .await
    }
}

impl World {
    fn send(&mut self, request: &Request) {
        for _ in 0..u8::from(!self.has_message_fault()) + u8::from(self.has_message_fault()) {
            match self.delay_ms() {
                0 => request(self),
                delay_ms => self.requests.push((self.now_ms + delay_ms, Rc::clone(request))),
            }
        }
    }

    pub(super) fn deliver_requests(&mut self) {
        while let Some(position) = self.requests.iter().position(|(arrival_ms, _)| *arrival_ms <= self.now_ms) {
            let (_, request) = self.requests.swap_remove(position);
            request(self);
        }
    }

    fn delay_ms(&mut self) -> u64 {
        let is_slow = !self.is_healed() && self.rng.chance(250);
        if self.has_message_fault() { self.rng.below(DELAY_MAX_MS) } else { TICK_MS * u64::from(is_slow) }
    }

    fn has_message_fault(&mut self) -> bool {
        !self.is_healed() && self.rng.chance(self.plan.message_faults_per_mille)
    }
}

pub(super) const DELAY_MAX_MS: u64 = 60 * TICK_MS;
const TIMEOUT_MS: u64 = 6 * TICK_MS;
