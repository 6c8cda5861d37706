//! Derives the web console's settings from a node's configuration.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use thalweg_broker::config::{Properties, keys};
use thalweg_common::password_file::password_in;
use thalweg_common::{file_argument, values};
use thalweg_console::{LocalSchemas, OutsideRegistry, Settings};
use thalweg_schema_registry::client::{Client, Options};
use thalweg_security::Secret;
use thalweg_security::tls::client_config;
use thalweg_world::Clock;

use crate::node::config::NodeConfig;
use crate::node::config::console::ConsoleSection;
use crate::node::identity;

/// # Errors
/// A property or a setting for an outside schema registry is not valid.
pub(crate) fn settings(
    config: &NodeConfig,
    properties: &Properties,
    schemas: LocalSchemas,
    clock: Clock,
) -> Result<Settings> {
    let default_ca = if Path::new(properties.read(keys::SSL_KEYSTORE_LOCATION)) == identity::certificate_path(config) {
        Some(identity::Files::of(config)?.provided.join("ca.pem"))
    } else {
        Some(properties.read(keys::SSL_TRUSTSTORE_LOCATION)).filter(|path| !path.is_empty()).map(PathBuf::from)
    };
    let section = config.console.clone();
    Ok(Settings {
        is_enabled: section.is_enabled(),
        http_address: config.http.listen,
        hosts: section.hosts,
        listener: section.listener,
        ca: section.ca,
        default_ca,
        schemas: Some(schemas),
        outside_registry: outside_registry(&config.console)?,
        clock,
    })
}

fn outside_registry(section: &ConsoleSection) -> Result<Option<OutsideRegistry>> {
    let (user, ca) = (&section.schema_registry_user, &section.schema_registry_ca);
    let password_file = &section.schema_registry_password_file;
    let Some(url) = &section.schema_registry else {
        let is_unset = user.is_none() && password_file.is_none() && ca.is_none();
        ensure!(is_unset, "the console has a login or CA for a schema registry, but no URL; add {FLAG}");
        return Ok(None);
    };
    let mut options = Options::default();
    options.timeout = REGISTRY_TIMEOUT;
    options.login = match (user, password_file) {
        (None, None) => None,
        (Some(user), Some(file)) => {
            let password = values::secret_path(file.clone()).and_then(|file| password_in(&file));
            Some((user.clone(), Secret::new(password.map_err(|cause| anyhow!("{FLAG}-password-file: {cause}"))?)))
        }
        _ => bail!("give both {FLAG}-user and {FLAG}-password-file"),
    };
    if let Some(ca) = ca {
        let is_https = url.to_ascii_lowercase().starts_with("https:");
        ensure!(is_https, "{FLAG}-ca is set, but the registry's URL does not start with https://");
        let read = || -> Result<_> {
            let ca = values::path(ca.clone()).map_err(|cause| anyhow!(cause))?;
            Ok(client_config(Some(&file_argument::stored(&ca, file_argument::PEM_BYTES_MAX)?), None)?)
        };
        options.tls = Some(read().with_context(|| format!("{FLAG}-ca"))?);
    }
    Ok(Some(OutsideRegistry { client: Client::new(url, options).context(FLAG)?, url: url.clone() }))
}

const FLAG: &str = "--console-schema-registry";
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(10);
