//! `thalweg user`: users that log in with a password.

use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde_json::json;
use thalweg_client::admin::User;

use crate::admin::failure::Failure;
use crate::cli::shared::confirm::Confirm;
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::{self, Output, Table};
use crate::common::text::{last_argument, shell_word};

#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// Create a user; a random password is printed unless you give one
    Create(SetPassword),
    /// Replace a user's password; a random one is printed unless you give one
    SetPassword(SetPassword),
    /// List users and their mechanisms
    List(List),
    /// Delete a user's credentials; its ACLs remain
    Delete(Delete),
}

pub async fn run(command: UserCommand) -> Result<(), Failure> {
    match command {
        UserCommand::Create(verb) => verb.run(true).await,
        UserCommand::SetPassword(verb) => verb.run(false).await,
        UserCommand::List(verb) => verb.run().await,
        UserCommand::Delete(verb) => verb.run().await,
    }
}

#[derive(Debug, Args)]
pub struct SetPassword {
    #[command(flatten)]
    new: NewPassword,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Args)]
pub struct NewPassword {
    /// The login name; ACLs refer to it as User:NAME
    pub name: String,
    /// Read the password from standard input
    #[arg(long, conflicts_with = "password_file")]
    password_stdin: bool,
    /// Read the password from this file
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Rounds of password hashing
    #[arg(long, default_value_t = 4_096, value_parser = clap::value_parser!(u16).range(4_096..=16_384))]
    pub iterations: u16,
}

impl SetPassword {
    async fn run(self, is_new: bool) -> Result<(), Failure> {
        let (new, name) = (&self.new, shell_word(&self.new.name));
        if is_new {
            new.check_name()?;
        }
        let password = new.read_or_generate()?;
        let admin = self.connection.open().await?.admin();
        let exists = admin.users().await?.iter().any(|user| user.name == new.name);
        if is_new && exists {
            let command = self.connection.commands().line(&format!("user set-password {}", last_argument(&new.name)));
            return Err(Failure::failed(format!("user {name} exists; to change the password, run {command}")));
        }
        if !is_new && !exists {
            return Err(not_found(&new.name, &self.connection));
        }
        admin.set_password(&new.name, &password, new.iterations).await?;
        output::note(&format!("{} user {name}", if is_new { "created" } else { "changed the password of" }));
        new.show_if_generated(&password)
    }
}

impl NewPassword {
    /// # Errors
    /// No new user may have this name.
    pub fn check_name(&self) -> Result<(), Failure> {
        if self.name.starts_with("User:") || ["*", "ANONYMOUS"].contains(&self.name.as_str()) {
            let name = shell_word(&self.name);
            return Err(Failure::usage(format!("{name} has a meaning in ACLs; use a plain name such as alice")));
        }
        Ok(())
    }

    pub fn read_or_generate(&self) -> Result<String, Failure> {
        Ok(self.given_password()?.unwrap_or_else(|| uuid::Uuid::new_v4().simple().to_string()))
    }

    pub fn show_if_generated(&self, password: &str) -> Result<(), Failure> {
        if self.password_stdin || self.password_file.is_some() {
            return Ok(());
        }
        output::note("The password is shown only once:");
        output::print_line(password)
    }

    fn given_password(&self) -> Result<Option<String>, Failure> {
        if let Some(path) = &self.password_file {
            let read = File::open(path).map_err(Failure::from).and_then(read_password);
            return read.map(Some).map_err(|failure| failure.at(&path.display().to_string()));
        }
        if self.password_stdin && io::stdin().is_terminal() {
            return Err(Failure::usage("a terminal would show the password; pipe it in, or use --password-file"));
        }
        self.password_stdin.then(|| read_password(io::stdin())).transpose()
    }
}

/// Ignores a byte order mark and the line ending.
fn read_password(source: impl Read) -> Result<String, Failure> {
    let mut bytes = Vec::new();
    source.take(4 * PASSWORD_BYTES_MAX as u64).read_to_end(&mut bytes)?;
    let text = crate::common::text_file::decode(&bytes).unwrap_or_default();
    let password = text.trim_end_matches(['\r', '\n']);
    if !(1..=PASSWORD_BYTES_MAX).contains(&password.len()) || password.contains(char::is_control) {
        return Err(Failure::usage(format!(
            "a password is one line of UTF-8 text with 1 to {PASSWORD_BYTES_MAX} bytes"
        )));
    }
    crate::cli::shared::connection::credentials::note_outer_spaces(password);
    Ok(password.to_owned())
}

#[derive(Debug, Args)]
pub struct List {
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl List {
    async fn run(self) -> Result<(), Failure> {
        let users = self.connection.open().await?.admin().users().await?;
        if self.output.format.is_data() {
            let entry = |user: &User| {
                let credentials = user.credentials.iter();
                let credentials =
                    credentials.map(|(kind, count)| json!({ "mechanism": kind.name(), "iterations": count }));
                json!({ "name": user.name, "credentials": credentials.collect::<Vec<_>>() })
            };
            return output::print_value(self.output.format, &users.iter().map(entry).collect());
        }
        let mut table = Table::new(&["USER", "MECHANISMS"]);
        for user in users {
            table.row(vec![shell_word(&user.name), output::list(user.credentials.iter().map(|(kind, _)| kind.name()))]);
        }
        table.print()
    }
}

#[derive(Debug, Args)]
pub struct Delete {
    /// The login name
    name: String,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
}

impl Delete {
    async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        if admin.users().await?.iter().all(|user| user.name != self.name) {
            return Err(not_found(&self.name, &self.connection));
        }
        output::note(&format!("User {} will no longer be able to log in.", shell_word(&self.name)));
        output::note("If it is the last administrator, `thalweg security reset-password` restores access.");
        self.confirm.ask()?;
        if !admin.delete_user(&self.name).await? {
            return Err(not_found(&self.name, &self.connection));
        }
        let principal = shell_word(&format!("User:{}", self.name));
        let revoke = self.connection.commands().line(&format!("acl delete --principal {principal}"));
        output::note(&format!("deleted user {}", shell_word(&self.name)));
        output::note(&format!("Its open connections and ACLs remain; to remove the ACLs, run {revoke}"));
        Ok(())
    }
}

fn not_found(name: &str, connection: &Connection) -> Failure {
    Failure::not_found(format!(
        "user {} does not exist; see {}",
        shell_word(name),
        connection.commands().line("user list")
    ))
}

const PASSWORD_BYTES_MAX: usize = 1_024;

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
