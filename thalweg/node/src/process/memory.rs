//! Reports the memory budget, and returns freed memory to the operating system.
//!
//! The C library keeps freed memory that lies below memory in use. After a burst of partitions, connections or requests, that
//! can be as much as the node uses.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use thalweg_broker::config::{Properties, keys};
use tracing::info;

use crate::node::config::cgroup;

/// Logs the sizes of the buffers, if the node has a budget.
pub(crate) fn log_budget(properties: &Properties) {
    let sizes: Vec<String> = properties.buffer_sizes().map(|(name, bytes)| format!("{name}={bytes}")).collect();
    if !sizes.is_empty() {
        let node_memory_bytes = Some(properties.read(keys::NODE_MEMORY_BYTES)).filter(|bytes| *bytes > 0);
        let cgroup_limit_bytes = cgroup::memory_limit_bytes();
        info!(cgroup_limit_bytes, node_memory_bytes, "memory is limited; buffer sizes: {}", sizes.join(" "));
    }
}

/// Runs as long as the node does.
pub(crate) async fn return_freed() {
    let mut interval = tokio::time::interval(CHECK_INTERVAL);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut schedule = Schedule::default();
    loop {
        interval.tick().await;
        let time = clock_gettime(ClockId::ProcessCPUTime);
        let cpu = Duration::new(time.tv_sec.unsigned_abs(), u32::try_from(time.tv_nsec).unwrap_or(0));
        if schedule.is_due(cpu) {
            // Takes about 20 ms for each 100 MB that it returns. Cancelled only at shutdown.
            let _ = tokio::task::spawn_blocking(trim).await;
        }
    }
}

/// Decides from the process's CPU time when to return memory.
///
/// Memory that is returned and then needed again costs page faults, so a working node does it only once a minute.
/// A quiet node does it as often, because a closed connection frees its buffers with hardly any CPU time.
#[derive(Debug, Default)]
struct Schedule {
    /// The process's total at the last check.
    cpu: Duration,
    /// The checks since the last return.
    check_count: u32,
    /// One of them found work.
    has_worked: bool,
    /// The last checks in a row that found no work.
    quiet_count: u32,
}

impl Schedule {
    /// Called once for each check, with the CPU time that the process has used so far.
    fn is_due(&mut self, cpu: Duration) -> bool {
        let is_working = cpu.saturating_sub(self.cpu) >= WORK_MIN;
        self.cpu = cpu;
        self.quiet_count = if is_working { 0 } else { self.quiet_count.saturating_add(1) };
        self.check_count += 1;
        self.has_worked |= is_working;

        let has_become_quiet = self.has_worked && self.quiet_count >= QUIET_CHECKS;
        let is_due = has_become_quiet || self.check_count >= CHECKS_MAX;
        if is_due {
            (self.check_count, self.has_worked) = (0, false);
        }
        is_due
    }
}

#[cfg(target_env = "gnu")]
#[expect(
    unsafe_code,
    reason = "no crate we have wraps this call; it takes a number only, and touches no memory in use"
)]
fn trim() {
    // The result only says whether any memory was returned.
    let _ = unsafe { libc::malloc_trim(0) };
}

#[cfg(not(target_env = "gnu"))]
fn trim() {}

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Between two checks. An idle node takes a third of it.
const WORK_MIN: Duration = Duration::from_millis(30);
const QUIET_CHECKS: u32 = 3;
const CHECKS_MAX: u32 = 60;

#[cfg(test)]
mod tests {
    use super::*;

    /// The numbers of the checks that return memory, given the CPU time before each.
    fn due_checks(milliseconds: &[u64]) -> Vec<usize> {
        let (mut schedule, mut cpu) = (Schedule::default(), Duration::ZERO);
        let is_due = |check: &usize| {
            cpu += Duration::from_millis(milliseconds[check - 1]);
            schedule.is_due(cpu)
        };
        (1..=milliseconds.len()).filter(is_due).collect()
    }

    #[test]
    fn memory_is_returned_once_after_work_and_not_between_bursts() {
        assert_eq!(due_checks(&[900, 10, 10, 200, 10, 10, 10, 10, 10, 10, 40, 0, 0, 0]), [7, 14]);
    }

    #[test]
    fn a_node_that_stays_busy_or_quiet_returns_memory_once_a_minute() {
        assert_eq!(due_checks(&[10; 130]), [60, 120]);
        assert_eq!(due_checks(&[500; 130]), [60, 120]);
        assert_eq!(due_checks(&[500, 10].repeat(40)), [60]);
    }
}
