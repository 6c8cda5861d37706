//! Runs the program in `tests/benches/peers/franz-go`: loads from an unmodified Kafka client.

use std::io::{BufRead, BufReader, Read};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, anyhow, ensure};

use super::Target;

#[derive(Clone, Debug)]
pub(crate) struct FranzGo {
    pub program: String,
    /// A program that produces the stock load in place of franz-go.
    pub producer: Option<String>,
    /// Its clients use TLS, and trust the certificate in this file.
    pub ca: Option<PathBuf>,
}

impl FranzGo {
    /// The figures that `command` prints. `flags` are separated by spaces.
    ///
    /// # Errors
    /// The client got an error, or read back a wrong result.
    pub(crate) fn run<const N: usize>(&self, target: &Target, command: &str, flags: &str) -> Result<[f64; N]> {
        let output =
            self.command(target, command, flags).output().with_context(|| format!("cannot run {}", self.program))?;
        ensure!(output.status.success(), "{command} on {}: {}", target.name, String::from_utf8_lossy(&output.stderr));
        figures(command, &String::from_utf8_lossy(&output.stdout))
    }

    /// For a `command` that prints one line when its measurement begins, and its figures on the next.
    ///
    /// `begin` gets the first line. `end` gets the result of `begin` as soon as the figures are printed.
    pub(crate) fn watch<const N: usize, B, E>(
        &self,
        (target, command, flags): (&Target, &str, &str),
        begin: impl FnOnce(&str) -> Result<B>,
        end: impl FnOnce(B) -> Result<E>,
    ) -> Result<([f64; N], E)> {
        let mut child = self.command(target, command, flags).stdout(Stdio::piped()).spawn()?;
        let output = child.stdout.take().context("the load has no output")?;
        let result = follow(command, output, begin, end).with_context(|| format!("{command} on {}", target.name));
        if result.is_err() {
            child.kill()?;
        }
        let status = child.wait()?;
        let result = result?;
        ensure!(status.success(), "{command} on {} ended with {status}", target.name);
        Ok(result)
    }

    fn command(&self, target: &Target, name: &str, flags: &str) -> Command {
        let mut command = Command::new(&self.program);
        command.arg(format!("-broker={}", target.address)).args(flags.split_ascii_whitespace());
        command.args(self.ca.iter().map(|file| format!("-ca={}", file.display())));
        command.args(self.producer.iter().map(|program| format!("-external={program}"))).arg(name);
        command
    }
}

fn follow<const N: usize, B, E>(
    command: &str,
    output: impl Read,
    begin: impl FnOnce(&str) -> Result<B>,
    end: impl FnOnce(B) -> Result<E>,
) -> Result<([f64; N], E)> {
    let mut lines = BufReader::new(output).lines();
    let begun = begin(&lines.next().context("the load ended before its measurement")??)?;
    let line = lines.next().context("the load ended without figures")??;
    Ok((figures(command, &line)?, end(begun)?))
}

fn figures<const N: usize>(command: &str, text: &str) -> Result<[f64; N]> {
    let figures = text.split_ascii_whitespace().map(str::parse).collect::<Result<Vec<f64>, _>>()?;
    figures.try_into().map_err(|_| anyhow!("{command} printed {text:?}, expected {N} figures"))
}
