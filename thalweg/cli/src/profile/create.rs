//! `thalweg profile create`.

use std::path::PathBuf;

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_common::values;
use thalweg_node::startup::first_user::ADMIN;

use crate::shared::connection::credentials::Credentials;
use crate::shared::connection::credentials::properties::ClientProperties;
use crate::shared::connection::profiles::{Profile, Profiles, check_name, profile_path};
use crate::shared::connection::split_listener_names;
use crate::shared::output::note;

#[derive(Debug, Args)]
pub(crate) struct Create {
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
    /// Log in as admin with the files of `thalweg security init` in this directory: ca.pem, admin.pem, admin.key and
    /// admin.password
    #[arg(long, value_name = "DIR", conflicts_with = "command_config")]
    admin_dir: Option<PathBuf>,
    /// Request timeout, in seconds or as 2m
    #[arg(long, value_name = "DURATION", value_parser = |text: &str| values::seconds(text).and_then(values::positive))]
    timeout: Option<u64>,
    /// Overwrite an existing profile of this name
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    credentials: Credentials,
}

impl Create {
    pub(crate) fn run(self) -> Result<(), Failure> {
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
        split_listener_names(&brokers)?;
        let given = self.admin_dir.map_or(file.credentials, |dir| Credentials::of_admin(ADMIN, &dir));
        let security = self.credentials.or(given).for_protocols(&[file.protocol])?.for_profile()?;
        profiles.profiles.insert(self.name.clone(), Profile { brokers, timeout: self.timeout, security });
        profiles.current = Some(self.name.clone());
        profiles.write(&path)?;
        note(&format!("profile {} is in use now; saved in {}", self.name, path.display()));
        Ok(())
    }
}
