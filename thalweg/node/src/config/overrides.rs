//! Flags and variables of `thalweg start`. A flag overrides its variable, and a variable overrides the file.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::Result;
use thalweg_coordinator::CoordinatorPeer;

use super::environment::image_root;
use super::join::JoinArguments;
use super::listeners::{Advertise, Listen};
use super::schema_registry::RegistryAddress;
use super::{LogFormat, NodeConfig, Role};

/// Each is a key of the file; what is not given leaves the file's value.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Overrides {
    /// The data directory; created if missing
    #[arg(long, env = "THALWEG_DATA_DIR")]
    pub data_dir: Option<PathBuf>,
    /// broker, coordinator, or broker,coordinator
    #[arg(long, env = "THALWEG_ROLES", value_delimiter = ',')]
    pub roles: Vec<Role>,
    /// The broker id [default: assigned by the cluster]
    #[arg(long, env = "THALWEG_BROKER_ID", value_parser = clap::value_parser!(i32).range(0..))]
    pub broker_id: Option<i32>,
    /// The id for a new broker, unless another broker has it; a broker that had another id keeps that
    #[arg(long, env = "THALWEG_PREFERRED_BROKER_ID", value_name = "ID")]
    pub preferred_broker_id: Option<u16>,
    /// Kafka listeners, comma-separated [NAME://]ADDRESS:PORT
    #[arg(long, env = "THALWEG_LISTEN", value_delimiter = ',')]
    pub listen: Vec<Listen>,
    /// Advertised addresses, comma-separated [NAME[@NETWORK]://]HOST:PORT [default: the address the client connected
    /// to]
    #[arg(long, env = "THALWEG_ADVERTISED", value_delimiter = ',')]
    pub advertised: Vec<Advertise>,
    /// The listener for replication
    #[arg(long, env = "THALWEG_INTER_BROKER_LISTENER")]
    pub inter_broker_listener: Option<String>,
    /// The failure domain, such as a zone
    #[arg(long, env = "THALWEG_RACK")]
    pub rack: Option<String>,
    /// The coordinators' gRPC addresses, for a node without the coordinator role
    #[arg(long, env = "THALWEG_COORDINATORS", value_delimiter = ',')]
    pub coordinators: Vec<String>,
    /// The coordinator id, from 1
    #[arg(long, env = "THALWEG_COORDINATOR_ID", value_parser = clap::value_parser!(u64).range(1..))]
    pub coordinator_id: Option<u64>,
    /// The gRPC listener for brokers and other coordinators
    #[arg(long, env = "THALWEG_COORDINATOR_LISTEN")]
    pub coordinator_listen: Option<SocketAddr>,
    /// The advertised gRPC address, host:port
    #[arg(long, env = "THALWEG_COORDINATOR_ADVERTISED")]
    pub coordinator_advertised: Option<String>,
    /// The initial coordinators, comma-separated id@host:port
    #[arg(long, env = "THALWEG_COORDINATOR_PEERS", value_delimiter = ',')]
    pub coordinator_peers: Vec<CoordinatorPeer>,
    /// Metrics and health
    #[arg(long, env = "THALWEG_HTTP")]
    pub http: Option<SocketAddr>,
    /// Serve the schema registry at this address [default: off]
    #[arg(long, env = "THALWEG_SCHEMA_REGISTRY_LISTEN", value_name = "ADDRESS")]
    pub schema_registry: Option<RegistryAddress>,
    #[command(flatten)]
    pub console: super::console::ConsoleSection,
    /// error, warn, info, debug, trace, or a filter
    #[arg(long, env = "THALWEG_LOG")]
    pub log_level: Option<String>,
    /// text or json
    #[arg(long, env = "THALWEG_LOG_FORMAT")]
    pub log_format: Option<LogFormat>,
    /// Set a broker property, such as log.retention.ms=7d; repeatable, or several pairs separated by spaces
    #[arg(long = "set", env = "THALWEG_PROPERTIES", value_name = "KEY=VALUE", hide_env_values = true)]
    pub set: Vec<String>,
    /// Apply KAFKA_* variables, and in the image a mounted server.properties [default: only if they alone configured the node at its first start]
    #[arg(long, env = "THALWEG_KAFKA_ENV", value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    #[arg(value_parser = clap::builder::BoolishValueParser::new())]
    pub kafka_env: Option<bool>,
    /// Identifies this instance of a node with fixed ids, as a pod's UID does. After the node's removal, another instance moves
    /// the data aside and joins again
    #[arg(long, env = "THALWEG_INSTANCE", value_name = "ID")]
    pub instance: Option<String>,
    #[command(flatten)]
    pub join: JoinArguments,
}

impl Overrides {
    /// # Errors
    /// A property has no `=`.
    pub fn apply(self, config: &mut NodeConfig) -> Result<()> {
        put(&mut config.data_dir, self.data_dir);
        put_list(&mut config.roles, self.roles);
        let broker = &mut config.broker;
        put_list(&mut broker.listen, self.listen);
        put_list(&mut broker.advertised, self.advertised);
        put_list(&mut broker.coordinators, self.coordinators);
        broker.id = self.broker_id.or(broker.id);
        broker.preferred_id = self.preferred_broker_id.or(broker.preferred_id);
        broker.inter_broker_listener = self.inter_broker_listener.or(broker.inter_broker_listener.take());
        // An orchestrator that knows of no zone sets the variable to nothing.
        broker.rack = self.rack.filter(|rack| !rack.is_empty()).or(broker.rack.take());
        config.coordinator.id = self.coordinator_id.or(config.coordinator.id);
        config.coordinator.advertised = self.coordinator_advertised.or(config.coordinator.advertised.take());
        put(&mut config.coordinator.listen, self.coordinator_listen);
        put_list(&mut config.coordinator.peers, self.coordinator_peers.iter().map(ToString::to_string).collect());
        put(&mut config.http.listen, self.http);
        put(&mut config.schema_registry.listen, self.schema_registry);
        config.console = self.console.or(std::mem::take(&mut config.console));
        put(&mut config.log.level, self.log_level);
        put(&mut config.log.format, self.log_format);
        config.instance = self.instance;
        config.join = self.join;
        config.set_properties(&self.set)
    }

    /// Moves out the values that the container image sets (deploy/Dockerfile), because Kafka's settings override those.
    pub(super) fn take_image_defaults(&mut self, environment: &BTreeMap<String, String>) -> Overrides {
        let is_default =
            |name: &str, default: &str, value: String| value == default && environment.get(name) == Some(&value);
        // Images that were built from an earlier one have the second address.
        let is_wildcard = |name: &str, port: u16, address: &SocketAddr| {
            ["[::]", "0.0.0.0"].iter().any(|host| is_default(name, &format!("{host}:{port}"), address.to_string()))
        };
        let is_listen_default = matches!(&self.listen[..], [Listen { name: None, address }] if is_wildcard("THALWEG_LISTEN", 9092, address));
        let data_dir = image_root(environment).unwrap_or_else(|| "/".into()).join("var/lib/thalweg");
        Overrides {
            data_dir: self
                .data_dir
                .take_if(|dir| is_default("THALWEG_DATA_DIR", &data_dir.to_string_lossy(), dir.display().to_string())),
            listen: if is_listen_default { std::mem::take(&mut self.listen) } else { Vec::new() },
            coordinator_listen: self
                .coordinator_listen
                .take_if(|at| is_wildcard("THALWEG_COORDINATOR_LISTEN", 9093, at)),
            ..Overrides::default()
        }
    }

    /// Whether anything is set that Kafka's settings could also express.
    pub(super) fn describe_a_node(&self) -> bool {
        let lists = [
            self.roles.len(),
            self.listen.len(),
            self.advertised.len(),
            self.coordinators.len(),
            self.coordinator_peers.len(),
            self.set.len(),
        ];
        let texts = [&self.inter_broker_listener, &self.rack, &self.coordinator_advertised, &self.join.join];
        lists.iter().any(|count| *count > 0)
            || texts.iter().any(|text| text.is_some())
            || self.data_dir.is_some()
            || self.broker_id.is_some()
            || self.coordinator_id.is_some()
            || self.coordinator_listen.is_some()
    }
}

fn put<T>(place: &mut T, given: Option<T>) {
    if let Some(given) = given {
        *place = given;
    }
}

fn put_list<T>(place: &mut Vec<T>, given: Vec<T>) {
    if !given.is_empty() {
        *place = given;
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        overrides: Overrides,
    }

    #[test]
    fn flags_stand_over_the_file_and_leave_what_they_do_not_name() {
        let mut config = NodeConfig::parse(
            "data_dir = '/d'\n[broker]\nrack = 'a'\nid = 4\n[properties]\nnum.partitions = 2\nlog.roll.ms = 5\n",
        )
        .unwrap();
        let line = "x --listen internal://0.0.0.0:9092,host://0.0.0.0:19092 --advertised host://localhost:19092 --rack b \
                    --roles broker --coordinators a:1,b:1 --log-format json --set num.partitions=7";
        Line::parse_from(line.split_ascii_whitespace()).overrides.apply(&mut config).unwrap();
        let config = config.checked().unwrap();
        assert_eq!((config.broker.id, config.broker.rack.as_deref()), (Some(4), Some("b")));
        assert_eq!((config.broker.listen.len(), config.broker.advertised.len()), (2, 1));
        assert_eq!(config.broker.coordinators, ["a:1", "b:1"]);
        assert_eq!((config.roles, config.log.format), (vec![Role::Broker], LogFormat::Json));
        assert_eq!(config.properties["num.partitions"].as_str(), Some("7"));
    }

    #[test]
    fn wrong_words_are_refused_where_they_are_typed() {
        for line in
            ["x --listen a.example:1", "x --advertised a", "x --roles king", "x --coordinator-id 0", "x --broker-id=-1"]
        {
            assert!(Line::try_parse_from(line.split_ascii_whitespace()).is_err(), "{line}");
        }
    }
}
