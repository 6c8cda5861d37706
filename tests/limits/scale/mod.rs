//! Runs each operation on a cluster of one size and on one of ten times that size, and compares the work of their nodes.

#![allow(clippy::print_stdout, reason = "reports the measurements")]

mod meter;
mod operations;

use std::fmt::Write;
use std::{env, thread};

use meter::Cost;

/// How an operation's work may depend on the size of the cluster.
#[derive(Clone, Copy, Debug)]
enum Growth {
    Constant,
    Linear,
    /// Linear, and a broker opens 64 logs at a time. On a busy machine that takes several times as many threads.
    OpensLogs,
}

struct Measured {
    name: &'static str,
    growth: Growth,
    cost: Cost,
}

/// A resource that grows with the work done.
struct Resource {
    name: &'static str,
    amount: fn(&Cost) -> f64,
    /// A smaller amount at the small size counts as this much.
    floor: f64,
    /// Allowed for heartbeats and periodic files, so that a slow machine does not fail.
    per_second: f64,
}

const WRITTEN: Resource =
    Resource { name: "KiB written", amount: |cost| cost.written_kib, floor: 16.0, per_second: 16.0 };
const CPU: Resource = Resource { name: "CPU ms", amount: |cost| cost.cpu_ms, floor: 30.0, per_second: 20.0 };
const MEMORY: Resource = Resource { name: "peak MiB", amount: |cost| cost.memory_mib, floor: 4.0, per_second: 0.0 };

/// Checks only what does not depend on the speed of the machine.
#[test]
fn bytes_written_and_threads_grow_no_faster_than_each_job() {
    let (small, large) = thread::scope(|scope| {
        let small = scope.spawn(|| operations::run(30));
        let large = operations::run(300);
        (small.join().unwrap(), large)
    });
    compare(&small, &large, &[WRITTEN]);
}

#[test]
#[ignore = "takes minutes and needs an idle machine; run `make scale`"]
fn cpu_and_memory_grow_no_faster_than_each_job() {
    let size = env::var("SCALE_PARTITIONS").map_or(300, |text| text.parse().expect("SCALE_PARTITIONS is a number"));
    compare(&operations::run(size), &operations::run(10 * size), &[WRITTEN, CPU, MEMORY]);
}

fn compare(small: &[Measured], large: &[Measured], checked: &[Resource]) {
    let mut table = format!("{:<12}{:>16}", "operation", "seconds");
    [CPU, MEMORY, WRITTEN].iter().for_each(|resource| write!(table, "{:>20}", resource.name).unwrap());
    writeln!(table, "{:>14}", "more threads").unwrap();
    let mut faults = Vec::new();
    for (Measured { cost: small, .. }, Measured { name, growth, cost: large }) in small.iter().zip(large) {
        write!(table, "{name:<12}{:>16}", format!("{:.1} -> {:.1}", small.seconds, large.seconds)).unwrap();
        for Resource { amount, .. } in [CPU, MEMORY, WRITTEN] {
            write!(table, "{:>20}", format!("{:.0} -> {:.0}", amount(small), amount(large))).unwrap();
        }
        writeln!(table, "{:>14}", format!("{} -> {}", small.threads, large.threads)).unwrap();
        // Work that grows with the square of the size has a ratio of 100.
        let (ratio_max, threads_max) = match growth {
            Growth::Constant => (3.0, 64),
            Growth::Linear => (20.0, 64),
            Growth::OpensLogs => (20.0, 320),
        };
        for Resource { name: resource, amount, floor, per_second } in checked {
            let limit = ratio_max * amount(small).max(*floor) + per_second * large.seconds;
            if amount(large) > limit {
                faults.push(format!("{name} ({growth:?}): {:.0} {resource}, above {limit:.0}", amount(large)));
            }
        }
        if large.threads > threads_max {
            faults.push(format!("{name}: {} more threads, above {threads_max}", large.threads));
        }
    }
    println!("{table}");
    assert!(faults.is_empty(), "these grow too fast:\n{}", faults.join("\n"));
}
