//! What survives a power cut of the mounted disk.

mod mounted;
mod store;
