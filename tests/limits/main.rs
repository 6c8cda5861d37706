//! Bad input, large requests, scarce resources, and growth.

mod bad_input;
mod connections;
mod jobs;
mod large_requests;
mod memory;
mod memory_budget;
mod open_files;
mod resources;
mod scale;
