//! The user's file of profiles.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{env, io};

use serde::{Deserialize, Serialize};
use serde_json::json;
use thalweg_admin::failure::Failure;
use thalweg_common::text_file;
use thalweg_world::disk::create_dir_durable;
use thalweg_world::whole_file::{self, Access};

use super::credentials::Credentials;

/// The file's contents.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Profiles {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub current: Option<String>,
    #[serde(default)]
    pub profiles: BTreeMap<String, Profile>,
}

/// One cluster as the user named it.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Profile {
    pub brokers: String,
    /// In seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub security: Option<Credentials>,
}

impl Profile {
    pub(crate) fn security_flags(&self) -> Option<String> {
        self.security.as_ref().map(|security| security.flags().trim_start().to_owned())
    }
}

pub(crate) fn check_name(name: &str) -> Result<(), Failure> {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-'));
    if !is_plain || !(1..=64).contains(&name.len()) {
        return Err(Failure::usage(format!(
            "'{name}' is not a valid profile name; use 1 to 64 of a-z, A-Z, 0-9, _, -"
        )));
    }
    Ok(())
}

impl Profiles {
    /// What the user's file holds; empty if there is none.
    ///
    /// # Errors
    /// A file that cannot be read or understood; names it.
    pub(crate) fn read() -> Result<Profiles, Failure> {
        // Without a home directory there are no profiles. That is an error only when a command saves one.
        let Ok(path) = profile_path() else { return Ok(Profiles::default()) };
        match text_file::read(&path) {
            Ok(text) => Profiles::parse(&text).map_err(|failure| failure.at(&path.display().to_string())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Profiles::default()),
            Err(error) => Err(Failure::failed(format!("cannot read {}: {error}", path.display()))),
        }
    }

    /// Creates or replaces a profile in the user's file.
    pub(crate) fn save(name: &str, brokers: &str, security: Credentials, is_current: bool) -> Result<(), Failure> {
        let mut profiles = Profiles::read()?;
        let profile = Profile { brokers: brokers.to_owned(), timeout: None, security: Some(security) };
        profiles.profiles.insert(name.to_owned(), profile);
        if is_current {
            profiles.current = Some(name.to_owned());
        }
        profiles.write(&profile_path()?)
    }

    pub(crate) fn parse(text: &str) -> Result<Profiles, Failure> {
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
    pub(crate) fn find(&self, name: Option<&str>) -> Result<Option<(&str, &Profile)>, Failure> {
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

    pub(crate) fn is_current(&self, name: &str) -> bool {
        self.current.as_deref() == Some(name)
    }

    pub(crate) fn value(&self, name: &str) -> serde_json::Value {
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

    /// Replaces the file atomically: a concurrent reader sees the old file or the new one.
    pub(crate) fn write(&self, path: &Path) -> Result<(), Failure> {
        let text = toml::to_string(self).map_err(|error| Failure::failed(error.to_string()))?;
        let replace = || {
            // The parent of an existing folder may be on a file system that cannot sync.
            if let Some(folder) = path.parent().filter(|folder| !folder.is_dir()) {
                create_dir_durable(folder)?;
            }
            whole_file::replace(path, text.as_bytes(), Access::Owner)
        };
        replace().map_err(|error: io::Error| Failure::failed(format!("cannot write {}: {error}", path.display())))
    }
}

/// `$XDG_CONFIG_HOME/thalweg/profiles.toml`, else under `~/.config`.
pub(crate) fn profile_path() -> Result<PathBuf, Failure> {
    let folder = |name: &str| env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let config = folder("XDG_CONFIG_HOME").or_else(|| folder("HOME").map(|home| home.join(".config")));
    let config =
        config.ok_or_else(|| Failure::failed("there is no folder for profiles: set HOME or XDG_CONFIG_HOME"))?;
    Ok(config.join("thalweg").join("profiles.toml"))
}
