//! The schema registry of a node: its connection to the coordinators, its listener and its logins (docs/develop/schemas.md).

mod access;
mod authorizer;
mod gate;
mod ids;
mod link;
mod store;

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Result, anyhow, bail};
use thalweg_broker::api::SchemaAccess;
use thalweg_broker::config::Properties;
use thalweg_broker::config::exposure::Exposure;
use thalweg_broker::{LinkedRegistry, RegisteredIds, SchemaGate, Services};
use thalweg_console::LocalSchemas;
use thalweg_coordinator::Coordinator;
use thalweg_node_tls::Mode;
use thalweg_schema_registry::Registry;
use thalweg_security::tls::ServerFiles;
use thalweg_world::descriptors::{BudgetedListener, Purpose};
use thalweg_world::net;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use self::access::Metadata;
use self::authorizer::AuthorizerCheck;
use self::gate::{Gate, Logins};
use super::security::{self, HttpSecurity, HttpSettings, KEYSTORE};
use crate::node::config::{NodeConfig, Role};

/// Every node has one, for its console, its links and its broker. It loads nothing before its first request.
pub(crate) struct Schemas {
    pub registry: Registry,
    metadata: Metadata,
    /// The broker has only weak references.
    _for_links: Arc<dyn LinkedRegistry>,
    _for_validation: Arc<dyn RegisteredIds>,
}

/// The registry's port, bound before the broker recovers its logs.
pub(crate) struct Port {
    listener: TcpListener,
    pub address: SocketAddr,
    tls: Option<ServerFiles>,
    pub needs_login: bool,
    /// Host names that browsers may use.
    hosts: Vec<String>,
}

impl Port {
    /// `None` if the registry is off. `http` has the certificates.
    ///
    /// # Errors
    /// The address cannot be bound, or the registry would be open on a secured cluster.
    pub(crate) async fn bind(
        config: &NodeConfig,
        properties: &Properties,
        http: Option<&HttpSettings>,
    ) -> Result<Option<Port>> {
        let Some(listen) = config.schema_registry.listen.0 else { return Ok(None) };
        let has_broker = config.has_role(Role::Broker);
        let needs_login = SchemaAccess::is_needed(properties, &config.listeners()?)
            || http.is_some_and(|http| http.is_required)
            || (!has_broker && config.tls.as_ref().is_some_and(|tls| tls.mode() == Mode::Required));
        if needs_login && !has_broker {
            bail!("{}", access::NEEDS_BROKER);
        }
        if needs_login && http.is_none() {
            bail!(
                "on a cluster with logins or ACLs, the schema registry needs TLS; set {KEYSTORE} to a PEM file or run \
                 `thalweg security init`, and do not set http.security=off; or give --schema-registry off"
            );
        }
        let listener = net::listen(listen).map_err(|error| {
            let cause = if error.kind() == ErrorKind::AddrInUse { "the port is in use".to_owned() } else { error.to_string() };
            anyhow!("cannot listen on {listen} for the schema registry: {cause}; choose another address with --schema-registry")
        })?;
        let (address, tls) = (listener.local_addr()?, http.map(|http| http.files.clone()));
        Ok(Some(Port { listener, address, tls, needs_login, hosts: config.console.hosts.clone() }))
    }

    /// For a client on this machine.
    pub(crate) fn url(&self) -> String {
        let (scheme, address) = (if self.needs_login { "https" } else { "http" }, self.address);
        let host =
            if address.ip().is_unspecified() { format!("localhost:{}", address.port()) } else { address.to_string() };
        format!("{scheme}://{host}")
    }
}

impl Schemas {
    /// # Errors
    /// The node has no role.
    pub(crate) fn new(
        config: &NodeConfig,
        services: Option<&Arc<Services>>,
        coordinator: Option<&Coordinator>,
    ) -> Result<Schemas> {
        let (metadata, store) = match (services, coordinator) {
            (Some(services), _) => (Metadata::Broker(Arc::clone(services)), store::of_broker(services)),
            (None, Some(coordinator)) => (
                Metadata::Coordinator(Arc::downgrade(coordinator.shared())),
                store::of_coordinator(coordinator, config),
            ),
            (None, None) => bail!("roles is empty; name broker, coordinator or both"),
        };
        let known = metadata.clone();
        let registry = Registry::new(store, Arc::new(move || known.cluster_id()));
        let for_links: Arc<dyn LinkedRegistry> = Arc::new(link::ForLinks(registry.clone()));
        let for_validation: Arc<dyn RegisteredIds> = Arc::new(ids::ForValidation(registry.clone()));
        if let Some(services) = services {
            services.link_schemas_with(Arc::downgrade(&for_links));
            services.validate_schemas_with(Arc::downgrade(&for_validation));
        }
        Ok(Schemas { registry, metadata, _for_links: for_links, _for_validation: for_validation })
    }

    pub(crate) fn for_console(&self) -> LocalSchemas {
        let metadata = self.metadata.clone();
        LocalSchemas {
            registry: self.registry.clone(),
            caller: Arc::new(move |user, groups, host| metadata.console_user(user, groups, host)),
        }
    }

    /// Serves the REST API until `stop`.
    ///
    /// # Errors
    /// The files of TLS or OAuth have become unusable.
    pub(crate) fn serve(
        &self,
        port: Port,
        properties: &Properties,
        exposure: &Exposure,
        stop: &CancellationToken,
    ) -> Result<()> {
        let services = self.metadata.services();
        let http = port
            .tls
            .map(|files| SchemaGate::http_gate(properties, files, services.cloned()))
            .transpose()?
            .map(Arc::new);
        if let Some(http) = &http {
            http.report_to(exposure);
        }
        let logins = match (port.needs_login, services, &http) {
            (false, ..) => Logins::None(self.metadata.clone(), AuthorizerCheck::default()),
            (true, Some(services), Some(http)) => {
                Logins::Required(Arc::new(SchemaGate::new(Arc::clone(services), Arc::clone(http))))
            }
            (true, ..) => bail!("the schema registry cannot check logins without a broker and TLS"),
        };
        let gate = Gate { logins, is_loopback: port.address.ip().is_loopback(), hosts: port.hosts };
        let (listener, pages) =
            (BudgetedListener::new(port.listener, Purpose::Http), gate.around(self.registry.router()));
        tokio::spawn(security::serve(listener, pages, http.map(HttpSecurity::tls_only), stop.clone()));
        Ok(())
    }
}
