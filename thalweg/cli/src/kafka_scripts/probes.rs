//! `kafka-broker-api-versions`, `cub kafka-ready` and `nc -z`.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use thalweg_admin::failure::Failure;
use thalweg_wire::Api;
use thalweg_wire::messages::api_versions::ApiVersion;
use tokio::net::TcpStream;

use super::print_line;
use super::target::{Target, wait_for};
use crate::shared::connection::RETRY_INTERVAL;
use crate::shared::output::note;

/// Prints the API versions of each broker
#[derive(Args)]
pub(super) struct ApiVersions {
    #[command(flatten)]
    target: Target,
}

impl ApiVersions {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let client = self.target.connect().await?;
        for broker in client.fetch_brokers().await?.brokers.values() {
            // As in Kafka, only the bootstrap address must answer. An advertised one may work only outside the container.
            let versions = match thalweg_calls::api_versions(&client.admin(), broker.node).await {
                Ok(apis) => format!("(\n{}\n)", apis.iter().filter_map(api_line).collect::<Vec<_>>().join(",\n")),
                Err(error) => format!("ERROR: {error}"),
            };
            let (host, port, id, rack) =
                (&broker.host, broker.port, broker.node, broker.rack.as_deref().unwrap_or("null"));
            print_line(&format!("{host}:{port} (id: {id} rack: {rack} isFenced: false) -> {versions}"))?;
        }
        Ok(())
    }
}

/// `None` for the APIs of features that Thalweg does not have.
fn api_line(offered: &ApiVersion) -> Option<String> {
    let api = Api::from_code(offered.api_key)?;
    let (min, max) = (offered.min_version, offered.max_version);
    let range = if min == max { max.to_string() } else { format!("{min} to {max}") };
    Some(format!("\t{}({}): {range} [usable: {}]", api.name(), api.code(), max.min(*api.versions().end())))
}

/// The checks of Confluent's images
#[derive(Args)]
pub(super) struct Cub {
    #[command(subcommand)]
    check: Check,
}

#[derive(Subcommand)]
enum Check {
    /// Wait until the cluster has a number of brokers
    KafkaReady {
        expected_brokers: usize,
        /// In seconds
        timeout: u32,
        #[arg(short, long = "bootstrap_broker_list", alias = "bootstrap-broker-list", value_name = "ADDRESSES")]
        bootstrap: String,
        /// A client.properties file
        #[arg(short, long, value_name = "FILE")]
        config: Option<String>,
    },
}

impl Cub {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let Check::KafkaReady { expected_brokers, timeout, bootstrap, config } = self.check;
        let deadline = Instant::now() + Duration::from_secs(timeout.into());
        let target = Target { bootstrap_server: Some(bootstrap), zookeeper: None, command_config: config };
        let connection = target.connection(target.properties(BTreeMap::new())?)?;
        loop {
            let client = wait_for(&connection, deadline.saturating_duration_since(Instant::now())).await?;
            let found = client.fetch_brokers().await.map_or(0, |metadata| metadata.brokers.len());
            if found >= expected_brokers {
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err(Failure::failed(format!("Expected {expected_brokers} brokers but found only {found}.")));
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
}

/// Checks that a TCP port is open
#[derive(Args)]
pub(super) struct Netcat {
    /// Only connect
    #[arg(short = 'z', required = true)]
    only_connect: bool,
    #[arg(short)]
    verbose: bool,
    #[arg(short, value_name = "SECONDS", default_value_t = 10)]
    wait: u32,
    host: String,
    port: u16,
}

impl Netcat {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let Netcat { host, port, verbose, wait, .. } = self;
        let connected =
            tokio::time::timeout(Duration::from_secs(wait.into()), TcpStream::connect((host.as_str(), port)));
        let outcome = connected.await.unwrap_or_else(|elapsed| Err(elapsed.into()));
        if verbose {
            let result = outcome.as_ref().map_or_else(|error| format!("failed: {error}"), |_| "succeeded!".to_owned());
            note(&format!("Connection to {host} {port} port [tcp] {result}"));
        }
        outcome.map(drop).map_err(|_| Failure::failed(""))
    }
}
