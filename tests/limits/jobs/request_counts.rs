//! The requests of a command or a console page grow with the brokers, and not with the topics, partitions or groups.

use std::thread;

use super::{jobs, measure_all};

/// Goal: no job sends a request for each topic, partition, group or transactional id. Method: the same jobs on a small and a
/// large cluster, counted by the broker.
#[test]
fn no_command_or_page_sends_more_requests_to_a_larger_cluster() {
    let (small, large) = thread::scope(|scope| {
        let small = scope.spawn(|| measure_all(SMALL, 2));
        let large = measure_all(LARGE, 2);
        (small.join().unwrap(), large)
    });
    assert!(large.iter().any(|one| one.requests.contains_key(r#"{api="Produce"}"#)), "nothing is counted");

    let mut faults = Vec::new();
    for ((job, small), large) in jobs().iter().zip(small).zip(large) {
        // A job that waits polls, and commits what it has done so far.
        let allowed = f64::from(LARGE - SMALL) / 2.0 + POLLS_PER_SECOND * large.seconds;
        for (api, count) in &large.requests {
            // The console calls the registry within its own process.
            if api == "the registry" && job.line.starts_with("GET ") {
                continue;
            }
            let before = small.requests.get(api).copied().unwrap_or(0.0);
            // The registry's API reads the settings of one subject, and writes one version, in a request.
            let is_for_each = job.line.starts_with("schema import") && api == "the registry";
            if count - before > allowed + if is_for_each { IMPORT_REQUESTS * f64::from(LARGE - SMALL) } else { 0.0 } {
                faults.push(format!("{}: {before} and then {count} of {api}", job.line));
            }
        }
        faults.extend(small.failure.or(large.failure));
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

/// For each subject of one version.
const IMPORT_REQUESTS: f64 = 3.0;
const SMALL: i32 = 2;
const LARGE: i32 = 62;
const POLLS_PER_SECOND: f64 = 5.0;
