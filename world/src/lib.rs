//! The one door to nondeterminism: clock, randomness, disk, network.
//!
//! Production code takes these as values, so that tests and the simulator can give it others.

pub mod clock;
pub mod descriptors;
pub mod disk;
#[doc(hidden)]
pub mod names;
pub mod net;
pub mod send;
mod shortage;

pub use clock::Clock;
pub use shortage::Shortage;
