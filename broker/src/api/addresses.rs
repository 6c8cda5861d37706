//! Chooses the address of a broker that a response gives to a client.

use std::net::{Ipv4Addr, SocketAddr};

use thalweg_model::NodeId;

use super::request::{ConnectionInfo, RequestContext};
use super::services::Services;
use crate::cluster::routes;
use crate::config::Advertised;
use crate::machine::api::addresses::Arrival;
use crate::machine::image::BrokerImage;

impl ConnectionInfo {
    /// The broker's address for a client of this connection; `None` if the broker has no such listener.
    pub fn advertised_address(&self, services: &Services, id: NodeId, broker: &BrokerImage) -> Option<Advertised> {
        let ConnectionInfo { peer, local, listener } = self;
        if id == services.node_id() {
            return Some(listener.advertised_address(peer.ip(), self.certified_local(services)));
        }

        let arrival = Arrival { listener: &listener.name, from: &[peer.ip()], to: &[local.ip()] };
        // Two machines may have the same address, such as that of Docker's bridge.
        let distinct = arrival.choose_among(broker, |one| one.network.is_none() || !routes::is_own(services, one));
        let guess = distinct.or_else(|| arrival.choose(broker))?;
        let route = guess.network.and_then(|_| services.routes.to(id, broker));
        let endpoint = route.and_then(|route| route.correct(broker, guess, local.ip())).unwrap_or(guess);
        Some(Advertised { host: endpoint.host.clone(), port: endpoint.port })
    }

    /// The address at which the client arrived, or 127.0.0.1 for a loopback address that the node's certificate lacks. No certificate
    /// can list all of those, and Debian maps a machine's own name to 127.0.1.1.
    fn certified_local(&self, services: &Services) -> SocketAddr {
        let arrival = self.local.ip().to_canonical();
        let is_alias = arrival.is_ipv4() && arrival.is_loopback() && self.listener.address.ip().is_unspecified();
        let tls = services.node_tls().filter(|_| is_alias);
        if tls.is_some_and(|tls| !tls.keys().certified.claims.hosts.contains(&arrival.to_string())) {
            return SocketAddr::from((Ipv4Addr::LOCALHOST, self.local.port()));
        }
        self.local
    }
}

impl RequestContext {
    /// Where clients of this request's listener reach a broker; `None` if it has no such listener.
    pub(crate) fn address_of(&self, services: &Services, id: NodeId, broker: &BrokerImage) -> Option<(String, u16)> {
        let Advertised { host, port } = self.connection.advertised_address(services, id, broker)?;
        Some((host, port))
    }
}
