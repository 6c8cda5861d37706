//! Access to the clock, randomness, disks and the network.
//!
//! Production code takes these as values, so that tests and the simulator can replace them. The parts that the client uses also
//! build on macOS.

pub mod clock;
#[cfg(target_os = "linux")]
pub mod descriptors;
#[cfg(target_os = "linux")]
pub mod disk;
#[doc(hidden)]
pub mod fs;
#[doc(hidden)]
pub mod lasting;
#[doc(hidden)]
pub mod names;
pub mod net;
#[doc(hidden)]
pub mod race;
#[cfg(target_os = "linux")]
pub mod send;
#[cfg(target_os = "linux")]
mod shortage;
#[cfg(target_os = "linux")]
pub mod socket_owner;
#[doc(hidden)]
pub mod sync;
#[doc(hidden)]
pub mod whole_file;

pub use clock::Clock;
#[cfg(target_os = "linux")]
pub use shortage::Shortage;
