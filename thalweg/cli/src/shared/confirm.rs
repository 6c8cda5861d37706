//! Asks before a command may lose data.

use std::io::{self, BufRead, IsTerminal, Read};

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_common::file_argument;

use super::output;

#[derive(Clone, Debug, Default, Args)]
pub struct Confirm {
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

impl Confirm {
    pub fn is_given(&self) -> bool {
        self.yes
    }

    /// # Errors
    /// The answer is not `yes`, or there is no terminal to ask on.
    pub fn ask(&self) -> Result<(), Failure> {
        if self.yes {
            return Ok(());
        }
        if file_argument::is_input_taken() {
            return Err(Failure::usage("nothing was changed; standard input is used as a file, so confirm with --yes"));
        }
        if !io::stdin().is_terminal() {
            return Err(Failure::usage("nothing was changed; run this in a terminal, or add --yes"));
        }
        output::note("Type yes to continue:");
        let mut answer = String::new();
        io::stdin().lock().take(ANSWER_BYTES_MAX).read_line(&mut answer)?;
        if answer.trim() == "yes" { Ok(()) } else { Err(Failure::failed("nothing was changed")) }
    }
}

const ANSWER_BYTES_MAX: u64 = 256;
