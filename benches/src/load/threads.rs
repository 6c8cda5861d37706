//! Runs a load with a thread for each connection, and adds up their work.

use std::sync::Barrier;

use anyhow::{Result, anyhow};

use super::{Outcome, Target};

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
        run(connection?)
    };

    std::thread::scope(|scope| {
        let threads: Vec<_> = numbers.map(|number| scope.spawn(move || work(number))).collect();
        let cpu = target.processes.cpu();
        barrier.wait();
        let results: Vec<_> =
            threads.into_iter().map(|thread| thread.join().map_err(|_| anyhow!("a client panicked"))?).collect();

        let server_cpu = target.processes.cpu()?.since(cpu?);
        Ok(Outcome { bytes: results.into_iter().sum::<Result<u64>>()?, server_cpu })
    })
}
