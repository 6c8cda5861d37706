//! The `[console]` section and its flags.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, Deserialize, Serialize, clap::Args)]
#[serde(deny_unknown_fields, default)]
pub struct ConsoleSection {
    /// Whether the HTTP port serves the web console [default: auto]
    #[arg(id = "console", long = "console", env = "THALWEG_CONSOLE", value_name = "MODE")]
    pub mode: Option<Mode>,
    /// Host names that browsers may use for the console, besides localhost and IP addresses
    #[arg(long = "console-hosts", env = "THALWEG_CONSOLE_HOSTS", value_name = "NAMES", value_delimiter = ',')]
    pub hosts: Vec<String>,
    /// The Kafka listener that the console connects to [default: one with SASL, or else the inter-broker listener]
    #[arg(id = "console_listener", long = "console-listener", env = "THALWEG_CONSOLE_LISTENER", value_name = "NAME")]
    pub listener: Option<String>,
    /// The CA of that listener's certificates [default: the cluster's, ssl.truststore.location, or else the system's]
    #[arg(id = "console_ca", long = "console-ca", env = "THALWEG_CONSOLE_CA", value_name = "FILE")]
    pub ca: Option<PathBuf>,
    /// A schema registry that the console uses instead of the cluster's own
    #[arg(id = "console_schema_registry", long = "console-schema-registry", value_name = "URL")]
    #[arg(env = "THALWEG_CONSOLE_SCHEMA_REGISTRY", hide_env_values = true)]
    pub schema_registry: Option<String>,
    /// The console's user at that registry
    #[arg(id = "console_schema_registry_user", long = "console-schema-registry-user", value_name = "NAME")]
    #[arg(env = "THALWEG_CONSOLE_SCHEMA_REGISTRY_USER")]
    pub schema_registry_user: Option<String>,
    /// File with that user's password
    #[arg(id = "console_schema_registry_password_file", long = "console-schema-registry-password-file")]
    #[arg(env = "THALWEG_CONSOLE_SCHEMA_REGISTRY_PASSWORD_FILE", value_name = "FILE")]
    pub schema_registry_password_file: Option<PathBuf>,
    /// The CA of that registry's certificate [default: the system's]
    #[arg(id = "console_schema_registry_ca", long = "console-schema-registry-ca", value_name = "FILE")]
    #[arg(env = "THALWEG_CONSOLE_SCHEMA_REGISTRY_CA")]
    pub schema_registry_ca: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    /// On if the HTTP address is loopback, or with both HTTPS and a login
    #[default]
    Auto,
    #[value(alias = "true")]
    On,
    #[value(alias = "false")]
    Off,
}

impl ConsoleSection {
    /// Takes missing values from `other`.
    #[must_use]
    pub fn or(self, other: ConsoleSection) -> ConsoleSection {
        ConsoleSection {
            mode: self.mode.or(other.mode),
            hosts: if self.hosts.is_empty() { other.hosts } else { self.hosts },
            listener: self.listener.or(other.listener),
            ca: self.ca.or(other.ca),
            schema_registry: self.schema_registry.or(other.schema_registry),
            schema_registry_user: self.schema_registry_user.or(other.schema_registry_user),
            schema_registry_password_file: self.schema_registry_password_file.or(other.schema_registry_password_file),
            schema_registry_ca: self.schema_registry_ca.or(other.schema_registry_ca),
        }
    }

    /// `None` for `auto`.
    pub fn is_enabled(&self) -> Option<bool> {
        match self.mode.unwrap_or_default() {
            Mode::Auto => None,
            Mode::On => Some(true),
            Mode::Off => Some(false),
        }
    }

    /// The console's address for a banner. `is_secured`: it has HTTPS and a login.
    pub fn address(&self, http: std::net::SocketAddr, is_secured: bool) -> String {
        if !self.is_enabled().unwrap_or(http.ip().is_loopback() || is_secured) {
            return "off; --console on turns it on".to_owned();
        }
        let host = if http.ip().is_unspecified() { format!("localhost:{}", http.port()) } else { http.to_string() };
        format!("{}://{host}/", if is_secured { "https" } else { "http" })
    }
}
