//! Access to the clock, randomness, disks and the network.
//!
//! Production code takes these as values, so that tests and the simulator can replace them. The parts that the client uses also
//! build on macOS.

pub mod clock;
#[cfg(target_os = "linux")]
pub mod descriptors;
#[cfg(target_os = "linux")]
pub mod disk;
pub mod fs;
pub mod lasting;
pub mod names;
pub mod net;
pub mod race;
#[cfg(target_os = "linux")]
pub mod send;
#[cfg(target_os = "linux")]
mod shortage;
#[cfg(target_os = "linux")]
pub mod socket_owner;
pub mod text;
pub mod whole_file;

pub use clock::Clock;
#[cfg(target_os = "linux")]
pub use shortage::Shortage;
