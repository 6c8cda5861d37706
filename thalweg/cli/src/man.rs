//! `thalweg man`: man pages generated from the command-line definitions.

use std::fs;
use std::io::{self, Write};
use std::path::PathBuf;

use clap::Args;
use thalweg_admin::failure::Failure;

use crate::shared::help;

#[derive(Debug, Args)]
pub(crate) struct Man {
    /// Where to write the pages, such as ~/.local/share/man/man1; created if missing
    directory: PathBuf,
}

impl Man {
    pub(crate) fn run(self, command: clap::Command) -> Result<(), Failure> {
        let mut command = command.disable_help_subcommand(true);
        command.build();
        fs::create_dir_all(&self.directory)
            .and_then(|()| self.write(&command, "thalweg"))
            .map_err(|error| Failure::failed(format!("cannot write to {}: {error}", self.directory.display())))
    }

    /// Writes the pages of `command`, which `path` calls, and of the commands below it.
    fn write(&self, command: &clap::Command, path: &str) -> io::Result<()> {
        for verb in command.get_subcommands().filter(|verb| !verb.is_hide_set()) {
            self.write(verb, &format!("{path} {}", verb.get_name()))?;
        }
        let (page, mut text) = (clap_mangen::Man::new(command.clone()), Vec::new());
        page.render(&mut text)?;
        writeln!(text, ".SH EXAMPLES\n.nf")?;
        for line in help::examples(path).lines() {
            // Typographic hyphens and quotes could not be pasted.
            writeln!(text, r"\&{}", line.replace('\\', r"\e").replace('-', r"\-").replace('\'', r"\(aq"))?;
        }
        writeln!(text, ".fi")?;
        fs::write(self.directory.join(page.get_filename()), text)
    }
}
