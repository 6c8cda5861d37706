//! `thalweg profile`: connection settings under a name.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::{env, fs};

use clap::{Args, Subcommand};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::admin::failure::Failure;
use crate::cli::shared::connection::credentials::Credentials;
use crate::cli::shared::connection::credentials::properties::ClientProperties;
use crate::cli::shared::output::{Output, Table, note, print_value};
use crate::common::{text_file, values};

#[derive(Debug, Subcommand)]
pub enum ProfileCommand {
    /// Create a profile and make it current
    Create(Box<Create>),
    /// List profiles; a star marks the one in use
    List(List),
    /// Make a profile current; -b, --profile and THALWEG_BROKERS override it
    Use(Use),
    /// Show one profile
    #[command(alias = "print")]
    Show(Show),
    /// Delete a profile
    Delete(Delete),
}

#[derive(Debug, Args)]
pub struct Create {
    /// 1 to 64 of a-z, A-Z, 0-9, '_', '-'
    name: String,
    /// Broker addresses, host:port, comma-separated
    #[arg(
        short = 'b',
        long,
        visible_alias = "bootstrap-server",
        value_name = "ADDRESSES",
        required_unless_present = "command_config"
    )]
    brokers: Option<String>,
    /// Copy bootstrap.servers, TLS and SASL settings from a client.properties file
    #[arg(short = 'F', long, value_name = "FILE", value_parser = ClientProperties::read)]
    command_config: Option<ClientProperties>,
    /// Request timeout, in seconds or as 2m
    #[arg(long, value_name = "DURATION", value_parser = |text: &str| values::seconds(text).and_then(values::positive))]
    timeout: Option<u64>,
    /// Overwrite an existing profile of this name
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    credentials: Credentials,
}

#[derive(Debug, Args)]
pub struct List {
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Args)]
pub struct Use {
    name: String,
}

#[derive(Debug, Args)]
pub struct Show {
    /// The profile [default: the current one]
    name: Option<String>,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Args)]
pub struct Delete {
    name: String,
}

/// The file's contents.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Profiles {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    current: Option<String>,
    #[serde(default)]
    profiles: BTreeMap<String, Profile>,
}

/// One cluster as the user named it.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Profile {
    pub brokers: String,
    /// In seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub security: Option<Credentials>,
}

impl Profile {
    fn security_flags(&self) -> Option<String> {
        self.security.as_ref().map(|security| security.flags().trim_start().to_owned())
    }
}

pub fn run(command: ProfileCommand) -> Result<(), Failure> {
    match command {
        ProfileCommand::Create(verb) => verb.run(),
        ProfileCommand::List(verb) => verb.run(),
        ProfileCommand::Use(verb) => verb.run(),
        ProfileCommand::Show(verb) => verb.run(),
        ProfileCommand::Delete(verb) => verb.run(),
    }
}

impl Create {
    fn run(self) -> Result<(), Failure> {
        check_name(&self.name)?;
        let mut profiles = Profiles::read()?;
        if profiles.profiles.contains_key(&self.name) && !self.replace {
            let name = &self.name;
            return Err(Failure::failed(format!("profile {name} exists already; --replace changes it")));
        }
        let path = profile_path()?;
        let file = self.command_config.unwrap_or_default();
        file.note_unused();
        let brokers = self.brokers.or(file.brokers);
        let brokers = brokers.ok_or_else(|| Failure::usage("the file has no bootstrap.servers; add -b HOST:PORT"))?;
        let security = self.credentials.or(file.credentials).for_protocols(&[file.protocol])?.for_profile()?;
        profiles.profiles.insert(self.name.clone(), Profile { brokers, timeout: self.timeout, security });
        profiles.current = Some(self.name.clone());
        profiles.write(&path)?;
        note(&format!("profile {} is in use now; saved in {}", self.name, path.display()));
        Ok(())
    }
}

pub fn check_name(name: &str) -> Result<(), Failure> {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-'));
    if !is_plain || !(1..=64).contains(&name.len()) {
        return Err(Failure::usage(format!(
            "'{name}' is not a valid profile name; use 1 to 64 of a-z, A-Z, 0-9, _, -"
        )));
    }
    Ok(())
}

impl List {
    fn run(self) -> Result<(), Failure> {
        let profiles = Profiles::read()?;
        if self.output.format.is_data() {
            let entries = profiles.profiles.keys().map(|name| profiles.value(name)).collect();
            return print_value(self.output.format, &entries);
        }
        let mut table = Table::new(&["", "PROFILE", "BROKERS", "TIMEOUT"]);
        for (name, profile) in &profiles.profiles {
            let mark = if profiles.current.as_ref() == Some(name) { "*" } else { "" };
            let timeout = profile.timeout.map_or("-".to_owned(), |timeout| format!("{timeout} s"));
            table.row(vec![mark.to_owned(), name.clone(), profile.brokers.clone(), timeout]);
        }
        table.print()
    }
}

impl Use {
    fn run(self) -> Result<(), Failure> {
        let mut profiles = Profiles::read()?;
        profiles.find(Some(&self.name))?;
        profiles.current = Some(self.name.clone());
        profiles.write(&profile_path()?)?;
        note(&format!("profile {} is in use now", self.name));
        Ok(())
    }
}

impl Show {
    fn run(self) -> Result<(), Failure> {
        let profiles = Profiles::read()?;
        let Some((name, profile)) = profiles.find(self.name.as_deref())? else {
            return Err(Failure::not_found("no profile is in use; see `thalweg profile create --help`"));
        };
        if self.output.format.is_data() {
            return print_value(self.output.format, &profiles.value(name));
        }
        let mut table = Table::new(&["PROFILE", name]);
        table.row(vec!["brokers".into(), profile.brokers.clone()]);
        table.row(vec!["timeout".into(), profile.timeout.map_or("-".to_owned(), |timeout| format!("{timeout} s"))]);
        if let Some(flags) = profile.security_flags() {
            table.row(vec!["security".into(), flags]);
        }
        table.row(vec!["in use".into(), if profiles.is_current(name) { "yes" } else { "no" }.into()]);
        table.print()
    }
}

impl Delete {
    fn run(self) -> Result<(), Failure> {
        let mut profiles = Profiles::read()?;
        profiles.find(Some(&self.name))?;
        profiles.profiles.remove(&self.name);
        profiles.current = profiles.current.filter(|name| *name != self.name);
        profiles.write(&profile_path()?)?;
        note(&format!("deleted profile {}", self.name));
        Ok(())
    }
}

impl Profiles {
    /// What the user's file holds; empty if there is none.
    ///
    /// # Errors
    /// A file that cannot be read or understood; names it.
    pub fn read() -> Result<Profiles, Failure> {
        // Without a home there are no profiles; only whoever wants to keep one must know where.
        let Ok(path) = profile_path() else { return Ok(Profiles::default()) };
        match text_file::read(&path) {
            Ok(text) => Profiles::parse(&text).map_err(|failure| failure.at(&path.display().to_string())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Profiles::default()),
            Err(error) => Err(Failure::failed(format!("cannot read {}: {error}", path.display()))),
        }
    }

    /// Creates or replaces a profile in the user's file.
    pub fn save(name: &str, brokers: &str, security: Credentials, is_current: bool) -> Result<(), Failure> {
        let mut profiles = Profiles::read()?;
        let profile = Profile { brokers: brokers.to_owned(), timeout: None, security: Some(security) };
        profiles.profiles.insert(name.to_owned(), profile);
        if is_current {
            profiles.current = Some(name.to_owned());
        }
        profiles.write(&profile_path()?)
    }

    pub fn parse(text: &str) -> Result<Profiles, Failure> {
        toml::from_str(text).map_err(|error| {
            if !text.contains("sasl_") && !text.contains("password") {
                return Failure::usage(error.to_string());
            }
            // The parser's message quotes the line.
            let before = text.bytes().take(error.span().map_or(0, |span| span.start));
            let line = before.filter(|byte| *byte == b'\n').count() + 1;
            Failure::usage(format!(
                "line {line} has a wrong key, value or syntax; it is not shown, as it may hold a password"
            ))
        })
    }

    /// The profile of this name, or without a name the one in use.
    ///
    /// # Errors
    /// There is none of this name; says which there are.
    pub fn find(&self, name: Option<&str>) -> Result<Option<(&str, &Profile)>, Failure> {
        let Some(name) = name.or(self.current.as_deref()) else { return Ok(None) };
        match self.profiles.get_key_value(name) {
            Some((name, profile)) => Ok(Some((name, profile))),
            None => {
                let known: Vec<&str> = self.profiles.keys().map(String::as_str).collect();
                let known = if known.is_empty() {
                    "there are none".to_owned()
                } else {
                    format!("there are {}", known.join(", "))
                };
                Err(Failure::not_found(format!("there is no profile {name}; {known}")))
            }
        }
    }

    fn is_current(&self, name: &str) -> bool {
        self.current.as_deref() == Some(name)
    }

    fn value(&self, name: &str) -> serde_json::Value {
        let profile = self.profiles.get(name);
        let mut value = json!({
            "profile": name,
            "brokers": profile.map(|profile| profile.brokers.as_str()),
            "timeout_s": profile.and_then(|profile| profile.timeout),
            "current": self.is_current(name),
        });
        if let Some(flags) = profile.and_then(Profile::security_flags) {
            value["security"] = flags.into();
        }
        value
    }

    /// All or nothing: whoever reads at the same time sees the old file or the new one.
    fn write(&self, path: &Path) -> Result<(), Failure> {
        let text = toml::to_string(self).map_err(|error| Failure::failed(error.to_string()))?;
        let replace = || {
            if let Some(folder) = path.parent() {
                fs::create_dir_all(folder)?;
            }
            let beside = path.with_extension(format!("toml.{}", std::process::id()));
            // A leftover would keep its permissions.
            let _ = fs::remove_file(&beside);
            fs::File::options().write(true).create_new(true).mode(0o600).open(&beside)?.write_all(text.as_bytes())?;
            fs::rename(&beside, path)
        };
        replace().map_err(|error: io::Error| Failure::failed(format!("cannot write {}: {error}", path.display())))
    }
}

/// `$XDG_CONFIG_HOME/thalweg/profiles.toml`, else under `~/.config`.
fn profile_path() -> Result<PathBuf, Failure> {
    let folder = |name: &str| env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let config = folder("XDG_CONFIG_HOME").or_else(|| folder("HOME").map(|home| home.join(".config")));
    let config =
        config.ok_or_else(|| Failure::failed("there is no folder for profiles: set HOME or XDG_CONFIG_HOME"))?;
    Ok(config.join("thalweg").join("profiles.toml"))
}
