//! The startup state of a broker.

/// How far a broker has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Readiness {
    Starting,
    Recovering {
        done: usize,
        total: usize,
    },
    Registering,
    /// Registered, recovered, unfenced: it serves.
    Ready,
    /// It does not serve and will not by itself; why.
    Failed(String),
}

impl Readiness {
    pub fn is_ready(&self) -> bool {
        *self == Readiness::Ready
    }
}
