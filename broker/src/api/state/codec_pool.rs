//! Runs the decompression, compression and conversion of batches off the network threads, at most one job for each core.

use std::sync::Arc;
use std::time::Duration;

use thalweg_inspect::obstacles::Resource;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::time::Instant;

use crate::cluster::saturation::Saturation;
use crate::transport::request_budget::ByteBudget;
use crate::transport::turns::{Order, Turns};

pub(crate) struct CodecPool {
    turns: Turns,
    saturation: Arc<Saturation>,
    /// For Fetch responses in the old message formats, until they are sent.
    pub converted_bytes: ByteBudget,
}

/// What one connection's batches have cost. The size of a compressed batch says little about that.
#[derive(Debug, Default)]
pub(crate) struct CodecHistory {
    last_cost: Option<Duration>,
    /// The size of a batch that the network thread had to give up on.
    pub costly_bytes: Option<usize>,
}

impl CodecPool {
    pub(crate) fn new(saturation: Arc<Saturation>) -> CodecPool {
        let core_count = std::thread::available_parallelism().map_or(1, usize::from);
        CodecPool {
            turns: Turns::new(core_count, Order::CheapFirst),
            saturation,
            converted_bytes: ByteBudget::new(CONVERTED_BYTES_MAX),
        }
    }

    /// Runs `job` within the calling task, so request quotas count its time. The thread's other tasks move to another thread.
    /// Cancellation drops a job that has not started.
    pub(crate) async fn run<T>(&self, history: &mut CodecHistory, batch_bytes: usize, job: impl FnOnce() -> T) -> T {
        let arrived = Instant::now();
        let guess = Duration::from_nanos(batch_bytes as u64 * GUESSED_NANOS_PER_BYTE);
        let _turn = self.turns.take(history.last_cost.unwrap_or(guess)).await;
        let began = Instant::now();
        if began - arrived >= REPORTED_WAIT_MIN {
            self.saturation.waited(Resource::Cpu, "", began - arrived);
        }

        let may_block = Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread;
        let outcome = if may_block { tokio::task::block_in_place(job) } else { job() };
        history.last_cost = Some(began.elapsed());
        outcome
    }
}

const CONVERTED_BYTES_MAX: usize = 128 << 20;
/// High, so that a client gains nothing by reconnecting.
const GUESSED_NANOS_PER_BYTE: u64 = 1_000;
const REPORTED_WAIT_MIN: Duration = Duration::from_millis(250);
