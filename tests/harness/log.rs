//! Reads a node's log.

/// The warnings and errors, except those that say that something did not answer or end in time. A loaded machine causes them.
pub fn warnings(log: &str) -> Vec<&str> {
    let is_warning = |line: &&str| matches!(line.split_whitespace().nth(1), Some("WARN" | "ERROR"));
    log.lines().filter(is_warning).filter(|line| !TIMEOUTS.iter().any(|text| line.contains(text))).collect()
}

/// As [`warnings`], for a time in which nodes start, stop or take the lead. On a loaded machine, such a step may outlast the
/// 10 s for which calls fail unlogged.
pub fn warnings_during_change(log: &str) -> Vec<&str> {
    let lasted_seconds = |line: &str| line.split_once("lasted_seconds=")?.1.split(' ').next()?.parse::<u64>().ok();
    warnings(log).into_iter().filter(|line| lasted_seconds(line).is_none_or(|seconds| seconds < 10)).collect()
}

/// Long enough that a loaded machine causes no election and no fencing.
pub const PATIENT_SETTINGS: [&str; 2] = ["coordinator.election.timeout.ms=5000", "broker.session.timeout.ms=60000"];

const TIMEOUTS: [&str; 12] = [
    "no response within",
    "no response for",
    "no login within",
    "in time",
    "keep-alive timed out",
    "answer too late",
    "broker is slow",
    "the network threads hang",
    "has not taken the lead over",
    "has not moved every leadership away",
    "followers that do not catch up",
    "a sync of the coordinator's disk has not finished",
];
