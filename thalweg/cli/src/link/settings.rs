//! The flags that `link create` and `link update` share.

use clap::{Arg, Args};
use thalweg_admin::failure::Failure;
use thalweg_client::Security;
use thalweg_inspect::link::{LinkChanges, LinkLogin, LinkSettings, LinkSummary};
use thalweg_schema_registry::client as registry;

use super::patterns::split;
use crate::shared::connection::credentials::properties::ClientProperties;
use crate::shared::connection::{Connection, split_listener_names};
use crate::shared::output::note;
use crate::shared::registry_endpoint::Endpoint;

#[derive(Debug, Args)]
pub(super) struct Settings {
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
    /// Copy the ACLs on what the link copies [a new link: true]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    acls: Option<bool>,
    /// Also copy prefixed, wildcard and cluster ACLs as they are, so that they apply to all local names [a new link: false]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    wide_acls: Option<bool>,
    /// Copy quotas [a new link: true]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    quotas: Option<bool>,
    /// Delete records here when the source's log start passes them [a new link: false]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    follow_trims: Option<bool>,
    /// Fail the health check while the link's ACLs, quotas or group settings differ from the source's [a new link: false; reverse: true]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    standby: Option<bool>,
    /// Copy schemas with their ids [a new link: true]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    schemas: Option<bool>,
    /// The source's schema registry, with its login in --source-config; '' for a Thalweg source's own [a new link: '']
    #[arg(long, value_name = "URL")]
    from_schema_registry: Option<String>,
    /// A client.properties file with the TLS and SASL settings for the source; every broker stores them
    #[arg(long, visible_alias = "command-config", value_name = "FILE")]
    #[arg(value_parser = |path: &str| ClientProperties::read(path).map(Box::new))]
    source_config: Option<Box<ClientProperties>>,
}

impl Settings {
    pub(super) fn changes(&self) -> Result<LinkChanges, Failure> {
        let addresses = self.from.as_deref().map(split_listener_names).transpose()?;
        if let Some(url) = self.registry_url() {
            // Before a URL with a password can reach the audit log.
            registry::Client::check_url(url).map_err(|error| Failure::usage(error.to_string()))?;
        }
        Ok(LinkChanges {
            bootstrap: addresses.map(|(addresses, _)| addresses.split(',').map(str::to_owned).collect()),
            topics: self.topics.as_deref().map(split),
            excluded_topics: self.exclude_topics.as_deref().map(split),
            groups: self.groups.as_deref().map(split),
            copies_acls: self.acls,
            copies_wide_acls: self.wide_acls,
            copies_quotas: self.quotas,
            follows_trims: self.follow_trims,
            is_paused: None,
            is_standby: self.standby,
            is_reversed: false,
            skips_schemas: self.schemas.map(|copies| !copies),
            schema_registry_url: self
                .from_schema_registry
                .clone()
                .or_else(|| (self.schemas == Some(false)).then(String::new)),
        })
    }

    fn registry_url(&self) -> Option<&str> {
        self.from_schema_registry.as_deref().filter(|url| !url.is_empty())
    }

    pub(super) fn for_new_link(&self) -> Result<LinkSettings, Failure> {
        if self.from.is_none() {
            return Err(Failure::usage("name the source's brokers with --from HOST:PORT"));
        }
        if self.topics.is_none() {
            return Err(Failure::usage("name the topics with --topics PATTERNS"));
        }
        let groups = vec![".*".to_owned()];
        self.over(LinkSettings { groups, copies_acls: true, copies_quotas: true, ..LinkSettings::default() })
    }

    /// `base`, with the flags that were given.
    pub(super) fn over(&self, base: LinkSettings) -> Result<LinkSettings, Failure> {
        let changes = self.changes()?;
        Ok(LinkSettings {
            bootstrap: changes.bootstrap.unwrap_or(base.bootstrap),
            topics: changes.topics.unwrap_or(base.topics),
            excluded_topics: changes.excluded_topics.unwrap_or(base.excluded_topics),
            groups: changes.groups.unwrap_or(base.groups),
            copies_acls: changes.copies_acls.unwrap_or(base.copies_acls),
            copies_wide_acls: changes.copies_wide_acls.unwrap_or(base.copies_wide_acls && self.acls != Some(false)),
            skips_schemas: changes.skips_schemas.unwrap_or(base.skips_schemas),
            schema_registry_url: changes.schema_registry_url.unwrap_or(base.schema_registry_url),
            copies_quotas: changes.copies_quotas.unwrap_or(base.copies_quotas),
            follows_trims: changes.follows_trims.unwrap_or(base.follows_trims),
            is_standby: changes.is_standby.unwrap_or(base.is_standby),
        })
    }

    /// A broker of release 0.4.0 ignores the setting.
    pub(super) fn check_standby(&self, link: &LinkSummary) -> Result<(), Failure> {
        if self.standby == Some(true) && !link.settings.is_standby {
            return Err(Failure::failed(format!(
                "--standby has no effect yet; upgrade every node, run `thalweg cluster upgrade finalize`, and give it to \
                 `thalweg link update {}`",
                link.name
            )));
        }
        Ok(())
    }

    /// For this process's own connections to the source.
    pub(super) fn security(&self) -> Result<Security, Failure> {
        let Some(file) = &self.source_config else { return Ok(Security::default()) };
        let (_, mut protocols) = split_listener_names(self.from.as_deref().unwrap_or_default())?;
        protocols.push(file.protocol.clone());
        file.credentials.clone().for_protocols(&protocols)?.load()
    }

    /// In other commands, -F and --command-config are one flag.
    pub(super) fn note_local_file(&self, connection: &Connection) {
        if connection.properties().is_some() && self.source_config.is_none() {
            note("the file of -F is for this cluster; a login for the source needs --source-config");
        }
    }

    /// A new link may take its address from the file.
    pub(super) fn default_to_file(&mut self) {
        self.from = self.from.take().or_else(|| self.source_config.as_ref()?.brokers.clone());
    }

    /// Never has less security than a protocol in the file or in --from names.
    pub(super) fn login(&self) -> Result<Option<LinkLogin>, Failure> {
        let (_, mut protocols) = split_listener_names(self.from.as_deref().unwrap_or_default())?;
        let Some(file) = &self.source_config else {
            return match protocols.iter().find(|name| name.contains("SSL") || name.contains("SASL")) {
                Some(protocol) => Err(Failure::usage(format!("a source with {protocol} needs --source-config"))),
                None => Ok(None),
            };
        };
        protocols.push(file.protocol.clone());
        file.note_unused();
        // The usual message names --sasl-user, which is for this cluster.
        let no_user = |_| Failure::usage("SASL needs a login for the source; add a username to sasl.jaas.config");
        let credentials = file.credentials.clone().for_protocols(&protocols).map_err(no_user);
        let login = credentials.and_then(|credentials| credentials.for_link());
        let registry = self.registry_url().map(|url| Endpoint::for_link(url, file)).transpose()?.flatten();
        login.map(|login| Some(LinkLogin { registry, ..login })).map_err(|failure| failure.at(&file.name()))
    }
}

/// In these verbs, --command-config is the source's.
pub(super) fn local_config(arg: Arg) -> Arg {
    arg.long("local-config").help("A client.properties file for this cluster; the source's is --source-config")
}
