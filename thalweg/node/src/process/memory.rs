//! Reports the memory budget, and gives memory that was freed back to the operating system, once the node has become quiet.
//!
//! The C library keeps freed memory wherever something in use lies behind it. After a burst (thousands of partitions made, of
//! connections, of requests at a time) that is as much again as is in use.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use thalweg_broker::config::{Properties, keys};
use tracing::info;

use crate::node::config::cgroup;

/// Logs the sizes of the buffers, if the node has a budget.
pub fn log_budget(properties: &Properties) {
    let sizes: Vec<String> = properties.buffer_sizes().map(|(name, bytes)| format!("{name}={bytes}")).collect();
    if !sizes.is_empty() {
        let node_memory_bytes = Some(properties.read(keys::NODE_MEMORY_BYTES)).filter(|bytes| *bytes > 0);
        let cgroup_limit_bytes = cgroup::memory_limit_bytes();
        info!(cgroup_limit_bytes, node_memory_bytes, "memory is limited; buffer sizes: {}", sizes.join(" "));
    }
}

/// Runs as long as the node does.
pub async fn give_back_when_quiet() {
    let mut interval = tokio::time::interval(LOOKED_EVERY);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut quiet = Quiet::default();
    loop {
        interval.tick().await;
        let time = clock_gettime(ClockId::ProcessCPUTime);
        let cpu = Duration::new(time.tv_sec.unsigned_abs(), u32::try_from(time.tv_nsec).unwrap_or(0));
        if quiet.has_come(cpu) {
            // Some 20 ms for each 100 MB that goes. Cancelled only at shutdown.
            let _ = tokio::task::spawn_blocking(give_back).await;
        }
    }
}

/// Tells from processor time when work has ended.
#[derive(Debug, Default)]
struct Quiet {
    /// Taken by the process up to the last look.
    cpu: Duration,
    has_worked: bool,
    looks: u32,
}

impl Quiet {
    /// `cpu`: what the process has taken so far. True once after work, when there was nearly none at some looks in a row: who
    /// works now and then keeps its memory.
    fn has_come(&mut self, cpu: Duration) -> bool {
        let is_working = cpu.saturating_sub(self.cpu) >= WORK_MIN;
        self.cpu = cpu;
        if is_working {
            (self.has_worked, self.looks) = (true, 0);
            return false;
        }
        self.looks = self.looks.saturating_add(1);
        self.looks >= QUIET_LOOKS && std::mem::take(&mut self.has_worked)
    }
}

#[cfg(target_env = "gnu")]
#[expect(
    unsafe_code,
    reason = "no crate we have wraps this call; it takes a number only, and touches no memory in use"
)]
fn give_back() {
    // Whether there was any.
    let _ = unsafe { libc::malloc_trim(0) };
}

#[cfg(not(target_env = "gnu"))]
fn give_back() {}

const LOOKED_EVERY: Duration = Duration::from_secs(1);
/// Between two looks. An idle node takes a third of it.
const WORK_MIN: Duration = Duration::from_millis(30);
const QUIET_LOOKS: u32 = 3;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_given_back_once_after_work_and_not_between_bursts() {
        let mut quiet = Quiet::default();
        let mut cpu = Duration::ZERO;
        let mut looks = |milliseconds: &[u64]| -> Vec<bool> {
            let look = |taken: &u64| {
                cpu += Duration::from_millis(*taken);
                quiet.has_come(cpu)
            };
            milliseconds.iter().map(look).collect()
        };
        assert_eq!(looks(&[10, 10, 10, 10]), [false; 4], "nothing was done yet");
        assert_eq!(looks(&[900, 10, 10, 200, 10, 10]), [false; 6], "work goes on");
        assert_eq!(looks(&[10, 10, 10, 10]), [true, false, false, false], "once");
        assert_eq!(looks(&[40, 0, 0, 0]), [false, false, false, true], "after more work again");
    }
}
