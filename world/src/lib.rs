//! Access to the clock, randomness, disks and the network.
//!
//! Production code takes these as values, so that tests and the simulator can replace them.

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
