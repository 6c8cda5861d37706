//! `thalweg dev`: one node or a small cluster, without setup.

mod bucket;
mod cluster;
mod demo;
mod secure;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Instant;

use anyhow::Result;
use thalweg_node::config::join::JoinArguments;
use thalweg_node::config::schema_registry::{RegistryAddress, SchemaRegistrySection};
use thalweg_node::config::{
    Advertise, BrokerSection, CoordinatorSection, FromKafka, HttpSection, Listen, LogSection, NodeConfig, Role,
};
use thalweg_node::process::parent::StopWith;
use thalweg_node::process::{logging, stdio};
use thalweg_node::startup::{self, Node};

pub(crate) use self::secure::confirm_conversion;
use crate::shared::confirm::Confirm;

#[derive(Clone, clap::Args)]
pub(crate) struct DevArguments {
    /// Number of nodes; each is a process with its data in DATA_DIR/N
    #[arg(short = 'n', long, env = "THALWEG_NODES", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=9))]
    nodes: u16,
    /// The data directory; created if missing and kept after shutdown
    #[arg(long, env = "THALWEG_DATA_DIR", default_value = "./thalweg-data")]
    #[arg(default_value_if("demo", "true", "./thalweg-demo"))]
    data_dir: PathBuf,
    /// Run a small shop with topics, a schema, groups and a queue; its data is in ./thalweg-demo or a new --data-dir
    #[arg(long, conflicts_with = "secure")]
    demo: bool,
    /// Kafka listeners, comma-separated [NAME://]ADDRESS:PORT; further nodes use the following ports
    #[arg(long, env = "THALWEG_LISTEN", value_delimiter = ',', default_value = "127.0.0.1:9092")]
    listen: Vec<Listen>,
    /// Advertised addresses, comma-separated [NAME[@NETWORK]://]HOST:PORT [default: the address the client connected
    /// to]
    #[arg(long, env = "THALWEG_ADVERTISED", value_delimiter = ',')]
    advertised: Vec<Advertise>,
    /// Metrics and health; with several nodes the first one's address
    #[arg(long, env = "THALWEG_HTTP", default_value = "127.0.0.1:9644")]
    http: SocketAddr,
    /// The schema registry's address, or off; the first node serves it [default: 127.0.0.1:8081, if that port is free]
    #[arg(long, env = "THALWEG_SCHEMA_REGISTRY_LISTEN", value_name = "ADDRESS")]
    schema_registry: Option<RegistryAddress>,
    /// Use TLS, logins and ACLs, with a new CA and the user admin in DATA_DIR/security; asks before it secures
    /// existing data
    #[arg(long)]
    secure: bool,
    #[command(flatten)]
    confirm: Confirm,
    /// Tier all topics to a bucket in this directory, which is created if missing; also takes a bucket's URL
    #[arg(long, value_name = "DIR")]
    bucket: Option<PathBuf>,
    #[command(flatten)]
    console: thalweg_node::config::console::ConsoleSection,
    /// Set a broker property, such as log.retention.ms=7d; repeatable, or several pairs separated by spaces
    #[arg(long = "set", value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// error, warn, info, debug, trace, or a filter
    #[arg(long, env = "THALWEG_LOG", default_value = LOG_LEVEL)]
    log_level: String,
}

impl DevArguments {
    /// Without a setting or a named listener, the node has no users, and audit lines would only fill the terminal.
    fn without_needless_audit(mut self) -> DevArguments {
        if self.log_level == LOG_LEVEL && self.set.is_empty() && self.listen.iter().all(|one| one.name.is_none()) {
            self.log_level = "warn,openraft=error".to_owned();
        }
        self
    }

    fn schema_registry(&self) -> SchemaRegistrySection {
        let usual = RegistryAddress(Some(SocketAddr::from(([127, 0, 0, 1], 8081))));
        SchemaRegistrySection {
            listen: self.schema_registry.unwrap_or(usual),
            optional: self.schema_registry.is_none() && !self.demo,
        }
    }

    /// The commands that the banner suggests.
    fn next_steps(&self, kafka: &str, registry: &str) -> String {
        if self.demo {
            return demo::next_steps(kafka, registry);
        }
        format!("echo hello | thalweg topic produce demo -b {kafka}\n  thalweg topic consume demo -e -b {kafka}")
    }

    /// `kafka` has one address of each node.
    fn announce(&self, kafka: &[SocketAddr], registry: &str, banner: String) {
        if self.demo { demo::start(&self.data_dir, kafka, registry, banner) } else { stdio::say(&banner) }
    }
}

/// Runs until a signal stops it.
///
/// # Errors
/// What keeps the node from starting, with the way out.
pub(crate) fn run(arguments: &DevArguments, ignored_variables: Option<String>) -> Result<()> {
    if let Some(warning) = ignored_variables {
        stdio::pass_on(&format!("warning: {warning}"));
    }
    if cfg!(debug_assertions) {
        stdio::pass_on(DEVELOPMENT_BUILD);
    }
    let started = Instant::now();
    thalweg_node::data_dir::kafka::refuse(&arguments.data_dir)?;
    thalweg_node::data_dir::kafka::refuse(&arguments.data_dir.join("logs"))?;
    demo::prepare(arguments)?;
    let arguments = &bucket::prepare(secure::prepare(arguments)?.without_needless_audit())?;
    if arguments.nodes > 1 {
        return cluster::run(arguments, started);
    }
    cluster::refuse_data_of_several(&arguments.data_dir)?;
    let mut config = NodeConfig {
        roles: vec![Role::Broker, Role::Coordinator],
        data_dir: arguments.data_dir.clone(),
        broker: BrokerSection {
            listen: arguments.listen.clone(),
            advertised: arguments.advertised.clone(),
            ..BrokerSection::default()
        },
        // No other node joins a development node, so its port is the system's choice.
        coordinator: CoordinatorSection {
            listen: SocketAddr::from(([127, 0, 0, 1], 0)),
            ..CoordinatorSection::default()
        },
        http: HttpSection { listen: arguments.http },
        log: LogSection { level: arguments.log_level.clone(), ..LogSection::default() },
        properties: DEV_PROPERTIES.iter().map(|(key, value)| ((*key).to_owned(), (*value).into())).collect(),
        console: arguments.console.clone(),
        schema_registry: arguments.schema_registry(),
        joined: None,
        instance: None,
        tls: None,
        from_kafka: FromKafka::default(),
        join: JoinArguments::default(),
    };
    if let Some(first) = config.broker.listen.first_mut().filter(|_| arguments.secure) {
        first.name = Some(secure::LISTENER.to_owned());
        config.broker.inter_broker_listener.clone_from(&first.name);
    }
    config.set_properties(&arguments.set)?;
    logging::start(config.log.format, &config.log.level)?;
    config.check_settings(&[])?;
    startup::run(config, StopWith::Signals, |node| {
        let registry = node.schema_registry().unwrap_or("off");
        arguments.announce(&node.addresses()[..1], registry, banner(node, arguments, started, registry));
    })
}

fn banner(node: &Node, arguments: &DevArguments, started: Instant, registry: &str) -> String {
    let kafka = node.addresses();
    if arguments.secure {
        let headline = format!("thalweg {} ready in {} ms", env!("CARGO_PKG_VERSION"), started.elapsed().as_millis());
        return secure::announce(arguments, &headline, &kafka[..1], node.http_address(), registry);
    }
    let first = kafka.first().map(ToString::to_string).unwrap_or_default();
    let all: Vec<String> = kafka.iter().map(ToString::to_string).collect();
    format!(
        "thalweg {version} ready in {ms} ms

  Kafka clients   {clients}
  web console     {console}
  schema registry {registry}
  metrics, health http://{http}/metrics, /health/ready
  data            {data}

Type next, in another terminal:
  {steps}
  kcat -b {first} -L

Ctrl-C stops the node; the data stays.",
        version = env!("CARGO_PKG_VERSION"),
        ms = started.elapsed().as_millis(),
        steps = arguments.next_steps(&first, registry),
        clients = all.join(", "),
        console = arguments.console.address(node.http_address(), false),
        http = node.http_address(),
        data = arguments.data_dir.display(),
    )
}

const DEVELOPMENT_BUILD: &str =
    "note: this is a development build, which needs more CPU; `make install` makes a release build";
/// One person waits for one consumer here; Kafka's three seconds serve fleets that start together.
const DEV_PROPERTIES: &[(&str, &str)] = &[("group.initial.rebalance.delay.ms", "0")];
const LOG_LEVEL: &str = "warn,openraft=error,audit=info";
