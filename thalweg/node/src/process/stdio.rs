//! Writes messages that are not log entries.

use std::io::{self, Write};

use thalweg_common::redact::messages::presentable;
use thalweg_common::text::printable_lines;

/// One message to standard output, flushed, so that whoever started the process sees it at once.
pub fn say(text: &str) {
    let mut out = io::stdout().lock();
    // A reader that has gone away is no reason to stop serving.
    let _ = writeln!(out, "{text}").and_then(|()| out.flush());
}

/// A line on standard error, such as one of another process's log.
pub fn pass_on(line: &str) {
    let _ = writeln!(io::stderr(), "{line}");
}

/// An error with its causes, on one line of standard error.
pub fn complain(error: &anyhow::Error) {
    let _ = writeln!(io::stderr(), "thalweg: {}", printable_lines(&presentable(&one_line(error))));
}

/// Many errors quote their cause themselves; it is not said twice.
pub fn one_line(error: &anyhow::Error) -> String {
    let mut line = error.to_string();
    for cause in error.chain().skip(1).map(ToString::to_string) {
        if !line.contains(&cause) {
            line = format!("{line}: {cause}");
        }
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_is_said_once() {
        let cause = io::Error::other("the disk is full");
        let error = anyhow::Error::new(cause).context("writing a: the disk is full").context("cannot start");
        assert_eq!(one_line(&error), "cannot start: writing a: the disk is full");
    }
}
