//! `thalweg security init`.

use std::net::Ipv6Addr;

use anyhow::{Result, anyhow, bail};
use clap::Args;

use super::{Location, parse_host};
use crate::shared::connection::profiles::{self, Profiles};
use crate::shared::security_dir::SecurityDir;

#[derive(Debug, Args)]
pub(crate) struct Init {
    #[command(flatten)]
    location: Location,
    /// The first node's name or address, as other machines reach it [default: a node on 127.0.0.1 only]
    #[arg(long, value_parser = parse_host)]
    host: Option<String>,
    /// The Kafka port; the new configurations have the next one as the gRPC port
    #[arg(long, default_value_t = PORT, value_parser = clap::value_parser!(u16).range(1..65_535))]
    port: u16,
    /// The profile to create and use from now on
    #[arg(long, value_name = "NAME", default_value = "secure")]
    profile: String,
    /// Create no profile
    #[arg(long, conflicts_with = "profile")]
    no_profile: bool,
}

impl Init {
    pub(crate) fn run(self) -> Result<String> {
        let dir = SecurityDir::at(&self.location.dir)?;
        let needs_profile = !self.no_profile && !self.has_profile(&dir)?;
        let had_authority = dir.has("ca.pem");
        let is_new_own_ca = had_authority && dir.has("ca.key") && !dir.has("admin.password") && !dir.has("admin.pem");
        if is_new_own_ca && dir.authority()?.lacks_key_cert_sign() {
            bail!(
                "the key usage of the CA in {} lacks keyCertSign, so Kafka clients would refuse its certificates; create \
                 it again with keyUsage=keyCertSign, or remove ca.pem and ca.key to get a new CA",
                dir.word("ca.pem")
            );
        }
        dir.create_secrets()?;

        let brokers = format!("{}:{}", self.host(), self.port);
        let mut files = vec![("thalweg.toml", self.config(true, dir.properties()))];
        files.push(("join.toml", self.config(false, SecurityDir::common_properties())));
        files.extend(dir.client_files(&brokers)?);
        let mut lines =
            vec![format!("{} the CA in {}", if had_authority { "Kept" } else { "Created" }, dir.path.display())];
        lines.push(CONTENTS.to_owned());
        let mut is_port_known = self.port == PORT;
        for (name, text) in files {
            if !dir.has(name) {
                dir.write(name, &text)?;
            } else if dir.read(name)? != text {
                is_port_known &= name != "thalweg.toml";
                lines.push(format!("Kept {name}, which differs from these flags; delete it to get a new one."));
            }
        }
        if needs_profile {
            dir.save_profile(&self.profile, &brokers, true)?;
            lines.push(format!("The profile {} is in use now.", self.profile));
        }
        let flags = if self.no_profile {
            format!(" -b '{brokers}'{}", dir.flags())
        } else {
            format!(" --profile {}", self.profile)
        };
        lines.push(format!(
            "\nStart the first node, and create a user in another terminal:\n  \
             thalweg start --config {} --data-dir thalweg-data\n  thalweg user create alice{flags}\n  \
             thalweg acl add --principal alice --producer --topic orders{flags}",
            dir.word("thalweg.toml")
        ));
        if self.host.is_some() {
            // A cluster that gains a secured listener on another port keeps its gRPC port, whatever that is.
            let (port, source) = match is_port_known {
                true => ((PORT + 1).to_string(), ""),
                false => ("GRPC_PORT".to_owned(), "The first command prints the address for --join.\n"),
            };
            lines.push(format!(
                "\nFor more nodes, create a token, copy it and join.toml to their machines, and start them:\n  \
                 thalweg cluster token create --out token{flags}\n  \
                 thalweg start --config join.toml --data-dir thalweg-data --join {host}:{port} --token-file token \
                 --set node.tls.hosts=NAME\n\
                 {source}NAME is the DNS name that clients use for that machine. For commands there, copy ca.pem and admin.* too:\n  \
                 thalweg profile create secure -b NAME:{kafka} --admin-dir DIR",
                host = self.host(),
                kafka = self.port
            ));
        }
        Ok(lines.join("\n"))
    }

    /// Fails if the name is invalid or belongs to another cluster.
    fn has_profile(&self, dir: &SecurityDir) -> Result<bool> {
        let profiles = profiles::check_name(&self.profile).and_then(|()| Profiles::read());
        let profiles = profiles.map_err(|failure| anyhow!("{}", failure.message()))?;
        let Ok(Some((name, profile))) = profiles.find(Some(&self.profile)) else { return Ok(false) };
        if profile.security.as_ref().is_none_or(|security| security.flags() != dir.flags()) {
            bail!(
                "the profile {name} exists with other credentials; choose a name with --profile, or give --no-profile"
            );
        }
        Ok(true)
    }

    fn host(&self) -> String {
        let host = self.host.as_deref().unwrap_or("127.0.0.1");
        if host.parse::<Ipv6Addr>().is_ok() { format!("[{host}]") } else { host.to_owned() }
    }

    fn config(&self, is_first: bool, mut properties: Vec<(&str, String)>) -> String {
        let bind = match &self.host {
            None => "127.0.0.1",
            Some(host) if host.contains(':') => "[::]",
            Some(_) => "0.0.0.0",
        };
        let (kafka, grpc) = (self.port, self.port + 1);
        properties.extend(self.host.clone().filter(|_| is_first).map(|host| ("node.tls.hosts", host)));
        properties.extend(self.host.is_some().then(|| ("min.insync.replicas", "2".to_owned())));
        let properties =
            properties.into_iter().map(|(key, value)| format!("\"{key}\" = {}\n", toml::Value::from(value)));
        let head = format!(
            "[broker]\nlisten = [\"SASL_SSL://{bind}:{kafka}\"]\n\n[coordinator]\nlisten = \"{bind}:{grpc}\"\n\n\
             [http]\nlisten = \"{bind}:9644\"\n\n[properties]\n"
        );
        std::iter::once(head).chain(properties).collect()
    }
}

const PORT: u16 = 9_092;
const CONTENTS: &str = "  ca.pem                  give it to clients
  ca.key                  issues certificates; keep it secret, and back it up
  admin.password          of the super user admin, which the first node creates
  admin.pem, admin.key    for commands that use the gRPC port; valid for a year
  metrics.pem             a certificate and key for Prometheus; valid for a year
  thalweg.toml, join.toml configurations of the first node and of nodes that join
  *.properties            settings that log in as admin, for Java and for librdkafka";
