//! Chooses the address of a broker to advertise to a client.

use core::net::IpAddr;

pub(crate) use crate::config::network::narrowest;
use crate::machine::image::{BrokerImage, Endpoint};

/// How a client reached this broker, which is the only evidence of the networks that it is in.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Arrival<'a> {
    pub listener: &'a str,
    /// The client's addresses.
    pub from: &'a [IpAddr],
    /// This broker's addresses that the client reaches.
    pub to: &'a [IpAddr],
}

impl Arrival<'_> {
    /// The endpoint at which the client reaches `broker`; `None` if that has no such listener.
    ///
    /// In order of preference: the narrowest rule for the client's address, the address that the broker advertises to
    /// all clients, its address in the network through which the client came, and its first address.
    pub(crate) fn choose<'b>(&self, broker: &'b BrokerImage) -> Option<&'b Endpoint> {
        self.choose_among(broker, |_| true)
    }

    /// [`Arrival::choose`] among the endpoints that are usable.
    pub(crate) fn choose_among<'b>(
        &self,
        broker: &'b BrokerImage,
        is_usable: impl Fn(&Endpoint) -> bool,
    ) -> Option<&'b Endpoint> {
        let of_listener =
            || broker.endpoints.iter().filter(|endpoint| endpoint.listener == self.listener && is_usable(endpoint));
        let ruled = narrowest(of_listener().map(|endpoint| (endpoint.clients, endpoint)), self.from);
        let for_all = || of_listener().find(|endpoint| endpoint.clients.is_none() && endpoint.network.is_none());
        let nearby = || narrowest(of_listener().map(|endpoint| (endpoint.network, endpoint)), self.to);
        let first = || of_listener().find(|endpoint| endpoint.clients.is_none());
        ruled.or_else(for_all).or_else(nearby).or_else(first)
    }
}

#[cfg(test)]
mod tests {
    use thalweg_model::BrokerEpoch;

    use super::*;

    fn endpoint(listener: &str, host: &str, clients: Option<&str>, network: Option<&str>) -> Endpoint {
        let parse = |text: &str| text.parse().unwrap();
        Endpoint {
            listener: listener.into(),
            host: host.into(),
            port: 9092,
            clients: clients.map(parse),
            network: network.map(parse),
        }
    }

    fn advertised(endpoints: &[Endpoint], listener: &str, from: &str, to: &str) -> Option<String> {
        let broker = BrokerImage {
            epoch: BrokerEpoch(1),
            endpoints: endpoints.to_vec(),
            rack: None,
            fenced: false,
            shutting_down: false,
            cordoned: false,
            draining: false,
        };
        let arrival = Arrival { listener, from: &[from.parse().unwrap()], to: &[to.parse().unwrap()] };
        arrival.choose(&broker).map(|endpoint| endpoint.host.clone())
    }

    #[test]
    fn a_client_gets_the_address_in_the_network_of_its_connection() {
        let broker = [
            endpoint("internal", "10.0.0.2", None, Some("10.0.0.0/24")),
            endpoint("internal", "172.18.0.2", None, Some("172.18.0.0/16")),
            endpoint("internal", "172.18.9.2", None, Some("172.18.9.0/24")),
            endpoint("host", "localhost", None, None),
        ];
        let advertised = |listener, to| advertised(&broker, listener, "203.0.113.9", to);
        assert_eq!(advertised("internal", "172.18.0.3").as_deref(), Some("172.18.0.2"));
        assert_eq!(advertised("internal", "172.18.9.3").as_deref(), Some("172.18.9.2"), "the narrower network");
        assert_eq!(
            advertised("internal", "::ffff:10.0.0.3").as_deref(),
            Some("10.0.0.2"),
            "through a socket of both families"
        );
        assert_eq!(
            advertised("internal", "192.0.2.1").as_deref(),
            Some("10.0.0.2"),
            "in none of its networks: the first"
        );
        assert_eq!(advertised("host", "172.18.0.3").as_deref(), Some("localhost"));
        assert_eq!(advertised("other", "172.18.0.3"), None);
    }

    #[test]
    fn a_rule_for_the_clients_network_takes_precedence() {
        let broker = [
            endpoint("a", "public.example", None, None),
            endpoint("a", "near.example", Some("10.0.0.0/8"), None),
            endpoint("a", "nearest.example", Some("10.1.0.0/16"), None),
        ];
        let advertised = |from| advertised(&broker, "a", from, "10.0.0.1").unwrap();
        assert_eq!(advertised("10.1.2.3"), "nearest.example");
        assert_eq!(advertised("10.2.2.3"), "near.example");
        assert_eq!(advertised("203.0.113.9"), "public.example");
    }

    #[test]
    fn a_rule_for_another_network_is_never_the_default_address() {
        let only_ruled = [endpoint("a", "near.example", Some("10.0.0.0/8"), None)];
        assert_eq!(advertised(&only_ruled, "a", "203.0.113.9", "10.0.0.1"), None);
    }
}
