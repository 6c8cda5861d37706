//! One node of Thalweg or Kafka with a SASL_SSL listener and a user. Its PLAINTEXT listener is for administration.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use thalweg_model::Durability;
use thalweg_security::authority::{Authority, write_private};
use thalweg_security::sasl::SaslMechanism;
use thalweg_security::scram::{self, Mechanism};
use thalweg_security::subject::Subject;
use thalweg_security::{Secret, tls};
use thalweg_wire::messages::AlterUserScramCredentialsRequest;
use thalweg_wire::messages::alter_user_scram_credentials::ScramCredentialUpsertion;

use super::software::Found;
use super::spawned::{Spawned, free_addresses};
use super::{Cluster, Kafka, kafka};
use crate::load::{Batch, Connection, Login, Target, Topic, Wanted};

#[derive(Debug)]
pub struct Secured {
    pub cluster: Cluster,
    pub target: Target,
    pub login: Login,
}

impl Secured {
    /// With more properties, each `key=value`.
    pub fn thalweg(binary: &Path, folder: &Path, settings: &[&str]) -> Result<Secured> {
        let (key_store, addresses) = (issue(folder)?, free_addresses(4)?);
        let mut command = Command::new(binary);
        command.arg("start").arg("--data-dir").arg(folder.join("data"));
        command.args(["--listen", &format!("PLAINTEXT://{},SASL_SSL://{}", addresses[0], addresses[1])]);
        command.args(["--http", &addresses[2].to_string(), "--coordinator-listen", &addresses[3].to_string()]);
        let common = [key_store.as_str(), "sasl.enabled.mechanisms=SCRAM-SHA-256,PLAIN"];
        command.args(common.iter().chain(settings).flat_map(|setting| ["--set", setting]));
        let node = Spawned::start(command, &folder.join("log"))?;
        let mut cluster = Cluster::new("Thalweg", vec![node], vec![addresses[0]], true);
        cluster.await_ready()?;
        Secured::with_user(cluster, folder, addresses[1])
    }

    pub fn kafka(software: &Found, folder: &Path) -> Result<Secured> {
        let (own, secured) = (kafka::ports(folder, 2)?, free_addresses(1)?[0]);
        let clients = format!("PLAINTEXT://{},SASL_SSL://{secured}", own[0]);
        let settings: [&str; 7] = [
            &issue(folder)?,
            &format!("listeners={clients},CONTROLLER://{}", own[1]),
            &format!("advertised.listeners={clients}"),
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL",
            "ssl.keystore.type=PEM",
            "sasl.enabled.mechanisms=SCRAM-SHA-256",
            "listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
        ];
        Secured::with_user(Kafka::start_with(software, folder, 1, &settings)?, folder, secured)
    }

    /// A topic whose loads use the SASL_SSL listener.
    pub fn topic(&self, name: &str, partition_count: i32, batch: &Batch) -> Result<Topic> {
        let wanted = Wanted { partition_count, ..Wanted::single(Durability::Replicated) };
        Ok(Topic { login: Some(self.login.clone()), ..Topic::create(&self.target, name, wanted, batch)? })
    }

    fn with_user(cluster: Cluster, folder: &Path, address: std::net::SocketAddr) -> Result<Secured> {
        let (mechanism, password, salt) = (Mechanism::Sha256, scram::random_nonce(), scram::random_salt());
        let user = ScramCredentialUpsertion {
            name: Login::USER.to_owned(),
            mechanism: mechanism.code(),
            iterations: ITERATIONS.into(),
            salted_password: scram::salted_password(mechanism, password.as_bytes(), &salt, ITERATIONS.into()).into(),
            salt: salt.into(),
        };
        let request = AlterUserScramCredentialsRequest { upsertions: vec![user], deletions: Vec::new() };
        let target = cluster.target();
        let results = Connection::open(target.address)?.call(&request, 0)?.results;
        ensure!(results.iter().all(|result| result.error_code == 0), "cannot create the user: {results:?}");
        let tls = tls::client_config(Some(&folder.join("ca.pem")), None)?;
        let login = Login { address, tls, mechanism: SaslMechanism::Scram(mechanism), password: Secret::new(password) };
        Ok(Secured { cluster, target, login })
    }
}

/// Writes a CA and a server certificate, and returns the property that names the certificate.
fn issue(folder: &Path) -> Result<String> {
    let authority = Authority::generate("bench CA")?;
    let issued =
        authority.issue(&Subject::node(Some(1), None), &["127.0.0.1".to_owned()], Duration::from_secs(86_400))?;
    fs::create_dir_all(folder)?;
    fs::write(folder.join("ca.pem"), authority.certificate_pem())?;
    let path = folder.join("server.pem");
    write_private(&path, &(issued.certificate_pem + issued.key_pem.expose()))?;
    Ok(format!("ssl.keystore.location={}", path.display()))
}

const ITERATIONS: u16 = 4_096;
