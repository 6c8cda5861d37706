//! The options that give a user's new password.

use std::io::Read;
use std::path::{Path, PathBuf};

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::user::{self, PASSWORD_BYTES_MAX};
use thalweg_common::file_argument;
use thalweg_common::password_file::outer_spaces_warning;

use super::output;

#[derive(Debug, Args)]
pub(crate) struct NewPassword {
    /// The login name; ACLs refer to it as User:NAME
    pub name: String,
    /// Read the password from standard input
    #[arg(long, conflicts_with = "password_file")]
    password_stdin: bool,
    /// Read the password from this file
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Rounds of password hashing
    #[arg(long, default_value_t = user::DEFAULT_ITERATIONS, value_parser = clap::value_parser!(u16).range(4_096..=16_384))]
    pub iterations: u16,
}

impl NewPassword {
    /// # Errors
    /// No new user may have this name.
    pub(crate) fn check_name(&self) -> Result<(), Failure> {
        user::check_name(&self.name)
    }

    pub(crate) fn read_or_generate(&self) -> Result<String, Failure> {
        Ok(self.given_password()?.unwrap_or_else(|| uuid::Uuid::new_v4().simple().to_string()))
    }

    pub(crate) fn show_if_generated(&self, password: &str) -> Result<(), Failure> {
        if self.password_stdin || self.password_file.is_some() {
            return Ok(());
        }
        output::note("The password is shown only once:");
        output::print_line(password)
    }

    fn given_password(&self) -> Result<Option<String>, Failure> {
        let dash = self.password_stdin.then_some(Path::new(file_argument::DASH));
        let Some(path) = self.password_file.as_deref().or(dash) else { return Ok(None) };
        file_argument::check_secret_input(path).map_err(|cause| Failure::usage(cause.to_string()))?;
        let read = file_argument::open(path).map_err(Failure::from).and_then(read_password);
        let source = if file_argument::is_dash(path) { "" } else { "--password-file " };
        read.map(Some).map_err(|failure| failure.at(&format!("{source}{}", file_argument::secret_input_name(path))))
    }
}

/// Ignores a byte order mark and the line ending.
fn read_password(source: impl Read) -> Result<String, Failure> {
    let mut bytes = Vec::new();
    source.take(4 * PASSWORD_BYTES_MAX as u64).read_to_end(&mut bytes)?;
    let text = thalweg_world::text::decode(&bytes).unwrap_or_default();
    let password = text.trim_end_matches(['\r', '\n']);
    user::check_password(password)?;
    outer_spaces_warning(password).into_iter().for_each(output::note);
    Ok(password.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_utf16_password_is_read_whole_or_refused() {
        let read = |password: &str| {
            let text = format!("\u{feff}{password}\r\n");
            let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            read_password(bytes.as_slice()).ok()
        };
        let longest = "a".repeat(PASSWORD_BYTES_MAX);
        assert_eq!(read(&longest.repeat(3)), None);
        assert_eq!(read(&longest), Some(longest));
    }
}
