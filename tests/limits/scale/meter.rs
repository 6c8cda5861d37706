//! Reads the work of a cluster's processes from /proc.

use std::collections::BTreeMap;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};
use std::{fs, thread};

use thalweg_tests::Cluster;

#[derive(Default)]
pub(super) struct Cost {
    pub seconds: f64,
    /// Of all nodes.
    pub cpu_ms: f64,
    /// Of all nodes, to files and sockets.
    pub written_kib: f64,
    /// The highest rise of one node's resident memory.
    pub memory_mib: f64,
    /// The highest rise of one node's thread count.
    pub threads: u64,
}

/// A node that starts during the operation counts from zero, and one that ends does not count.
pub(super) fn measure(cluster: &mut Cluster, operation: impl FnOnce(&mut Cluster)) -> Cost {
    let pids = cluster.pids();
    // Resets the peak of the resident memory.
    pids.iter().for_each(|pid| fs::write(format!("/proc/{pid}/clear_refs"), "5").unwrap());
    let before = BTreeMap::from_iter(pids.iter().map(|pid| (*pid, Reading::of(*pid))));
    let started = Instant::now();
    let (running, ended) = mpsc::channel::<()>();
    let at_first = before.clone();
    let sampler = thread::spawn(move || {
        let rise = |(pid, first): (&u32, &Reading)| field(*pid, "status", "Threads:")?.checked_sub(first.threads);
        let mut most = 0;
        while ended.recv_timeout(Duration::from_millis(10)) == Err(RecvTimeoutError::Timeout) {
            most = at_first.iter().filter_map(rise).fold(most, u64::max);
        }
        most
    });
    operation(cluster);
    drop(running);
    let mut cost = Cost { threads: sampler.join().unwrap(), ..Cost::default() };
    for pid in cluster.pids() {
        let (before, after) = (before.get(&pid).copied().unwrap_or_default(), Reading::of(pid));
        cost.cpu_ms += (after.cpu_ms - before.cpu_ms) as f64;
        cost.written_kib += (after.written_bytes - before.written_bytes) as f64 / 1024.0;
        cost.memory_mib = cost.memory_mib.max(after.peak_kib.saturating_sub(before.peak_kib) as f64 / 1024.0);
        cost.threads = cost.threads.max(after.threads.saturating_sub(before.threads));
    }
    Cost { seconds: started.elapsed().as_secs_f64(), ..cost }
}

/// Waits until the nodes have written no more than heartbeats for longer than a broker delays its catalog.
pub(super) fn settle(cluster: &mut Cluster) {
    let pids = cluster.pids();
    let written = || pids.iter().map(|pid| Reading::of(*pid).written_bytes).sum::<u64>();
    let mut history = vec![written()];
    // Nodes that never become quiet show in the cost of idling.
    for _ in 0..100 {
        thread::sleep(Duration::from_millis(100));
        history.push(written());
        if history.last_chunk::<13>().is_some_and(|window| window[12] - window[0] < 32 << 10) {
            return;
        }
    }
}

#[derive(Clone, Copy, Default)]
struct Reading {
    cpu_ms: u64,
    written_bytes: u64,
    peak_kib: u64,
    threads: u64,
}

impl Reading {
    fn of(pid: u32) -> Reading {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
        // utime and stime, in hundredths of a second.
        let times = stat.rsplit_once(") ").unwrap().1.split(' ').skip(11).take(2);
        Reading {
            cpu_ms: times.map(|ticks| 10 * ticks.parse::<u64>().unwrap()).sum(),
            written_bytes: field(pid, "io", "wchar:").expect("the kernel accounts for I/O"),
            peak_kib: field(pid, "status", "VmHWM:").unwrap(),
            threads: field(pid, "status", "Threads:").unwrap(),
        }
    }
}

fn field(pid: u32, file: &str, name: &str) -> Option<u64> {
    let text = fs::read_to_string(format!("/proc/{pid}/{file}")).ok()?;
    text.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse().ok())
}
