//! Appends a connection's batches as fast as their disks sync them. Nothing more is read from the connection meanwhile.

use std::sync::Arc;

use thalweg_wire::obstacles::Resource;

use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::machine::partition::sync_budget::RecentBytes;
use crate::partition::disk::budget::{DirBudget, Reservation, is_budgeted};
use crate::partition::worker::{Append, extract};

/// Batches for which their directory has no room yet.
pub(super) struct Delayed {
    budget: Arc<DirBudget>,
    pub appends: Vec<Append>,
}

/// Appends the batches that need not wait, and returns the others.
pub(super) async fn append_admitted(
    services: &Services,
    cx: &RequestContext,
    recent: &mut RecentBytes,
    mut left: Vec<Append>,
) -> Vec<Delayed> {
    let mut delayed = Vec::new();
    while let Some(first) = left.first().map(|append| Arc::clone(&append.partition)) {
        let mut appends = match services.config.log_dirs.len() {
            1 => std::mem::take(&mut left),
            _ => extract(&mut left, |append| append.partition.dir.as_os_str() == first.dir.as_os_str()),
        };
        let (budget, bytes) = (services.flushers.budget(&first.dir), bytes_of(&appends));
        recent.add(services.clock.mono(), bytes);
        services.saturation.used(Resource::Disk, &first.dir.to_string_lossy(), bytes, || cx.client_name());

        let reservation = budget.try_reserve(bytes, recent);
        if reservation.is_none() && appends.iter().any(|append| is_budgeted(&append.partition.config())) {
            delayed.push(Delayed { budget, appends });
        } else {
            attach(reservation, &mut appends);
            services.workers().append(appends).await;
        }
    }
    delayed
}

/// Takes a turn for each piece, so that a request of any size exceeds the budget by little.
pub(super) async fn append_delayed(services: &Services, delayed: Vec<Delayed>) {
    for Delayed { budget, mut appends } in delayed {
        while !appends.is_empty() {
            let mut bytes = 0;
            let fitting = appends.iter().take_while(|append| {
                bytes += append.batch.len();
                bytes <= PIECE_BYTES_MAX
            });
            let count = fitting.count().max(1);
            let mut piece = Vec::from_iter(appends.drain(..count));

            let reservation = budget.reserve(bytes_of(&piece)).await;
            attach(Some(reservation), &mut piece);
            services.workers().append(piece).await;
        }
    }
}

fn attach(reservation: Option<Reservation>, appends: &mut [Append]) {
    if let Some(last) = appends.last_mut() {
        last.ack.reservation = reservation.map(Box::new);
    }
}

fn bytes_of(appends: &[Append]) -> u64 {
    appends.iter().map(|append| append.batch.len() as u64).sum()
}

const PIECE_BYTES_MAX: usize = 1 << 20;
