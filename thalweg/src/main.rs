//! The `thalweg` binary. Each part uses only those listed after it.
//!
//! - `cli`: the commands, including `start` and `dev`.
//! - `node`: a running broker or coordinator.
//! - `console`: the web console.
//! - `admin`: the operations that `cli` and `console` share.
//! - `common`: text and values.

mod admin;
mod cli;
mod common;
mod console;
mod node;

fn main() -> std::process::ExitCode {
    cli::main()
}
