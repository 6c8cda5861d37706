//! Runs the program in `benches/peers/franz-go`: loads from an unmodified Kafka client.

use std::process::Command;

use anyhow::{Context, Result, anyhow, ensure};

use super::Target;

#[derive(Debug)]
pub struct FranzGo {
    pub program: String,
}

impl FranzGo {
    /// The figures that `command` prints. `flags` are separated by spaces.
    ///
    /// # Errors
    /// The client got an error, or read back a wrong result.
    pub fn run<const N: usize>(&self, target: &Target, command: &str, flags: &str) -> Result<[f64; N]> {
        let output = Command::new(&self.program)
            .arg(format!("-broker={}", target.address))
            .args(flags.split_ascii_whitespace())
            .arg(command)
            .output()
            .with_context(|| format!("cannot run {}", self.program))?;
        ensure!(output.status.success(), "{command} on {}: {}", target.name, String::from_utf8_lossy(&output.stderr));
        let text = String::from_utf8_lossy(&output.stdout);
        let figures = text.split_ascii_whitespace().map(str::parse).collect::<Result<Vec<f64>, _>>()?;
        figures.try_into().map_err(|_| anyhow!("{command} printed {text:?}, expected {N} figures"))
    }
}
