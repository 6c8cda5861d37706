//! Configures a node from Kafka's `server.properties` or from `KAFKA_*` variables, and in the container image from the files
//! and volumes that were mounted for Kafka's images.

mod defaults;
mod image;
mod layout;
mod quorum;
mod secrets;
mod security;
mod sources;
#[cfg(test)]
mod tests;
mod variables;
mod zookeeper;

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail, ensure};
use thalweg_broker::config::Properties;
use thalweg_broker::config::kafka_keys::{Support, support};
use thalweg_broker::config::security::Protocol;
use thalweg_client::NewTopic;
use thalweg_common::values;

use self::image::Image;
use self::security::DroppedSetting;
pub use self::sources::mark_if_new;
use self::sources::{Choices, Sources, holds_node};
pub use self::variables::Variables;
use super::{NodeConfig, Overrides};

/// Broker properties under Kafka's names.
#[derive(Clone, Default)]
pub struct Settings(pub BTreeMap<String, String>);

/// One of Kafka's listeners.
#[derive(Clone)]
struct Listener {
    /// In lower case, as in the keys of its properties.
    name: String,
    protocol: Protocol,
    is_controller: bool,
}

/// The kind of file that `--config` names.
pub(super) enum ConfigFile {
    None,
    Toml,
    Kafka(Settings),
}

/// What a running node needs to know about Kafka's settings.
#[derive(Clone, Debug, Default)]
pub struct FromKafka {
    /// `KAFKA_CREATE_TOPICS`.
    pub topics: Vec<NewTopic>,
    pub dropped_security: Vec<DroppedSetting>,
    /// The only voter is on the loopback address of a container with a network of its own, where no other node can reach it.
    pub is_isolated: bool,
    /// Kafka's settings describe a single node, whose inter-broker listener may thus have any protocol.
    pub is_alone: bool,
}

/// The outcome of [`import`].
#[derive(Debug, Default)]
pub struct Import {
    /// The variables and the mounted file that configure the node.
    pub sources: Vec<String>,
    pub warnings: Vec<String>,
    pub not_needed: Vec<String>,
    /// Why a new node must not start. For a node that has been ready these are warnings.
    refusals: Vec<String>,
    choices: Choices,
    is_in_image: bool,
    has_settings: bool,
}

/// Applies the image's defaults to `config`, then Kafka's settings, and then the other `overrides`.
pub(super) fn import(
    file: ConfigFile,
    environment: &BTreeMap<String, String>,
    mut overrides: Overrides,
    config: &mut NodeConfig,
) -> Result<Import> {
    let image_defaults = overrides.take_image_defaults(environment);
    let has_default_dir = image_defaults.data_dir.is_some();
    image_defaults.apply(config)?;
    let mut sources = Sources::find(file, environment, &overrides, config, has_default_dir);
    let written = sources.settings()?;
    let mut settings = written.clone();
    let is_in_image = sources.image.is_some();
    quorum::complete(&mut settings, (is_in_image && sources.choices.uses_variables).then_some(environment));
    sources.apply_secrets(&mut settings, environment)?;
    let mut import = sources.report(&written, environment, &overrides, &mut config.from_kafka);

    let has_coordinators =
        overrides.join.join.is_some() || !overrides.coordinators.is_empty() || !overrides.coordinator_peers.is_empty();
    // Outside a container, every user of the machine can reach its loopback address.
    if is_in_image && !has_coordinators {
        import.warnings.extend(quorum::make_private(&mut settings));
    }

    // The coordinators' port has no login, so it opens unasked only where the brokers' ports have none either.
    let set_by_flags = Settings(super::properties::pairs(&overrides.set)?.into_iter().collect());
    let may_be_secured = matches!(sources.file, ConfigFile::Toml)
        || security::is_wanted(&settings)
        || security::is_wanted(&set_by_flags);
    let may_infer = is_in_image && !may_be_secured;
    let zookeeper = zookeeper::replace_connect(&mut settings, has_coordinators, may_infer)?;
    import.warnings.extend(zookeeper.map(|cluster| cluster.warning(&settings)));
    let missing_voters = zookeeper::missing_voters(&settings).filter(|_| zookeeper.is_none() && !has_coordinators);
    zookeeper::replace_host_and_port(&mut settings);

    let default_coordinator = config.coordinator.listen;
    if !settings.0.is_empty() {
        layout::apply(&settings, config)?;
    }
    import.warnings.extend(choose_data_dir(&sources, &settings, &overrides, config)?);
    let is_coordinator_default = settings.controller_port().is_none()
        && overrides.coordinator_listen.is_none()
        && !matches!(sources.file, ConfigFile::Toml);
    let own_voter_port = settings.own_voter_port();
    let properties = settings.0.into_iter().filter(|(key, value)| !matches!(support(key, value), Support::Layout(_)));
    config.properties.extend(properties.map(|(key, value)| (key, value.into())));
    overrides.apply(config)?;
    config.from_kafka.is_alone = import.has_settings && defaults::is_alone(config);

    if is_coordinator_default {
        // Other nodes may have joined at the default address, so it stays for the settings that 0.4.0 accepted.
        let is_taken = config.broker.listen.iter().any(|one| one.address.port() == default_coordinator.port());
        let must_move = is_taken
            || zookeeper.is_some()
            || sources.choices.mounted_file.is_some()
            || (config.from_kafka.is_alone && defaults::is_closed_to_brokers(config));
        config.coordinator.listen = match own_voter_port {
            Some(port) if zookeeper.is_some() || port == zookeeper::UNUSUAL_PORT => {
                SocketAddr::from((Ipv6Addr::UNSPECIFIED, port))
            }
            None if must_move && defaults::is_alone(config) => SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
            Some(_) | None => default_coordinator,
        };
    }
    if let Some(image) = sources.image.as_ref().filter(|_| defaults::is_alone(config)) {
        // New brokers can still join the cluster of broker 1, but two clusters cannot become one.
        let must_stop = sources.choices.is_first_start && config.broker.id != Some(1);
        let messages = if must_stop { &mut import.refusals } else { &mut import.warnings };
        messages.extend(missing_voters);

        config.from_kafka.is_isolated = defaults::has_local_quorum(config) && image::own_addresses().len() == 1;
        if sources.choices.advertises_localhost {
            defaults::advertise_localhost(config, &image.host_addresses());
        }
    }
    Ok(import)
}

/// A node with data stays where it is. A new one uses Kafka's log directories, or else the first of the user's volumes.
/// Returns warnings.
fn choose_data_dir(
    sources: &Sources,
    settings: &Settings,
    overrides: &Overrides,
    config: &mut NodeConfig,
) -> Result<Vec<String>> {
    let (image, volumes, named) = (sources.image.as_ref(), &sources.volumes, settings.data_dir());
    let has_place = overrides.data_dir.is_some() || holds_node(&config.data_dir);
    // Some of Kafka's images run as root. Without a volume, any other folder of the container is as good.
    let is_forbidden =
        |dir: &Path| image.is_some_and(|image| !image.is_on_volume(dir) && image::check_writable(dir).is_err());
    let usable = named.as_deref().filter(|dir| sources.existing_dir.is_some() || !is_forbidden(dir));

    match sources.existing_dir.as_ref() {
        _ if has_place => {}
        Some(dir) if volumes.contains(dir) && Some(dir) != named.as_ref() => config.data_dir.clone_from(dir),
        _ if usable.is_some() => settings.apply_directories(config)?,
        Some(_) => {}
        None => {
            if let Some(dir) = volumes.iter().find_map(|dir| image?.kafka_data(dir)) {
                bail!("{} {HOLDS_KAFKA_DATA} mount an empty volume in its place, {COPY_WITH_LINK}", dir.display());
            }
            if let Some(dir) = volumes.first() {
                config.data_dir.clone_from(dir);
            }
        }
    }

    let used = overrides.data_dir.as_ref().unwrap_or(&config.data_dir);
    let mut warnings = Vec::new();
    if let Some(ignored) = named.filter(|named| named != used) {
        let (used, ignored) = (used.display(), ignored.display());
        warnings.push(format!("the data directory is {used}; Kafka's log directory {ignored} is not used"));
    }
    warnings.extend(image.and_then(|image| unused_volume_warning(image, volumes, used, &config.broker.log_dirs)));
    Ok(warnings)
}

fn unused_volume_warning(image: &Image, volumes: &[PathBuf], data_dir: &Path, log_dirs: &[PathBuf]) -> Option<String> {
    let is_used = |point: &Path| data_dir.starts_with(point) || log_dirs.iter().any(|dir| dir.starts_with(point));
    let unused = volumes.iter().map(|dir| image.mount_point(dir)).find(|point| !is_used(point))?;
    Some(format!(
        "the volume at {} is not used, because this node's data is in {data_dir}; unless you mounted a volume there too, \
         removing the container loses the data (docs/migrate/compose.md#volumes)",
        unused.display(),
        data_dir = data_dir.display()
    ))
}

impl Import {
    /// Checks that the node may start, and records its choices in the data directory.
    pub fn prepare_start(&self, data_dir: &Path) -> Result<()> {
        ensure!(self.refusals.is_empty(), "{}", self.refusals.join("\n"));
        if self.is_in_image {
            image::check_writable(data_dir)?;
        }

        // Outside the image, a node without Kafka's settings has no choices to record.
        let is_first_start = self.choices.is_first_start && (self.is_in_image || self.has_settings);
        Choices { is_first_start, ..self.choices.clone() }.store(data_dir).with_context(|| {
            format!(
                "cannot write to the data directory {}; mount a writable volume there, or set KAFKA_LOG_DIRS to one",
                data_dir.display()
            )
        })
    }

    /// To be called when the node is ready. From then on it keeps its choices.
    pub fn finish_start(&self, data_dir: &Path) -> io::Result<()> {
        Choices { is_first_start: false, ..self.choices.clone() }.store(data_dir)
    }
}

impl Settings {
    /// Applications have Kafka settings too, but none for a broker's id, listeners or directories.
    pub fn describe_a_node(&self) -> bool {
        self.0.iter().any(|(key, value)| matches!(support(key, value), Support::Layout(_)))
    }

    fn value(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    fn list<'a>(&'a self, key: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        self.value(key).unwrap_or_default().split(',').map(str::trim).filter(|item| !item.is_empty())
    }

    fn set_default(&mut self, key: &str, value: &str) {
        if self.value(key).is_none() {
            self.0.insert(key.to_owned(), value.to_owned());
        }
    }

    /// Without `process.roles` a node has both.
    fn has_role(&self, role: &str) -> bool {
        self.value("process.roles").is_none() || self.list("process.roles").any(|own| own == role)
    }

    /// Leaves out what is malformed, which [`layout::apply`] reports.
    fn listeners(&self) -> Vec<Listener> {
        let map = self.value(layout::PROTOCOL_MAP).map(|map| (layout::PROTOCOL_MAP, map));
        let protocols = Properties::parse(map).unwrap_or_default();
        let key = if self.value("listeners").is_some() { "listeners" } else { "advertised.listeners" };
        let listener = |(name, _): (&str, &str)| Listener {
            name: name.to_ascii_lowercase(),
            protocol: Protocol::of(&protocols, name),
            is_controller: self.list("controller.listener.names").any(|own| own.eq_ignore_ascii_case(name)),
        };
        self.list(key).filter_map(|one| one.split_once("://")).map(listener).collect()
    }

    /// The port of this node's entry in `controller.quorum.voters`.
    fn own_voter_port(&self) -> Option<u16> {
        let prefix =
            format!("{}@", ["node.id", "broker.id"].iter().filter_map(|key| self.value(key)).find(|id| *id != "-1")?);
        let address = self.list("controller.quorum.voters").find_map(|voter| voter.strip_prefix(&prefix))?;
        address.rsplit_once(':')?.1.parse().ok()
    }

    /// The port of the listener that `controller.listener.names` names.
    fn controller_port(&self) -> Option<u16> {
        let name = self.list("controller.listener.names").next()?;
        let mut listeners = self.list("listeners").chain(self.list("advertised.listeners"));
        let listener =
            listeners.find(|one| one.split_once("://").is_some_and(|(own, _)| own.eq_ignore_ascii_case(name)))?;
        listener.rsplit_once(':')?.1.parse().ok()
    }

    fn log_dirs(&self) -> impl Iterator<Item = &str> {
        self.list(if self.value("log.dirs").is_some() { "log.dirs" } else { "log.dir" })
    }

    fn data_dir(&self) -> Option<PathBuf> {
        values::path(self.value("metadata.log.dir").or(self.log_dirs().next())?.into()).ok()
    }

    fn apply_directories(&self, config: &mut NodeConfig) -> Result<()> {
        for dir in self.log_dirs().chain(self.value("metadata.log.dir")) {
            ensure!(
                !dir.starts_with(['"', '\'']) && !dir.contains(" #"),
                "the log directory {dir} has a quote or a comment, which would become part of its name; remove it"
            );
            ensure!(
                !values::path(dir.into()).map_err(|cause| anyhow!(cause))?.join("meta.properties").exists(),
                "{dir} {HOLDS_KAFKA_DATA} set log.dirs or --data-dir to an empty directory, {COPY_WITH_LINK}"
            );
        }
        if let Some(dir) = self.data_dir() {
            config.data_dir = dir;
            config.broker.log_dirs = self.log_dirs().map(|dir| Path::new(dir).join("logs")).collect();
        }
        Ok(())
    }
}

const HOLDS_KAFKA_DATA: &str = "holds the data of a Kafka node, which Thalweg cannot take over;";
const COPY_WITH_LINK: &str = "and copy the topics with a link (docs/migrate/links.md)";
