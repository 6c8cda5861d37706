//! Chooses the cluster from flags, variables and profiles, and connects to it.

pub(crate) mod coordinators;
pub(crate) mod credentials;
pub(crate) mod profiles;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use thalweg_admin::commands::Commands;
use thalweg_admin::failure::Failure;
use thalweg_client::{Client, ClientConfig, ClientError, ConnectionFault, Identity, Security};
use thalweg_common::text::shell_word;
use thalweg_common::values;
use thalweg_model::collect::CollectTree;
use thalweg_schema_registry::client::Options;

use self::credentials::Credentials;
use self::credentials::properties::ClientProperties;
use self::profiles::Profiles;
use super::output::note;
use super::own_node::{self, Surroundings};
use super::suggest;

/// Options of every verb that talks to a cluster.
#[derive(Clone, Debug, Args)]
pub(crate) struct Connection {
    /// Bootstrap brokers, comma-separated [PROTOCOL://]host:port [default: THALWEG_BROKERS, the current profile, the
    /// container's node, or 127.0.0.1:9092]
    #[arg(short = 'b', long, visible_alias = "bootstrap-server", aliases = ["bootstrap-servers", "broker-list"], value_name = "ADDRESSES", conflicts_with = "profile")]
    brokers: Option<String>,
    /// Use this profile instead of THALWEG_BROKERS; see `thalweg profile list`
    #[arg(long, value_name = "NAME")]
    profile: Option<String>,
    /// Request timeout, in seconds or as 500ms, 2m [default: the profile's, or 30s]
    #[arg(long, value_name = "DURATION", value_parser = values::timeout)]
    timeout: Option<Duration>,
    /// A client.properties file with bootstrap.servers, TLS and SASL settings; flags override it
    #[arg(short = 'F', long, value_name = "FILE", value_parser = |path: &str| ClientProperties::read(path).map(Box::new))]
    #[arg(aliases = ["consumer.config", "producer.config"], conflicts_with = "profile")]
    command_config: Option<Box<ClientProperties>>,
    #[command(flatten)]
    credentials: Credentials,
}

/// The brokers to connect to, and the source of that setting.
#[derive(Debug, PartialEq, Eq)]
struct Target {
    brokers: String,
    timeout: Duration,
    source: Source,
}

#[derive(Debug, PartialEq, Eq)]
enum Source {
    Flag,
    Environment,
    Profile(String),
    /// The node in this container.
    Node,
    Default,
}

impl Connection {
    /// For one of Kafka's scripts.
    pub(crate) fn with_properties(brokers: Option<String>, properties: ClientProperties) -> Connection {
        Connection {
            brokers,
            profile: None,
            timeout: None,
            command_config: Some(Box::new(properties)),
            credentials: Credentials::default(),
        }
    }

    /// # Errors
    /// No broker answers. The error says which address was tried, for how long, and what to check.
    pub(crate) async fn open(&self) -> Result<Client, Failure> {
        self.note_unused();
        self.connect().await
    }

    /// Lists the settings of --command-config that neither the verb nor the connection takes.
    pub(crate) fn note_unused(&self) {
        let mut file = self.command_config.clone().unwrap_or_default();
        for key in ["request.timeout.ms", "metadata.max.age.ms", "client.id", "client.rack"] {
            let _ = file.take(key, |_| Ok(()));
        }
        file.note_unused();
    }

    /// As [`Connection::open`], without the note about unused settings.
    pub(crate) async fn connect(&self) -> Result<Client, Failure> {
        self.connect_until(Instant::now()).await
    }

    /// As [`Connection::connect`], and waits until `deadline` for a broker that is still starting.
    pub(crate) async fn connect_until(&self, deadline: Instant) -> Result<Client, Failure> {
        let target = self.target(variable("THALWEG_BROKERS"), variable("THALWEG_PROFILE"), Profiles::read)?;
        suggest::install(self.commands());
        let (addresses, _) = split_listener_names(&target.brokers)?;
        super::confirm::name_cluster(format!("{addresses}{}", target.source.said()));
        let mut file = self.command_config.clone().unwrap_or_default();
        let timeout = self.request_timeout()?;
        let mut config = ClientConfig::new(&addresses).request_timeout(timeout);
        config.client_id = file.take("client.id", |id| Ok(id.to_owned()))?.unwrap_or(config.client_id);
        config.connect_timeout = config.connect_timeout.min(timeout);
        let max_age_ms = file.take("metadata.max.age.ms", values::millis)?;
        config.metadata_max_age = max_age_ms.map_or(METADATA_MAX_AGE, Duration::from_millis);
        let rack = file.take("client.rack", |rack| Ok(rack.to_owned()))?.or_else(|| variable("THALWEG_CLIENT_RACK"));
        let started = Instant::now();
        match connect_until(config, self.security(&target)?, deadline).await {
            Err(ClientError::Unreachable { .. })
                if target.source == Source::Default && lone_coordinator().is_some() =>
            {
                Err(Failure::no_cluster(
                    "the node in this container has no broker; run the command in a broker's container, or name one with -b",
                ))
            }
            Err(ClientError::Unreachable { addresses, cause }) => {
                let tried = started.elapsed().as_secs_f64();
                Err(Failure::unreachable(
                    &addresses,
                    &cause,
                    &format!("tried for {tried:.1} s{}", target.source.said()),
                ))
            }
            // A SASL listener responds to ApiVersions and closes at the next request.
            Err(error @ ClientError::Disconnected { .. }) => {
                Err(Failure::failed(format!("{error}; if this listener needs a login, give --sasl-user")))
            }
            result => {
                let client = result?;
                client.set_rack(&rack.unwrap_or_default());
                if target.source == Source::Node {
                    self.use_bound_address(&client)?;
                }
                Ok(client)
            }
        }
    }

    fn use_bound_address(&self, client: &Client) -> Result<(), Failure> {
        let credentials = self.given_credentials()?;
        if let Surroundings::Node(node) = own_node::surroundings()
            && let Some((id, address)) = own_node::bound_broker(node, credentials.uses_tls(), credentials.uses_sasl())
        {
            client.set_broker_address(id, address.to_string());
        }
        Ok(())
    }

    pub(crate) fn request_timeout(&self) -> Result<Duration, Failure> {
        let target = self.target(variable("THALWEG_BROKERS"), variable("THALWEG_PROFILE"), Profiles::read)?;
        let mut file = self.command_config.clone().unwrap_or_default();
        let of_file = file.take("request.timeout.ms", |ms| values::timeout(&format!("{ms}ms")))?;
        Ok(self.timeout.or(of_file).unwrap_or(target.timeout))
    }

    /// The hosts of the bootstrap addresses, each once, as a URL writes them.
    pub(crate) fn bootstrap_hosts(&self) -> Result<Vec<String>, Failure> {
        let target = self.target(variable("THALWEG_BROKERS"), variable("THALWEG_PROFILE"), Profiles::read)?;
        let (addresses, _) = split_listener_names(&target.brokers)?;
        let hosts = addresses.split(',').map(|address| match address.rsplit_once(':') {
            Some((host, port)) if !port.ends_with(']') => host.to_owned(),
            _ => address.to_owned(),
        });
        Ok(hosts.collect_tree::<BTreeSet<_>>().into_iter().collect())
    }

    /// The cluster's CA, certificate and login, for its own schema registry.
    pub(crate) fn registry_options(&self) -> Result<Options, Failure> {
        let target = self.target(variable("THALWEG_BROKERS"), variable("THALWEG_PROFILE"), Profiles::read)?;
        let mut options = self.merged_credentials(&target)?.for_registry()?;
        options.timeout = self.request_timeout()?;
        Ok(options)
    }

    /// The file of --command-config.
    pub(crate) fn properties(&self) -> Option<&ClientProperties> {
        self.command_config.as_deref()
    }

    /// The files of the CA and the client certificate, if both are given.
    pub(crate) fn certificate(&self) -> Result<Option<(PathBuf, Identity)>, Failure> {
        let target = self.target(variable("THALWEG_BROKERS"), variable("THALWEG_PROFILE"), Profiles::read)?;
        Ok(self.merged_credentials(&target)?.certificate())
    }

    /// The caller, for messages.
    pub(crate) fn principal(&self) -> Result<String, Failure> {
        let target = self.target(variable("THALWEG_BROKERS"), variable("THALWEG_PROFILE"), Profiles::read)?;
        Ok(self.merged_credentials(&target)?.principal())
    }

    fn security(&self, target: &Target) -> Result<Security, Failure> {
        self.merged_credentials(target)?.load()
    }

    /// In the order of [`Connection::target`]. A profile's credentials go only to that profile's brokers.
    fn merged_credentials(&self, target: &Target) -> Result<Credentials, Failure> {
        let mut credentials = self.given_credentials()?;
        if let Source::Profile(name) = &target.source {
            let stored = Profiles::read()?.find(Some(name))?.and_then(|(_, profile)| profile.security.clone());
            credentials = credentials.or(stored.unwrap_or_default().with_expanded_paths()?);
        }
        let (_, mut protocols) = split_listener_names(&target.brokers)?;
        protocols.extend(self.command_config.as_ref().map(|file| file.protocol.clone()));
        credentials.for_protocols(&protocols)?.or_password_from_environment()?.with_standard_input()
    }

    /// Those of the flags, completed from the file or else from the variables.
    fn given_credentials(&self) -> Result<Credentials, Failure> {
        let flags = self.credentials.clone();
        Ok(match &self.command_config {
            Some(file) if file.decides_security() => flags.or(file.credentials.clone()),
            _ if self.profile.is_none() => flags.or(Credentials::from_environment()?),
            _ => flags,
        })
    }

    /// Takes a setting from the file of --command-config. [`Connection::open`] lists those that are left.
    pub(crate) fn take_property<T>(
        &mut self,
        key: &str,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Result<Option<T>, Failure> {
        self.command_config.as_mut().map_or(Ok(None), |file| file.take(key, parse))
    }

    /// Takes --timeout for a verb that gives it another meaning. Requests then have the default timeout.
    pub(crate) fn take_timeout(&mut self) -> Option<Duration> {
        self.timeout.take()
    }

    /// Writes commands that reach the same cluster as this one.
    pub(crate) fn commands(&self) -> Commands {
        let flag = |name: &str, value: &String| format!(" {name} {}", shell_word(value));
        let brokers = self.brokers.as_ref().map(|brokers| flag("-b", brokers));
        let target = brokers.or_else(|| self.profile.as_ref().map(|name| flag("--profile", name)));
        let file = self.command_config.as_ref().and_then(|file| file.path.as_ref());
        let file = file.map(|path| flag("--command-config", &path.display().to_string()));
        Commands::new(target.into_iter().chain(file).collect::<String>() + &self.credentials.flags())
    }

    /// Whether no flag, variable or profile names the brokers.
    pub(crate) fn is_default(&self) -> bool {
        let target = self.target(variable("THALWEG_BROKERS"), variable("THALWEG_PROFILE"), Profiles::read);
        target.is_ok_and(|target| matches!(target.source, Source::Node | Source::Default))
    }

    /// Whether the command goes to the node in this container.
    pub(crate) fn is_for_own_node(&self) -> bool {
        let target = self.target(variable("THALWEG_BROKERS"), variable("THALWEG_PROFILE"), Profiles::read);
        target.is_ok_and(|target| target.source == Source::Node)
    }

    /// In order of precedence: -b, --command-config or --profile, the two variables, the profile in use, the container's
    /// node, the default.
    fn target(
        &self,
        environment_brokers: Option<String>,
        environment_profile: Option<String>,
        profiles: impl FnOnce() -> Result<Profiles, Failure>,
    ) -> Result<Target, Failure> {
        let of_brokers = |brokers: String, source| Target { brokers, timeout: self.timeout.unwrap_or(TIMEOUT), source };
        if let Some(brokers) = self.brokers.as_ref().or_else(|| self.command_config.as_ref()?.brokers.as_ref()) {
            return Ok(of_brokers(brokers.clone(), Source::Flag));
        }
        if let (None, Some(brokers)) = (&self.profile, environment_brokers) {
            return Ok(of_brokers(brokers, Source::Environment));
        }
        let named = self.profile.clone().or(environment_profile);
        let profiles = profiles()?;
        match profiles.find(named.as_deref())? {
            Some((name, profile)) => Ok(Target {
                brokers: profile.brokers.clone(),
                timeout: self.timeout.or(profile.timeout.map(Duration::from_secs)).unwrap_or(TIMEOUT),
                source: Source::Profile(name.to_owned()),
            }),
            None => Ok(match self.own_broker()? {
                Some(brokers) => of_brokers(brokers, Source::Node),
                None => of_brokers(BROKERS.to_owned(), Source::Default),
            }),
        }
    }

    /// The node supplies only an address. The command logs in as it would with -b.
    fn own_broker(&self) -> Result<Option<String>, Failure> {
        let Surroundings::Node(node) = own_node::surroundings() else { return Ok(None) };
        let credentials = self.given_credentials()?;
        Ok(own_node::bootstrap(node, credentials.uses_tls(), credentials.uses_sasl()))
    }
}

/// The gRPC address of the node in this container, if it has no broker through which to discover it.
fn lone_coordinator() -> Option<String> {
    let Surroundings::Node(node) = own_node::surroundings() else { return None };
    node.coordinator
        .filter(|_| node.listeners.is_empty())
        .map(|address| thalweg_world::net::own_address(address).to_string())
}

async fn connect_until(config: ClientConfig, security: Security, deadline: Instant) -> Result<Client, ClientError> {
    let mut has_noted = false;
    loop {
        let result = Client::connect_secure(config.clone(), security.clone()).await;
        let Err(error @ ClientError::Unreachable { addresses, .. }) = &result else { return result };
        // A refused certificate will be refused again.
        let is_refused =
            matches!(error.connection_fault(), Some(ConnectionFault::Certificate(_) | ConnectionFault::TlsAlert));
        let left = deadline.saturating_duration_since(Instant::now());
        if is_refused || left.is_zero() {
            return result;
        }

        if !std::mem::replace(&mut has_noted, true) {
            note(&format!("no broker answers at {addresses} yet; trying for {:.0} s", left.as_secs_f64()));
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Removes listener names, as in `PLAINTEXT://host:9092`. Returns the addresses, and the names in upper case.
pub(crate) fn split_listener_names(brokers: &str) -> Result<(String, Vec<String>), Failure> {
    // A password must not reach a name server, a profile or a link.
    if brokers.contains('@') {
        return Err(Failure::usage(
            "a broker's address is HOST:PORT, without an @; log in with --sasl-user and --sasl-password-file, or with a \
             file for --command-config",
        ));
    }
    let (mut addresses, mut names) = (Vec::new(), Vec::new());
    for item in brokers.split([',', ' ']).filter(|item| !item.is_empty()) {
        let (name, address) = item.split_once("://").unwrap_or(("", item));
        let name = name.to_ascii_uppercase();
        if matches!(name.as_str(), "HTTP" | "HTTPS") {
            return Err(Failure::usage(format!("{item} is an HTTP address; give a Kafka listener as HOST:PORT")));
        }
        let host =
            if address.strip_prefix(':').is_some_and(|port| port.parse::<u16>().is_ok()) { "127.0.0.1" } else { "" };
        addresses.push(format!("{host}{}", address.trim_end_matches('/')));
        names.push(name);
    }
    Ok((addresses.join(","), names))
}

impl Source {
    fn said(&self) -> String {
        match self {
            Source::Flag => String::new(),
            Source::Environment => ", from THALWEG_BROKERS".to_owned(),
            Source::Profile(name) => format!(", from profile {name}"),
            Source::Node => ", the node in this container".to_owned(),
            Source::Default if matches!(own_node::surroundings(), Surroundings::NoNode) => {
                ", the default while no node answers in this container".to_owned()
            }
            Source::Default => ", the default".to_owned(),
        }
    }
}

/// A variable that is set to nothing counts as not set.
pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

const BROKERS: &str = "127.0.0.1:9092";
const TIMEOUT: Duration = Duration::from_secs(30);
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Shorter than a library's, because someone who adds partitions expects a running command to use them.
const METADATA_MAX_AGE: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    fn target(flag: Option<&str>, profile: Option<&str>, variables: [Option<&str>; 2]) -> Result<Target, Failure> {
        let text =
            "current = 'home'\n[profiles.home]\nbrokers = 'h:1'\ntimeout = 5\n[profiles.work]\nbrokers = 'w:1'\n";
        let connection = Connection {
            brokers: flag.map(str::to_owned),
            profile: profile.map(str::to_owned),
            timeout: None,
            command_config: None,
            credentials: Credentials::default(),
        };
        let [brokers, named] = variables.map(|value| value.map(str::to_owned));
        connection.target(brokers, named, || Profiles::parse(text))
    }

    #[test]
    fn a_flag_is_heard_before_the_environment_and_that_before_the_profile_in_use() {
        let brokers = |flag, profile, variables| target(flag, profile, variables).unwrap().brokers;
        assert_eq!(brokers(Some("f:1"), None, [Some("e:1"), Some("work")]), "f:1");
        assert_eq!(brokers(None, Some("work"), [Some("e:1"), None]), "w:1");
        assert_eq!(brokers(None, None, [Some("e:1"), Some("work")]), "e:1");
        assert_eq!(brokers(None, None, [None, Some("work")]), "w:1");
        let used = target(None, None, [None, None]).unwrap();
        assert_eq!(
            used,
            Target { brokers: "h:1".into(), timeout: Duration::from_secs(5), source: Source::Profile("home".into()) }
        );
    }

    #[test]
    fn a_profile_that_does_not_exist_is_not_replaced_by_another() {
        assert_eq!(target(None, Some("wrok"), [None, None]).unwrap_err().kind().exit_code(), 3);
    }
}
