//! Orders the addresses of another broker. An interface's address is only a candidate, because it may lead to another machine from
//! here: every host with Docker has 172.17.0.1.

use core::net::{IpAddr, SocketAddr};

use thalweg_model::BrokerEpoch;

use crate::machine::image::{BrokerImage, Endpoint};

/// Where a broker has proved its identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Route {
    /// The route ends with this registration.
    pub broker_epoch: BrokerEpoch,
    pub endpoint: Endpoint,
    /// This machine's end of the connection.
    pub local: IpAddr,
}

impl Route {
    /// A better endpoint than `guess` for a client that reached this broker at `arrival`: one that works from there.
    pub(crate) fn correct<'b>(
        &self,
        broker: &'b BrokerImage,
        guess: &Endpoint,
        arrival: IpAddr,
    ) -> Option<&'b Endpoint> {
        let arrival = arrival.to_canonical();
        if guess.network?.contains(arrival) || !(arrival == self.local || arrival.is_loopback()) {
            return None;
        }
        of_interfaces(broker, &guess.listener).find(|endpoint| endpoint.host == self.endpoint.host)
    }
}

/// The endpoints to try, best first. A configured one has no alternative.
pub(crate) fn candidates(
    broker: &BrokerImage,
    preferred: &Endpoint,
    verified: Option<&Endpoint>,
    own_addresses: &[IpAddr],
) -> Vec<Endpoint> {
    if preferred.network.is_none() {
        return vec![preferred.clone()];
    }
    let is_local = |endpoint: &Endpoint| endpoint.host.parse().is_ok_and(|host| own_addresses.contains(&host));
    let mut found: Vec<Endpoint> = of_interfaces(broker, &preferred.listener).cloned().collect();
    found.sort_by_key(|endpoint| (Some(endpoint) != verified, is_local(endpoint), endpoint != preferred));
    found
}

/// Whether a connection to `endpoint` would arrive at this machine's listener that is bound to `bound`.
pub(crate) fn leads_to(endpoint: &Endpoint, bound: SocketAddr, own_addresses: &[IpAddr]) -> bool {
    // A configured address may be forwarded.
    let covers = |host| endpoint.network.is_some() && bound.ip().is_unspecified() && own_addresses.contains(&host);
    endpoint.port == bound.port() && endpoint.host.parse().is_ok_and(|host: IpAddr| host == bound.ip() || covers(host))
}

fn of_interfaces<'b>(broker: &'b BrokerImage, listener: &str) -> impl Iterator<Item = &'b Endpoint> {
    broker.endpoints.iter().filter(move |endpoint| endpoint.listener == listener && endpoint.network.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Network;

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    fn interface(host: &str) -> Endpoint {
        let network = Network::of(ip(host), 24);
        Endpoint { listener: "a".into(), host: host.into(), port: 9092, clients: None, network }
    }

    fn broker() -> BrokerImage {
        BrokerImage {
            epoch: BrokerEpoch(1),
            endpoints: [BRIDGE, DEAD_END, ROUTED].map(interface).to_vec(),
            rack: None,
            fenced: false,
            shutting_down: false,
            cordoned: false,
            draining: false,
        }
    }

    #[test]
    fn a_verified_address_is_tried_first_and_one_of_this_machine_last() {
        let order = |preferred: Endpoint, verified: Option<&str>| {
            let found = candidates(&broker(), &preferred, verified.map(interface).as_ref(), &[ip(BRIDGE)]);
            Vec::from_iter(found.into_iter().map(|endpoint| endpoint.host))
        };
        assert_eq!(order(interface(BRIDGE), None), [DEAD_END, ROUTED, BRIDGE]);
        assert_eq!(order(interface(ROUTED), None), [ROUTED, DEAD_END, BRIDGE]);
        assert_eq!(order(interface(DEAD_END), Some(ROUTED)), [ROUTED, DEAD_END, BRIDGE]);
        assert_eq!(order(Endpoint { network: None, ..interface(BRIDGE) }, None), [BRIDGE], "it is configured");
    }

    #[test]
    fn another_port_of_this_machine_may_be_another_broker() {
        let is_own = |host, bound: &str| leads_to(&interface(host), bound.parse().unwrap(), &[ip(BRIDGE)]);
        assert!(is_own(BRIDGE, "0.0.0.0:9092") && is_own(BRIDGE, "172.17.0.1:9092"));
        assert!(!is_own(BRIDGE, "0.0.0.0:9094") && !is_own(ROUTED, "0.0.0.0:9092"));
    }

    #[test]
    fn a_route_speaks_only_for_clients_that_arrive_where_it_starts() {
        let route = Route { broker_epoch: BrokerEpoch(1), endpoint: interface(ROUTED), local: ip("10.9.1.10") };
        let corrected = |arrival| route.correct(&broker(), &interface(DEAD_END), ip(arrival)).cloned();
        assert_eq!(corrected("10.9.1.10"), Some(interface(ROUTED)));
        assert_eq!(corrected("127.0.0.1"), Some(interface(ROUTED)));
        assert_eq!(corrected("203.0.113.1"), None);
    }

    const BRIDGE: &str = "172.17.0.1";
    const DEAD_END: &str = "192.168.2.1";
    const ROUTED: &str = "10.9.2.10";
}
