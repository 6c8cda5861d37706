//! `thalweg completion`: what a shell needs to complete the words of a command line.

use std::io::Write;

use clap::Args;
use clap_complete::Shell;
use thalweg_admin::failure::Failure;

use crate::shared::output::stdout;

#[derive(Debug, Args)]
pub(crate) struct Completion {
    #[arg(value_enum)]
    shell: Shell,
}

impl Completion {
    pub(crate) fn run(self, mut command: clap::Command) -> Result<(), Failure> {
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut command, "thalweg", &mut script);
        Ok(stdout().write_all(&script)?)
    }
}
