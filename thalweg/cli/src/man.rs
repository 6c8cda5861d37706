//! `thalweg man`: man pages generated from the command-line definitions.

use std::fs;
use std::path::PathBuf;

use clap::Args;
use thalweg_admin::failure::Failure;

#[derive(Debug, Args)]
pub struct Man {
    /// Where to write the pages, such as ~/.local/share/man/man1; created if missing
    directory: PathBuf,
}

impl Man {
    pub fn run(self, command: clap::Command) -> Result<(), Failure> {
        fs::create_dir_all(&self.directory)
            .and_then(|()| clap_mangen::generate_to(command, &self.directory))
            .map_err(|error| Failure::failed(format!("cannot write to {}: {error}", self.directory.display())))
    }
}
