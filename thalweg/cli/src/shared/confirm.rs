//! Asks before a command may lose data.

use std::io::{self, BufRead, IsTerminal, Read};
use std::sync::OnceLock;

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_common::file_argument;

use super::{output, typed};

#[derive(Clone, Debug, Default, Args)]
pub(crate) struct Confirm {
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

impl Confirm {
    pub(crate) fn is_given(&self) -> bool {
        self.yes
    }

    /// Whether [`Confirm::ask_if_typed`] asks. A script is spared the requests that only the question needs.
    pub(crate) fn will_ask(&self) -> bool {
        !self.yes && !file_argument::is_input_taken() && typed::is_typed()
    }

    /// For commands that scripts may run without `--yes`. `losses` says what goes; if it is empty, there is no prompt.
    ///
    /// # Errors
    /// The answer is not `yes`.
    pub(crate) fn ask_if_typed(&self, losses: &[String]) -> Result<(), Failure> {
        if losses.is_empty() || !self.will_ask() {
            return Ok(());
        }
        losses.iter().for_each(|loss| output::note(loss));
        self.ask()
    }

    /// # Errors
    /// The answer is not `yes`, or there is no terminal to ask on.
    pub(crate) fn ask(&self) -> Result<(), Failure> {
        if self.yes {
            return Ok(());
        }
        if file_argument::is_input_taken() {
            return Err(Failure::usage("nothing was changed; standard input is used as a file, so confirm with --yes"));
        }
        if !io::stdin().is_terminal() {
            return Err(Failure::usage("nothing was changed; run this in a terminal, or add --yes"));
        }
        if let Some(cluster) = CLUSTER.get() {
            output::note(&format!("The cluster is {cluster}."));
        }
        output::note("Type yes to continue:");
        let mut answer = String::new();
        io::stdin().lock().take(ANSWER_BYTES_MAX).read_line(&mut answer)?;
        if answer.trim() == "yes" { Ok(()) } else { Err(Failure::failed("nothing was changed")) }
    }
}

/// Makes questions name the cluster, which a profile or a variable may have chosen unnoticed.
pub(crate) fn name_cluster(addresses: String) {
    CLUSTER.get_or_init(|| addresses);
}

static CLUSTER: OnceLock<String> = OnceLock::new();

const ANSWER_BYTES_MAX: u64 = 256;
