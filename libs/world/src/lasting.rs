//! Logs a lasting cause at its beginning, in a rare reminder, and at its end.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::LazyLock;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_model::MonoTime;
use thalweg_model::lasting::LastingCause;
pub use thalweg_model::lasting::{LEADER_CHANGE, PLANNED_RESTART};

use crate::Clock;

/// One cause. Report every failure and every success to it.
///
/// Each method returns the seconds that the cause has lasted if a line is due. Log them as the field `lasted_seconds`: a
/// failure as a warning or an error, and the end as information.
#[derive(Debug, Default)]
pub struct Lasting(Mutex<LastingCause>);

impl Lasting {
    pub const fn new() -> Lasting {
        Lasting(Mutex::new(LastingCause::NONE))
    }

    #[must_use]
    pub fn failed(&self) -> Option<u64> {
        self.failed_for(Duration::ZERO)
    }

    /// For a failure that is normal for as long as `grace`.
    #[must_use]
    pub fn failed_for(&self, grace: Duration) -> Option<u64> {
        self.0.lock().failed(now(), grace, 0)
    }

    /// For failures that need different remedies. A new `kind` does not wait for the reminder.
    #[must_use]
    pub fn failed_as(&self, kind: impl Hash, grace: Duration) -> Option<u64> {
        let mut hasher = DefaultHasher::new();
        kind.hash(&mut hasher);
        self.0.lock().failed(now(), grace, hasher.finish())
    }

    pub fn ended(&self) -> Option<u64> {
        let mut cause = self.0.lock();
        if cause.is_failing() { cause.ended(now()) } else { None }
    }

    pub fn is_failing(&self) -> bool {
        self.0.lock().is_failing()
    }
}

fn now() -> MonoTime {
    static CLOCK: LazyLock<Clock> = LazyLock::new(Clock::real);
    CLOCK.mono()
}
