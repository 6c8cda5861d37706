//! `thalweg perf`: how fast a cluster is from here, with percentiles and with what was waited for.

mod consume;
mod e2e;
mod pace;
mod produce;
mod summary;

use clap::Subcommand;
use thalweg_admin::failure::Failure;

#[derive(Debug, Subcommand)]
pub(crate) enum PerfCommand {
    /// Measure produce throughput and acknowledgement latency
    Produce(produce::Produce),
    /// Measure consume throughput over a whole topic
    Consume(consume::Consume),
    /// Measure the latency from producer to consumer at a fixed rate
    E2e(e2e::EndToEnd),
}

pub(crate) async fn run(command: PerfCommand) -> Result<(), Failure> {
    match command {
        PerfCommand::Produce(verb) => verb.run().await,
        PerfCommand::Consume(verb) => verb.run().await,
        PerfCommand::E2e(verb) => verb.run().await,
    }
}
