//! Log compaction, on a simulated disk.

mod cleaning;
mod faults;
mod gaps;
mod harness;
mod linked;
mod model;
mod readers;
