//! The configuration of a node, from a file, flags and variables.

pub(crate) mod cgroup;
pub mod console;
pub mod environment;
pub(crate) mod instance;
pub mod join;
mod kafka;
mod listeners;
pub(crate) mod membership;
pub(crate) mod node_tls;
mod overrides;
mod properties;
pub mod schema_registry;
mod sections;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, anyhow, bail};
use serde::Deserialize;
use thalweg_broker::ListenerConfig;
use thalweg_broker::config::kafka_keys::{Support, support};
use thalweg_broker::config::security::Protocol;
use thalweg_broker::config::{Properties, keys};
use thalweg_common::redact::messages::password_in_address;
use thalweg_common::text::may_hold_secret;
use thalweg_common::{file_argument, text_file, values};
use thalweg_node_tls::{Mode, NodeTls};

use self::environment::variables;
use self::instance::{InstanceFile, raise_coordinator_id};
use self::join::JoinArguments;
use self::kafka::{ConfigFile, Import, Settings};
pub use self::kafka::{FromKafka, Variables, mark_if_new};
pub use self::listeners::{Advertise, Listen};
use self::membership::Membership;
pub use self::overrides::Overrides;
use self::properties::flatten;
pub use self::properties::pairs as property_pairs;
pub use self::sections::{BrokerSection, CoordinatorSection, HttpSection, LogFormat, LogSection};

/// A node's configuration; each field's meaning and default stand in [`commented_defaults`].
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeConfig {
    #[serde(default = "default_roles")]
    pub roles: Vec<Role>,
    /// Empty until a file, a flag or a default sets it.
    #[serde(default)]
    pub data_dir: PathBuf,
    #[serde(default)]
    pub broker: BrokerSection,
    #[serde(default)]
    pub coordinator: CoordinatorSection,
    #[serde(default)]
    pub http: HttpSection,
    #[serde(default)]
    pub log: LogSection,
    #[serde(default)]
    pub console: console::ConsoleSection,
    #[serde(default)]
    pub schema_registry: schema_registry::SchemaRegistrySection,
    #[serde(default)]
    pub properties: BTreeMap<String, toml::Value>,
    /// The cluster that it joined and that gave it its numbers; not a key.
    #[serde(skip)]
    pub joined: Option<String>,
    /// It is to join a cluster before it starts; not a key.
    #[serde(skip)]
    pub join: JoinArguments,
    /// The value of `--instance`; not a key.
    #[serde(skip)]
    pub instance: Option<String>,
    /// The node's identity, once it is loaded; not a key.
    #[serde(skip)]
    pub tls: Option<Arc<NodeTls>>,
    /// Not a key.
    #[serde(skip)]
    pub from_kafka: FromKafka,
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    Broker,
    Coordinator,
}

impl NodeConfig {
    /// The file's words, if there is one, under those of flags and variables.
    ///
    /// # Errors
    /// A file that cannot be read, is no TOML, or names something unknown: names the file, the line and what is known. What
    /// does not fit together: names the keys.
    pub fn read(path: Option<&Path>, overrides: Overrides) -> Result<NodeConfig> {
        Ok(NodeConfig::load(path, overrides)?.0)
    }

    /// As [`NodeConfig::read`], and reports what was taken from Kafka's settings.
    pub fn load(path: Option<&Path>, overrides: Overrides) -> Result<(NodeConfig, Import)> {
        let named = || path.map(file_argument::input_name).unwrap_or_default();
        let (mut config, file) = NodeConfig::read_file(path).with_context(|| format!("cannot read {}", named()))?;
        let import = kafka::import(file, &variables(), overrides, &mut config)?;
        for dir in config.broker.log_dirs.iter_mut().chain([&mut config.data_dir]).chain(&mut config.console.ca) {
            *dir = values::path(std::mem::take(dir)).map_err(|cause| anyhow!(cause))?;
        }
        if let Some(ca) = &mut config.console.ca {
            *ca = file_argument::stored(ca, file_argument::PEM_BYTES_MAX).context("--console-ca")?;
        }
        if !config.data_dir.as_os_str().is_empty() {
            if let Some(membership) = Membership::load(&config.data_dir)? {
                membership.apply(&mut config)?;
            }
            raise_coordinator_id(&mut config.coordinator, InstanceFile::load(&config.data_dir)?.coordinator_id_offset);
        }
        let config = if path.is_none() { config.checked() } else { config.checked().with_context(named) };
        Ok((config?, import))
    }

    /// A file that is not valid for Thalweg is Kafka's if its name or one of its keys says so.
    fn read_file(path: Option<&Path>) -> Result<(NodeConfig, ConfigFile)> {
        let Some(path) = path else { return Ok((NodeConfig::parse("")?, ConfigFile::None)) };
        let error = match text_file::read(path).map_err(Into::into).and_then(|text| NodeConfig::parse(&text)) {
            Ok(config) => return Ok((config, ConfigFile::Toml)),
            Err(error) if path.is_file() || file_argument::is_dash(path) => error,
            Err(error) => return Err(error),
        };
        let is_named = |ending: &str| path.extension().is_some_and(|extension| extension == ending);
        let settings = text_file::read_properties(path).map(Settings);
        if is_named("properties") || (!is_named("toml") && settings.as_ref().is_ok_and(Settings::describe_a_node)) {
            return Ok((NodeConfig::parse("")?, ConfigFile::Kafka(settings?)));
        }
        Err(error)
    }

    fn parse(text: &str) -> Result<NodeConfig> {
        toml::from_str::<NodeConfig>(text).map_err(|error| {
            // A file without any key may be a password or a token.
            if text.contains('=') && !may_hold_secret(text) {
                return anyhow::Error::from(error);
            }
            // The whole error quotes the line.
            let before = text.bytes().take(error.span().map_or(0, |span| span.start));
            let line = before.filter(|byte| *byte == b'\n').count() + 1;
            anyhow!("TOML parse error at line {line}: {}", error.message())
        })
    }

    fn checked(self) -> Result<NodeConfig> {
        let config = self;
        if config.data_dir.as_os_str().is_empty() {
            bail!("no data directory is set; give --data-dir DIR, or data_dir in a file with --config FILE");
        }
        if config.roles.is_empty() {
            bail!("roles is empty; name broker, coordinator or both");
        }
        let names_coordinators = !config.broker.coordinators.is_empty() || config.join.join.is_some();
        if !config.has_role(Role::Coordinator) && !names_coordinators {
            bail!(
                "a broker without the role coordinator needs broker.coordinators = [\"host:9093\", ...], or --join HOST"
            );
        }
        if config.broker.id.is_some_and(|id| id < 0) {
            bail!("broker.id must be 0 or more; omit it to have one assigned");
        }
        for address in &config.broker.coordinators {
            if password_in_address(address).is_some() {
                bail!("broker.coordinators takes HOST:PORT, without a user or a password");
            }
        }
        config.coordinator.check()?;
        config.listeners()?;
        Ok(config)
    }

    /// The broker's listeners; `broker.inter_broker_listener` comes first if it is set.
    ///
    /// # Errors
    /// The configured names or addresses do not fit together.
    pub fn listeners(&self) -> Result<Vec<ListenerConfig>> {
        let broker = &self.broker;
        listeners::listeners(&broker.listen, &broker.advertised, broker.inter_broker_listener.as_deref())
    }

    /// As [`NodeConfig::listeners`], with the first PLAINTEXT one in front unless another is named for replication.
    /// With required node identity any protocol will do, and the first one that other machines can reach is in front.
    pub fn ordered_listeners(&self, properties: &Properties) -> Result<Vec<ListenerConfig>> {
        let mut listeners = self.listeners()?;
        let can_replicate = |listener: &ListenerConfig| match self.tls.as_ref().map(|tls| tls.mode()) {
            Some(Mode::Required) => !listener.address.ip().is_loopback(),
            Some(Mode::Optional) | None => Protocol::of(properties, &listener.name) == Protocol::Plaintext,
        };
        if let (None, Some(at)) = (&self.broker.inter_broker_listener, listeners.iter().position(can_replicate)) {
            listeners[..=at].rotate_right(1);
        }
        Ok(listeners)
    }

    /// # Errors
    /// An unknown property or an invalid value.
    pub fn parsed_properties(&self) -> Result<Properties> {
        let mut properties = properties::parse(&self.property_texts()?)?;
        properties.fit_to_memory(cgroup::memory_limit_bytes());
        if self.from_kafka.is_alone && self.joined.is_none() {
            properties.mark_alone();
        }
        Ok(properties)
    }

    /// # Errors
    /// As [`NodeConfig::parsed_properties`].
    pub fn store_memory_bytes(&self) -> Result<usize> {
        Ok(self.parsed_properties()?.read(keys::COORDINATOR_STORE_MEMORY_BYTES))
    }

    /// Logs the settings that have no effect, `not_needed` among them.
    ///
    /// # Errors
    /// As [`NodeConfig::parsed_properties`].
    pub fn check_settings(&self, not_needed: &[String]) -> Result<()> {
        self.parsed_properties()?;
        let texts = self.property_texts()?;
        let keys = texts.iter().filter(|(key, value)| support(key, value) == Support::NotNeeded).map(|(key, _)| key);
        let names: Vec<&str> = keys.chain(not_needed).map(String::as_str).collect();
        if !names.is_empty() {
            tracing::warn!("these Kafka settings are not needed and have no effect: {}", names.join(", "));
        }
        for warning in properties::warnings(&texts) {
            tracing::warn!("{warning}");
        }
        for dir in self.broker.log_dirs.iter().chain([&self.data_dir]).filter(|dir| dir.starts_with("~")) {
            tracing::warn!("using the existing directory ./{}, which is not in the home directory", dir.display());
        }
        Ok(())
    }

    pub fn has_role(&self, role: Role) -> bool {
        self.roles.contains(&role)
    }

    /// Puts `key=value` words, as `--set` takes them, over the properties.
    ///
    /// # Errors
    /// A word has no `=`. Unknown keys are found when the node starts.
    pub fn set_properties(&mut self, words: &[String]) -> Result<()> {
        self.properties.extend(properties::pairs(words)?.into_iter().map(|(key, value)| (key, value.into())));
        Ok(())
    }

    /// The properties as text, which is what their table reads.
    ///
    /// # Errors
    /// A value that is a table or a list of other than words; the file's fault.
    pub fn property_texts(&self) -> Result<BTreeMap<String, String>> {
        let mut texts = BTreeMap::new();
        flatten("", &self.properties, &mut texts)?;
        Ok(texts)
    }
}

fn default_roles() -> Vec<Role> {
    vec![Role::Broker, Role::Coordinator]
}

/// A configuration file with every key, its default and its meaning.
pub fn commented_defaults() -> String {
    include_str!("defaults.toml").trim_end().to_owned()
}

pub fn log_dirs(config: &NodeConfig) -> Vec<PathBuf> {
    match config.broker.log_dirs.as_slice() {
        [] => vec![config.data_dir.join("logs")],
        dirs => dirs.to_vec(),
    }
}

#[cfg(test)]
mod tests {
    use thalweg_coordinator::CoordinatorPeer;

    use super::*;

    fn checked(text: &str) -> Result<NodeConfig> {
        NodeConfig::parse(text)?.checked()
    }

    #[test]
    fn the_printed_defaults_are_a_valid_file_with_the_built_in_values() {
        let printed = checked(&commented_defaults()).unwrap();
        let bare = checked("data_dir = '/var/lib/thalweg'").unwrap();
        assert_eq!(format!("{printed:?}"), format!("{bare:?}"));
    }

    #[test]
    fn an_unknown_key_is_named_with_the_known_ones() {
        let error = NodeConfig::parse("data_dir = '/d'\n[broker]\nlistne = []\n").unwrap_err().to_string();
        assert!(error.contains("listne") && error.contains("listen"), "{error}");
    }

    #[test]
    fn a_syntax_error_does_not_quote_a_password() {
        for (text, line) in [
            ("[properties]\nssl.key.password = hunter2\n", "line 2"),
            ("[properties]\nsasl.jaas.config = \"Module required user_a=\"hunter2\";\"\n", "line 2"),
            ("hunter2\n", "line 1"),
        ] {
            let error = format!("{:#}", NodeConfig::parse(text).unwrap_err());
            assert!(error.contains(line) && !error.contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn a_broker_alone_must_know_its_coordinators() {
        let error = checked("data_dir = '/d'\nroles = ['broker']").unwrap_err().to_string();
        assert!(error.contains("broker.coordinators"), "{error}");
    }

    #[test]
    fn coordinators_are_distinguished_by_id_and_address() {
        let with = |peers: &str| checked(&format!("data_dir = '/d'\n[coordinator]\nid = 2\npeers = {peers}\n"));
        let config = with("['1@a:1', '2@b:1']").unwrap();
        assert_eq!(config.coordinator.parsed_peers().unwrap()[1], CoordinatorPeer { id: 2, address: "b:1".into() });
        for (peers, part) in
            [("['a:1']", "id@host:port"), ("['1@a:1', '1@b:1']", "id twice"), ("['1@a:1', '2@a:1']", "address twice")]
        {
            let error = with(peers).unwrap_err().to_string();
            assert!(error.contains(part), "{error}");
        }
    }

    #[test]
    fn properties_keep_kafkas_dotted_names_quoted_or_not() {
        let mut config = NodeConfig::parse(
            "data_dir = '/d'\n[properties]\nnum.partitions = 4\n'auto.create.topics.enable' = false\nlog.cleanup.policy = ['compact', 'delete']\n",
        )
        .unwrap();
        config.set_properties(&["num.partitions=6".to_owned(), "log.retention.ms = -1".to_owned()]).unwrap();
        let texts = config.property_texts();
        // `--set` and the file meet under one name.
        let texts = texts.unwrap();
        assert_eq!(texts["num.partitions"], "6");
        assert_eq!(texts["auto.create.topics.enable"], "false");
        assert_eq!(texts["log.cleanup.policy"], "compact,delete");
        assert_eq!(texts["log.retention.ms"], "-1");
    }

    #[test]
    fn without_a_file_flags_must_say_where_the_data_is() {
        let error = NodeConfig::read(None, Overrides::default()).unwrap_err().to_string();
        assert!(error.contains("--data-dir"), "{error}");
        let given = Overrides { data_dir: Some("/d".into()), ..Overrides::default() };
        assert_eq!(NodeConfig::read(None, given).unwrap().data_dir, Path::new("/d"));
    }

    #[test]
    fn the_ca_of_the_console_may_start_with_a_tilde() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "data_dir = '/d'\n[console]\nca = '~/ca.pem'\n").unwrap();
        let config = NodeConfig::read(Some(file.path()), Overrides::default()).unwrap();
        assert_eq!(config.console.ca, std::env::home_dir().map(|home| home.join("ca.pem")));
    }

    #[test]
    fn one_address_and_a_list_of_them_are_both_read() {
        for text in ["'host://localhost:1'", "['host://localhost:1']"] {
            let config = checked(&format!(
                "data_dir = '/d'\n[broker]\nlisten = ['internal://127.0.0.1:2', 'host://127.0.0.1:1']\nadvertised = {text}\n\
                 inter_broker_listener = 'host'\n"
            ));
            let listeners = config.unwrap().listeners().unwrap();
            assert_eq!((listeners[0].name.as_str(), listeners[0].advertised.is_some()), ("host", true));
        }
        let error = checked("data_dir = '/d'\n[broker]\nadvertised = 'elsewhere://h:1'\n").unwrap_err().to_string();
        assert!(error.contains("elsewhere") && error.contains("PLAINTEXT"), "{error}");
    }
}
