//! Runs a load with a thread for each connection, and adds up their work.

use std::sync::Barrier;
use std::time::Instant;

use anyhow::{Result, anyhow};

use super::{Outcome, Target};
use crate::process::thread_cpu;

/// The threads start to `run` when all have connected. Each returns the bytes of its record values.
pub(super) fn measure<N: Send, C>(
    target: &Target,
    numbers: impl ExactSizeIterator<Item = N>,
    connect: impl Fn(N) -> Result<C> + Sync,
    run: impl Fn(C) -> Result<u64> + Sync,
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
            let (bytes, client_cpu) = result?;
            outcome.bytes += bytes;
            outcome.client_cpu += client_cpu;
        }
        Ok(outcome)
    })
}
