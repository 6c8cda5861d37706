//! This machine's addresses, and the endpoint at which it first looks for another broker.

use std::net::IpAddr;

use tracing::warn;

use super::context::ClusterContext;
use crate::config::Network;
use crate::machine::api::addresses::Arrival;
use crate::machine::image::{BrokerImage, Endpoint};

/// An address of this machine and the network that it is in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interface {
    pub address: IpAddr,
    pub network: Network,
}

/// This machine's usable addresses in the kernel's order, with loopback addresses last.
///
/// IPv6 link-local addresses are left out, because they need an interface name.
pub fn interfaces() -> Vec<Interface> {
    let found = if_addrs::get_if_addrs().unwrap_or_else(|error| {
        warn!(%error, "the machine's addresses cannot be listed");
        Vec::new()
    });
    let mut interfaces: Vec<Interface> = found
        .into_iter()
        .filter(|interface| !interface.is_link_local())
        .filter_map(|interface| {
            let prefix = match &interface.addr {
                if_addrs::IfAddr::V4(v4) => v4.prefixlen,
                if_addrs::IfAddr::V6(v6) => v6.prefixlen,
            };
            Some(Interface { address: interface.ip(), network: Network::of(interface.ip(), prefix)? })
        })
        .collect();
    // Stable: the order of interfaces stays.
    interfaces.sort_by_key(|interface| interface.address.is_loopback());
    interfaces
}

/// The endpoint at which to try another broker first: its first listener, in a shared network if there is one.
pub(crate) fn between(cluster: &ClusterContext, broker: &BrokerImage) -> Option<Endpoint> {
    let first = broker.endpoints.first()?;
    let own = &cluster.own_addresses;
    let arrival = Arrival { listener: &first.listener, from: own, to: own };
    Some(arrival.choose(broker).unwrap_or(first).clone())
}
