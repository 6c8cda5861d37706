//! Times the jobs on a cluster of one size and on one of ten times that size.

#![allow(clippy::print_stdout, reason = "reports the measurements")]

use std::env;

use super::{jobs, measure_all};

#[test]
#[ignore = "takes minutes and needs an idle machine; run `make job-times`"]
fn no_command_or_page_takes_longer_than_its_work() {
    let size = env::var("JOB_SIZE").map_or(50, |text| text.parse().expect("JOB_SIZE is a number"));
    let (small, large) = (measure_all(size, RECORD_COUNT), measure_all(10 * size, RECORD_COUNT));

    println!("\n| job | s at {size} | s at {0} | the node's CPU at {0}, s | requests at {0} |", 10 * size);
    println!("|---|--:|--:|--:|--:|");
    let (mut faults, mut quick_count) = (Vec::new(), 0);
    for ((job, small), large) in jobs().iter().zip(small).zip(large) {
        if job.is_shown || large.seconds >= SHOWN_SECONDS {
            let name = job.line.replace("HOME/", "").replace('|', "\\|");
            let requests = large.requests.values().sum::<f64>();
            let figures = [small.seconds, large.seconds, large.node_cpu_seconds].map(|one| format!("{one:.2}"));
            println!("| `{name}` | {} | {requests} |", figures.join(" | "));
        } else {
            quick_count += 1;
        }
        if large.seconds > RATIO_MAX * small.seconds.max(FLOOR_SECONDS) {
            faults.push(format!("{}: {:.2} s and then {:.2} s", job.line, small.seconds, large.seconds));
        }
        faults.extend(small.failure.or(large.failure));
    }
    println!("\nEach of the other {quick_count} jobs takes less than {SHOWN_SECONDS} s at {}.\n", 10 * size);
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

/// In each partition of `wide`.
const RECORD_COUNT: usize = 200;
const SHOWN_SECONDS: f64 = 0.5;
/// Work that grows with the square of the size has a ratio of 100.
const RATIO_MAX: f64 = 20.0;
/// A shorter time at the small size counts as this much.
const FLOOR_SECONDS: f64 = 0.05;
