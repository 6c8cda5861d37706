//! Access to a cluster through its command line.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Result, ensure};
use serde_json::Value;

use crate::load::Target;

/// The `thalweg` command for one cluster.
pub struct Cli<'a> {
    pub binary: &'a Path,
    pub target: Target,
}

impl Cli<'_> {
    /// Returns the standard output. `words` are separated by spaces.
    pub fn run(&self, words: &str) -> Result<Vec<u8>> {
        let mut command = Command::new(self.binary);
        command.args(words.split(' ')).args(["--brokers", &self.target.address.to_string()]);
        let output = command.stdin(Stdio::null()).output()?;
        ensure!(output.status.success(), "`thalweg {words}` failed: {}", String::from_utf8_lossy(&output.stderr));
        Ok(output.stdout)
    }

    pub fn json(&self, words: &str) -> Result<Value> {
        Ok(serde_json::from_slice(&self.run(&format!("{words} --format json"))?)?)
    }
}
