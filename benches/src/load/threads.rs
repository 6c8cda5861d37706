//! Runs a load with a thread for each connection, and adds up their work.

use std::sync::Barrier;
use std::time::Instant;

use anyhow::{Result, anyhow};

use super::{Outcome, Target};
use crate::process::thread_cpu;

/// One connection's part of an [`Outcome`].
#[derive(Default)]
pub(super) struct Share {
    pub request_count: u64,
    pub record_count: u64,
    pub bytes: u64,
    pub latencies_us: Vec<f64>,
}

/// The threads start to `run` when all have connected.
pub(super) fn measure<N: Send, C>(
    target: &Target,
    numbers: impl ExactSizeIterator<Item = N>,
    connect: impl Fn(N) -> Result<C> + Sync,
    run: impl Fn(C) -> Result<Share> + Sync,
) -> Result<Outcome> {
    let barrier = Barrier::new(numbers.len() + 1);
    let work = &|number| {
        let connection = connect(number);
        barrier.wait();
        let cpu = thread_cpu();
        anyhow::Ok((run(connection?)?, thread_cpu() - cpu))
    };

    std::thread::scope(|scope| {
        let threads: Vec<_> = numbers.map(|number| scope.spawn(move || work(number))).collect();
        let cpu = target.processes.cpu();
        let began = Instant::now();
        barrier.wait();
        let results: Vec<_> =
            threads.into_iter().map(|thread| thread.join().map_err(|_| anyhow!("a client panicked"))?).collect();

        let (elapsed, server_cpu) = (began.elapsed(), target.processes.cpu()?.since(cpu?));
        let mut outcome = Outcome { elapsed, server_cpu, ..Outcome::default() };
        for result in results {
            let (share, client_cpu) = result?;
            outcome.request_count += share.request_count;
            outcome.record_count += share.record_count;
            outcome.bytes += share.bytes;
            outcome.client_cpu += client_cpu;
            outcome.latencies_us.extend(share.latencies_us);
        }
        Ok(outcome)
    })
}
