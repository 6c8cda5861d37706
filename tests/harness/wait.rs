//! Waiting for a condition. A test that waits in vain fails with what it awaited and what it saw last.

use std::fmt::Debug;
use std::thread;
use std::time::{Duration, Instant};

/// Waits until `holds`.
#[track_caller]
pub fn until(what: &str, holds: impl FnMut() -> bool) {
    until_value(what, holds, |holds| *holds);
}

/// Asks until the value is wanted, and returns it.
#[track_caller]
pub fn until_value<V: Debug>(what: &str, ask: impl FnMut() -> V, is_wanted: impl Fn(&V) -> bool) -> V {
    until_within(DEADLINE, what, ask, is_wanted)
}

/// Repeats `attempt` until it has a result.
#[track_caller]
pub fn until_some<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    let mut found = None;
    until(what, || {
        found = attempt();
        found.is_some()
    });
    found.expect("the wait ended with a result")
}

/// As [`until_value`], for the rare wait that may take longer than [`DEADLINE`] when all is well.
#[track_caller]
pub fn until_within<V: Debug>(
    deadline: Duration,
    what: &str,
    mut ask: impl FnMut() -> V,
    is_wanted: impl Fn(&V) -> bool,
) -> V {
    let began = Instant::now();
    loop {
        let value = ask();
        if is_wanted(&value) {
            return value;
        }
        thread::sleep(pause_or_fail(began, deadline, what, &value));
    }
}

/// As [`until`]; other tasks run meanwhile.
pub async fn until_async(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let began = Instant::now();
    while !holds().await {
        tokio::time::sleep(pause_or_fail(began, DEADLINE, what, &false)).await;
    }
}

/// The pause grows with the wait, so that a short wait ends promptly and a long one leaves the processor to the nodes.
#[track_caller]
fn pause_or_fail(began: Instant, deadline: Duration, what: &str, last: &dyn Debug) -> Duration {
    let waited = began.elapsed();
    assert!(waited < deadline, "waited {deadline:?} in vain for: {what}\nlast seen: {last:#?}");
    (waited / 4).clamp(PAUSE_MIN, PAUSE_MAX)
}

/// After this a test fails. Nothing waits this long when it works, also not for an unoptimized node on a busy machine.
pub const DEADLINE: Duration = Duration::from_secs(300);
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(200);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "in vain for: an even number\nlast seen: 7")]
    fn a_failure_names_what_was_awaited_and_the_last_value() {
        until_within(Duration::ZERO, "an even number", || 7, |number| number % 2 == 0);
    }
}
