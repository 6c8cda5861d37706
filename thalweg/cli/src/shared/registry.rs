//! Finds the schema registry, and decides which login it gets.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use futures_util::future::select_ok;
use thalweg_admin::failure::Failure;
use thalweg_common::file_argument::secret_argument;
use thalweg_common::text::{printable, shell_word};
use thalweg_common::tls_error::without_type_names;
use thalweg_schema_registry::client::{Client, Error, Options};
use thalweg_security::Secret;
use url::Url;

use super::connection::{Connection, variable};
use super::registry_endpoint::Endpoint;
use super::suggest;

/// Options of every verb that uses a schema registry.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct RegistryOptions {
    /// The registry's URL [default: schema.registry.url of --command-config, THALWEG_SCHEMA_REGISTRY, or the
    /// cluster's own registry on port 8081]
    #[arg(long, value_name = "URL", help_heading = HEADING)]
    schema_registry: Option<String>,
    /// Log in to it as this user [default: THALWEG_SCHEMA_REGISTRY_USER; for the cluster's own registry, --sasl-user]
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    schema_registry_user: Option<String>,
    /// File with that user's password [default: the variable THALWEG_SCHEMA_REGISTRY_PASSWORD]
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    schema_registry_password_file: Option<PathBuf>,
    /// PEM file with the registry's CA [default: the system's CAs; for the cluster's own registry, --tls-ca]
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    schema_registry_ca: Option<PathBuf>,
    /// Use the cluster's CA, certificate and login for this URL, such as a load balancer's
    #[arg(long, help_heading = HEADING, conflicts_with_all = ["schema_registry_user", "schema_registry_password_file"])]
    schema_registry_cluster_login: bool,
}

/// The Kafka cluster, as its brokers describe it.
struct Cluster {
    id: Option<String>,
    /// The bootstrap hosts, then the advertised ones.
    hosts: Vec<String>,
}

impl RegistryOptions {
    /// Whether one of these flags is on the command line. Variables and files do not count.
    pub(crate) fn is_given(&self) -> bool {
        !self.flags().is_empty()
    }

    /// # Errors
    /// The settings are invalid, or no URL is given and the cluster's registry is not found.
    pub(crate) async fn open(&self, connection: &Connection) -> Result<Client, Failure> {
        suggest::install(connection.commands());
        suggest::install_registry_flags(self.flags());
        let endpoint = self.endpoint(connection)?;
        let own = endpoint.options(connection.request_timeout()?, PASSWORD_REMEDY)?;
        let Some(urls) = &endpoint.urls else { return self.discover(connection, &own).await };
        let mut clients = Vec::new();
        for url in urls.split(',').map(str::trim) {
            clients.push(self.client_at(url, connection, &own).await?);
        }
        if clients.len() == 1 {
            return Ok(clients.remove(0));
        }
        let answer = async |client: Client| match client.cluster_id().await {
            Err(error @ Error::Unreachable { .. }) => Err(error),
            _ => Ok(client),
        };
        Ok(select_ok(clients.into_iter().map(|client| Box::pin(answer(client)))).await?.0)
    }

    fn endpoint(&self, connection: &Connection) -> Result<Endpoint, Failure> {
        let of_flags = Endpoint {
            urls: self.schema_registry.clone(),
            user: self.schema_registry_user.clone(),
            password_file: self.schema_registry_password_file.clone(),
            ca: self.schema_registry_ca.clone(),
            ..Endpoint::default()
        };
        let of_file = connection.properties().map(Endpoint::from_properties).transpose()?.unwrap_or_default();
        let of_variables = Endpoint {
            urls: variable("THALWEG_SCHEMA_REGISTRY"),
            user: variable("THALWEG_SCHEMA_REGISTRY_USER"),
            password: variable("THALWEG_SCHEMA_REGISTRY_PASSWORD").map(Secret::new),
            ..Endpoint::default()
        };
        Ok(of_flags.or(of_file).or(of_variables))
    }

    async fn client_at(&self, url: &str, connection: &Connection, own: &Options) -> Result<Client, Failure> {
        let client = |options| Client::new(url, options).map_err(|error| Failure::usage(error.to_string()));
        let outside = || client(own.clone());
        if self.schema_registry_cluster_login {
            let mut options = connection.registry_options()?;
            options.tls = own.tls.clone().or(options.tls);
            return client(options);
        }
        let Some(host) = tls_host(url).filter(|_| own.tls.is_none()) else { return outside() };
        let is_listed = |hosts: &[String]| hosts.iter().any(|known| is_same_host(known, &host));
        // An outside registry must work while the cluster or its settings do not.
        let (options, cluster) = match Cluster::with_tls(connection).await {
            Ok(Some((options, cluster))) if is_listed(&cluster.hosts) => (options, cluster),
            Err(failure) if is_listed(&connection.bootstrap_hosts()?) => return Err(failure),
            _ => return outside(),
        };
        cluster.own_registry(url, &options, own).await.or_else(|_| outside())
    }

    async fn discover(&self, connection: &Connection, own: &Options) -> Result<Client, Failure> {
        let cluster = Cluster::describe(connection).await?;
        let mut options = connection.registry_options()?;
        let scheme = if options.tls.is_some() || own.tls.is_some() { "https" } else { "http" };
        if !self.schema_registry_cluster_login && (options.tls.is_none() || own.tls.is_some()) {
            (options.login, options.tokens) = (None, None);
        }
        options.tls = own.tls.clone().or(options.tls);
        let hosts = connection.bootstrap_hosts()?;
        let urls: Vec<String> = hosts.iter().map(|host| format!("{scheme}://{host}:{PORT}")).collect();
        let attempts = urls.iter().map(|url| Box::pin(cluster.own_registry(url, &options, own)));
        match select_ok(attempts).await {
            Ok((client, _)) => Ok(client),
            Err(error) => Err(Failure::no_cluster(format!(
                "the cluster's schema registry was not found on port {PORT}: {:.300}; give its URL with --schema-registry",
                printable(&without_type_names(&error.to_string()))
            ))),
        }
    }

    /// Each flag follows a space.
    fn flags(&self) -> String {
        let path = |path: &Option<PathBuf>| path.as_ref().map(|path| path.display().to_string());
        let values = [
            ("", self.schema_registry.clone()),
            ("-user", self.schema_registry_user.clone()),
            ("-password-file", self.schema_registry_password_file.as_deref().map(secret_argument)),
            ("-ca", path(&self.schema_registry_ca)),
        ];
        let flag =
            |(name, value): (&str, Option<String>)| Some(format!(" --schema-registry{name} {}", shell_word(&value?)));
        let login = self.schema_registry_cluster_login.then(|| " --schema-registry-cluster-login".to_owned());
        values.into_iter().filter_map(flag).chain(login).collect()
    }
}

impl Cluster {
    async fn describe(connection: &Connection) -> Result<Cluster, Failure> {
        let metadata = connection.connect().await?.metadata();
        let mut hosts = connection.bootstrap_hosts()?;
        hosts.extend(metadata.brokers.values().map(|broker| match broker.host.contains(':') {
            true => format!("[{}]", broker.host),
            false => broker.host.clone(),
        }));
        Ok(Cluster { id: metadata.cluster_id.clone(), hosts })
    }

    /// `None` if the connection to the brokers has no TLS.
    async fn with_tls(connection: &Connection) -> Result<Option<(Options, Cluster)>, Failure> {
        let options = connection.registry_options()?;
        if options.tls.is_none() {
            return Ok(None);
        }
        Ok(Some((options, Cluster::describe(connection).await?)))
    }

    /// The registry at `url`, if it reports this cluster's id. It is asked without a password, so that another registry
    /// on the same host gets none.
    async fn own_registry(&self, url: &str, of_cluster: &Options, own: &Options) -> Result<Client, Error> {
        let mut options = of_cluster.clone();
        options.login = own.login.clone().or(options.login);
        let mut probe = options.clone();
        (probe.login, probe.tokens, probe.timeout) = (None, None, options.timeout.min(PROBE_TIMEOUT));
        let id = Client::new(url, probe)?.cluster_id().await?;
        if id.is_none() || id != self.id {
            return Err(Error::Invalid(format!("the registry at {url} belongs to another cluster")));
        }
        Client::new(url, options)
    }
}

fn is_same_host(a: &str, b: &str) -> bool {
    a.eq_ignore_ascii_case(b) || [a, b].iter().all(|host| ["localhost", "127.0.0.1", "[::1]"].contains(host))
}

fn tls_host(url: &str) -> Option<String> {
    Url::parse(url).ok().filter(|url| url.scheme() == "https")?.host_str().map(str::to_owned)
}

const HEADING: &str = "Schema registry";
const PASSWORD_REMEDY: &str = "set THALWEG_SCHEMA_REGISTRY_PASSWORD, or give --schema-registry-password-file";
const PORT: u16 = 8081;
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
