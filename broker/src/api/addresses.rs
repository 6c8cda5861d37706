//! Chooses the address of a broker that a response gives to a client.

use thalweg_model::NodeId;

use super::request::{ConnectionInfo, RequestContext};
use super::services::Services;
use crate::config::Advertised;
use crate::machine::api::addresses::Arrival;
use crate::machine::image::BrokerImage;

impl ConnectionInfo {
    /// Where whoever came this way is told that a broker is; `None` if it has no such listener.
    pub fn told(&self, services: &Services, id: NodeId, broker: &BrokerImage) -> Option<Advertised> {
        let ConnectionInfo { peer, local, listener } = self;
        if id == services.node_id() {
            return Some(listener.told(peer.ip(), *local));
        }
        let arrival = Arrival { listener: &listener.name, from: &[peer.ip()], to: &[local.ip()] };
        let endpoint = arrival.choose(broker)?;
        Some(Advertised { host: endpoint.host.clone(), port: endpoint.port })
    }
}

impl RequestContext {
    /// Where clients of this request's listener reach a broker; `None` if it has no such listener.
    pub fn address_of(&self, services: &Services, id: NodeId, broker: &BrokerImage) -> Option<(String, u16)> {
        let Advertised { host, port } = self.connection.told(services, id, broker)?;
        Some((host, port))
    }
}
