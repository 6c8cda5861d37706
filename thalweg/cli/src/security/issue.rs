//! `thalweg security issue`.

use std::path::PathBuf;

use anyhow::{Result, bail};
use clap::{ArgGroup, Args};
use thalweg_security::subject::Subject;

use super::{Location, parse_host};
use crate::shared::security_dir::{DAY, LIFETIME_DAYS, SecurityDir};

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("holder").required(true).multiple(true)))]
pub(crate) struct Issue {
    #[command(flatten)]
    location: Location,
    /// For a client, the principal User:CN=NAME; writes NAME.pem with the certificate and its key
    #[arg(long, value_name = "NAME", value_parser = parse_name, group = "holder", conflicts_with_all = ["admin", "broker_id", "coordinator_id", "host"])]
    client: Option<String>,
    /// For an administrator of the gRPC port; writes admin.pem and admin.key
    #[arg(long, value_name = "NAME", value_parser = parse_name, group = "holder", conflicts_with_all = ["broker_id", "coordinator_id", "host"])]
    admin: Option<String>,
    /// For the node with this broker; writes node.pem and node.key
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i32).range(0..), group = "holder")]
    broker_id: Option<i32>,
    /// For the node with this coordinator; writes node.pem and node.key
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(u64).range(1..), group = "holder")]
    coordinator_id: Option<u64>,
    /// The names and addresses that clients use for the node, comma-separated
    #[arg(long, value_parser = parse_host, value_delimiter = ',')]
    host: Vec<String>,
    /// How long the certificate is valid
    #[arg(long, default_value_t = LIFETIME_DAYS, value_parser = clap::value_parser!(u32).range(1..=3_650))]
    days: u32,
    /// The directory for the new files and a copy of ca.pem
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// Overwrite an earlier certificate and its key
    #[arg(long)]
    replace: bool,
}

impl Issue {
    pub(crate) fn run(self) -> Result<String> {
        let (dir, out) = (SecurityDir::at(&self.location.dir)?, SecurityDir::at(&self.out)?);
        let (name, subject) = match (&self.client, &self.admin) {
            (Some(name), _) if ["ca", "node", "admin"].contains(&name.as_str()) => {
                bail!("{name}.pem is reserved; choose another name")
            }
            (Some(name), _) => (name.as_str(), Subject::client(name)),
            (None, Some(name)) => ("admin", Subject::admin(name)),
            (None, None) => ("node", Subject::node(self.broker_id, self.coordinator_id)),
        };
        let issued = dir.authority()?.issue(&subject, &self.host, DAY * self.days)?;
        let mut files = match self.client {
            // Java wants both in one file, and the other clients accept that.
            Some(_) => vec![(format!("{name}.pem"), issued.certificate_pem + issued.key_pem.expose())],
            None => vec![
                (format!("{name}.key"), issued.key_pem.expose().to_owned()),
                (format!("{name}.pem"), issued.certificate_pem),
            ],
        };
        let _lock = out.create_and_lock()?;
        let trusted = dir.read("ca.pem")?;
        if out.read("ca.pem").ok().as_ref() != Some(&trusted) {
            if out.has("ca.key") {
                bail!("{} holds another CA; choose another --out", out.path.display());
            }
            files.push(("ca.pem".to_owned(), trusted));
        }
        if let Some((name, _)) = files.iter().find(|(name, _)| out.has(name) && !self.replace) {
            bail!("{} exists; --replace overwrites it", out.file(name).display());
        }
        let mut lines = Vec::new();
        for (name, text) in &files {
            out.write(name, text)?;
            lines.push(out.file(name).display().to_string());
        }
        Ok(lines.join("\n"))
    }
}

fn parse_name(text: &str) -> Result<String, String> {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    let is_valid = is_plain && text.len() <= 64 && text.starts_with(|first: char| first.is_ascii_alphanumeric());
    is_valid
        .then(|| text.to_owned())
        .ok_or_else(|| "use up to 64 of a-z, A-Z, 0-9, '.', '_' and '-', starting with a letter or digit".to_owned())
}
