//! Runs a load with a thread for each connection.

use std::sync::Barrier;

use anyhow::{Result, anyhow};

/// The threads start to `run` when all have connected.
pub(super) fn run_each<N: Send, C>(
    numbers: impl ExactSizeIterator<Item = N>,
    connect: impl Fn(N) -> Result<C> + Sync,
    run: impl Fn(C) -> Result<()> + Sync,
) -> Result<()> {
    let barrier = Barrier::new(numbers.len());
    let work = &|number| {
        let connection = connect(number);
        barrier.wait();
        run(connection?)
    };

    std::thread::scope(|scope| {
        let threads: Vec<_> = numbers.map(|number| scope.spawn(move || work(number))).collect();
        threads.into_iter().try_for_each(|thread| thread.join().map_err(|_| anyhow!("a client panicked"))?)
    })
}
