//! The flags that `link create` and `link update` share.

use clap::{Arg, Args};
use thalweg_admin::failure::Failure;
use thalweg_wire::link::{LinkChanges, LinkLogin};

use super::patterns::split;
use crate::shared::connection::credentials::properties::ClientProperties;
use crate::shared::connection::split_listener_names;

#[derive(Debug, Args)]
pub struct Settings {
    /// The source's bootstrap brokers, as this cluster's brokers reach them; comma-separated host:port
    #[arg(long, value_name = "ADDRESSES")]
    from: Option<String>,
    /// Copy topics whose whole name matches one of these regular expressions, such as 'orders.*'
    #[arg(long, alias = "topic", value_name = "PATTERNS", num_args = 1..)]
    topics: Option<Vec<String>>,
    /// Leave these topics out
    #[arg(long, value_name = "PATTERNS", num_args = 1..)]
    exclude_topics: Option<Vec<String>>,
    /// Copy the offsets of these groups; '' for none [a new link: all]
    #[arg(long, value_name = "PATTERNS", num_args = 1..)]
    groups: Option<Vec<String>>,
    /// Copy ACLs [a new link: true]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    acls: Option<bool>,
    /// Copy quotas [a new link: true]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    quotas: Option<bool>,
    /// Delete records here when the source's log start passes them [a new link: false]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    follow_trims: Option<bool>,
    /// A client.properties file with the TLS and SASL settings for the source; every broker stores them
    #[arg(long = "command-config", alias = "source-config", value_name = "FILE")]
    #[arg(value_parser = |path: &str| ClientProperties::read(path).map(Box::new))]
    source_config: Option<Box<ClientProperties>>,
}

impl Settings {
    pub fn changes(&self) -> Result<LinkChanges, Failure> {
        let addresses = self.from.as_deref().map(split_listener_names).transpose()?;
        Ok(LinkChanges {
            bootstrap: addresses.map(|(addresses, _)| addresses.split(',').map(str::to_owned).collect()),
            topics: self.topics.as_deref().map(split),
            excluded_topics: self.exclude_topics.as_deref().map(split),
            groups: self.groups.as_deref().map(split),
            copies_acls: self.acls,
            copies_quotas: self.quotas,
            follows_trims: self.follow_trims,
            is_paused: None,
        })
    }

    /// A new link may take its address from the file.
    pub fn default_to_file(&mut self) {
        self.from = self.from.take().or_else(|| self.source_config.as_ref()?.brokers.clone());
    }

    /// Never has less security than a protocol in the file or in --from names.
    pub fn login(&self) -> Result<Option<LinkLogin>, Failure> {
        let (_, mut protocols) = split_listener_names(self.from.as_deref().unwrap_or_default())?;
        let Some(file) = &self.source_config else {
            return match protocols.iter().find(|name| name.contains("SSL") || name.contains("SASL")) {
                Some(protocol) => Err(Failure::usage(format!("a source with {protocol} needs --command-config"))),
                None => Ok(None),
            };
        };
        protocols.push(file.protocol.clone());
        file.note_unused();
        // The usual message names --sasl-user, which is for this cluster.
        let no_user = |_| Failure::usage("SASL needs a login for the source; add a username to sasl.jaas.config");
        let credentials = file.credentials.clone().for_protocols(&protocols).map_err(no_user);
        let login = credentials.and_then(|credentials| credentials.for_link());
        login.map(Some).map_err(|failure| failure.at(&file.path.display().to_string()))
    }
}

/// In these verbs, --command-config is the source's.
pub fn local_config(arg: Arg) -> Arg {
    arg.long("local-config").help("A client.properties file for this cluster, like --command-config in other commands")
}
