//! `thalweg dev --secure`: the files of `thalweg security init` under the data directory, and settings for clients.

use std::net::SocketAddr;

use anyhow::{Result, bail};
use thalweg_admin::failure::Failure;
use thalweg_node::process::stdio;
use thalweg_node::startup::first_user::ADMIN;
use thalweg_world::net::own_address;

use super::DevArguments;
use crate::shared::output::note;
use crate::shared::security_dir::{PASSWORD, SecurityDir};

/// Asks before `--secure` converts the data of an open cluster.
///
/// # Errors
/// The user did not agree.
pub(crate) fn confirm_conversion(arguments: &DevArguments) -> Result<(), Failure> {
    let data = &arguments.data_dir;
    let has_data = [data.clone(), data.join("1")].iter().any(|node| node.join("coordinator").exists());
    if !arguments.secure || !has_data || directory(arguments).is_ok_and(|dir| dir.has(PASSWORD)) {
        return Ok(());
    }
    note(&format!(
        "{} holds the data of a cluster without security. --secure converts it: the topics stay, every client then needs TLS \
         and a login, and it no longer starts without --secure. To leave it as it is, choose another --data-dir.",
        data.display()
    ));
    arguments.confirm.ask()
}

/// With `--secure`, creates the missing files and puts their properties before those of `--set`.
///
/// # Errors
/// The files cannot be written, or the flag is missing for data that was secured.
pub(super) fn prepare(arguments: &DevArguments) -> Result<DevArguments> {
    let (dir, mut arguments) = (directory(arguments)?, arguments.clone());
    if !arguments.secure {
        if dir.has(PASSWORD) {
            bail!("{} holds secured data; add --secure, or choose another --data-dir", arguments.data_dir.display());
        }
        return Ok(arguments);
    }
    if arguments.listen.first().and_then(|first| first.name.as_deref()).is_some_and(|name| name != LISTENER) {
        bail!("with --secure the first listener is {LISTENER}; leave its name out of --listen");
    }
    dir.create_secrets()?;
    arguments.set.splice(..0, dir.properties().into_iter().map(|(key, value)| format!("{key}={value}")));
    Ok(arguments)
}

/// Writes the clients' files and the profile, and returns the banner. It shows no password, because it often ends up in a log.
pub(super) fn announce(
    arguments: &DevArguments,
    headline: &str,
    kafka: &[SocketAddr],
    http: SocketAddr,
    registry: &str,
) -> String {
    let brokers = kafka.iter().map(|address| own_address(*address).to_string()).collect::<Vec<_>>().join(",");
    match settings(arguments, &brokers, own_address(http), registry) {
        Ok(settings) => format!("{headline}, with TLS, SCRAM and ACLs\n\n{settings}"),
        Err(error) => format!("{headline} at {brokers}, but the clients' settings are missing: {error:#}"),
    }
}

fn settings(arguments: &DevArguments, brokers: &str, http: SocketAddr, registry: &str) -> Result<String> {
    let dir = directory(arguments)?;
    for (name, text) in dir.client_files(brokers)? {
        dir.write(name, &text)?;
    }
    // The current profile stays, so that commands still reach a later `thalweg dev` without --secure.
    let flags = match dir.save_profile(PROFILE, brokers, false) {
        Ok(()) => format!("--profile {PROFILE}"),
        Err(error) => {
            stdio::complain(&error.context("no profile was saved"));
            format!("-b {brokers}{}", dir.flags())
        }
    };
    let python_path = |name| serde_json::Value::from(dir.file(name).to_string_lossy());
    Ok(format!(
        r#"  Kafka clients   {brokers} (SASL_SSL)
  web console     {console}
  schema registry {registry}
  metrics, health https://{http}/metrics, /health/ready
  data            {data}
  user            {ADMIN}, with the password in {password}

In another terminal:
  echo hello | thalweg topic produce demo {flags}
  thalweg topic consume demo -e {flags}
  curl --cacert {ca} --cert {metrics} https://{http}/metrics

kcat:
  kcat -F {librdkafka} -C -t demo -e

Java (with the password filled in: {java_file}):
  {java}

Python (confluent-kafka):
from confluent_kafka import Producer
producer = Producer({{
    "bootstrap.servers": "{brokers}",
    "security.protocol": "SASL_SSL",
    "ssl.ca.location": {python_ca},
    "sasl.mechanism": "SCRAM-SHA-256",
    "sasl.username": "{ADMIN}",
    "sasl.password": open({python_password}).read().strip(),
}})
producer.produce("demo", "hello from Python")
producer.flush()

Ctrl-C stops it; the data stays."#,
        console = arguments.console.address(http, true),
        data = arguments.data_dir.display(),
        password = dir.word("admin.password"),
        ca = dir.word("ca.pem"),
        metrics = dir.word("metrics.pem"),
        librdkafka = dir.word("librdkafka.properties"),
        java_file = dir.word("java.properties"),
        java = dir.java_properties(brokers, "PASSWORD").trim_end().replace('\n', "\n  "),
        python_ca = python_path("ca.pem"),
        python_password = python_path("admin.password"),
    ))
}

fn directory(arguments: &DevArguments) -> Result<SecurityDir> {
    SecurityDir::at(&arguments.data_dir.join("security"))
}

pub(super) const LISTENER: &str = "SASL_SSL";
const PROFILE: &str = "dev-secure";
