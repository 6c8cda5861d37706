//! The startup state of a broker.

/// How far a broker's start has progressed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Readiness {
    Starting,
    Recovering {
        done: usize,
        total: usize,
    },
    Registering,
    /// The broker is registered, recovered and unfenced, and serves.
    Ready,
    /// The broker does not serve and will not recover by itself. Holds the reason.
    Failed(String),
}

impl Readiness {
    pub fn is_ready(&self) -> bool {
        *self == Readiness::Ready
    }
}
