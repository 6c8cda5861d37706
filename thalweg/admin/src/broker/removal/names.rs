//! Finds the broker and coordinator ids of the nodes that an operator names. Pure.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeName {
    Broker(i32),
    Coordinator(u64),
    Address { host: String, port: Option<u16> },
}

/// The registered nodes.
#[derive(Debug)]
pub struct Inventory {
    pub brokers: Vec<Broker>,
    pub coordinators: Vec<Coordinator>,
}

#[derive(Debug)]
pub struct Broker {
    pub id: i32,
    /// `host:port` of the listener that other brokers use.
    pub addresses: Vec<String>,
    /// Those of its other listeners. Brokers may share their hosts, as behind a load balancer.
    pub other_addresses: Vec<String>,
    pub is_up: bool,
    /// The coordinator in the same process; known only while the broker is up.
    pub coordinator: Option<u64>,
}

#[derive(Debug)]
pub struct Coordinator {
    pub id: u64,
    pub address: String,
    pub is_up: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Selection {
    pub brokers: BTreeSet<i32>,
    pub coordinators: BTreeSet<u64>,
    /// The names that match no node.
    pub absent: Vec<NodeName>,
}

impl Inventory {
    /// Both ids of each named node.
    ///
    /// # Errors
    /// A name fits several nodes, or the coordinator of a broker that is down cannot be told from others.
    pub fn select(&self, names: &[NodeName]) -> Result<Selection, String> {
        let mut found = Selection::default();
        for name in names {
            let brokers = Vec::from_iter(self.brokers.iter().filter(|one| one.has(name)).map(|one| one.id));
            let coordinators = Vec::from_iter(self.coordinators.iter().filter(|one| one.has(name)).map(|one| one.id));
            if brokers.len() > 1 || coordinators.len() > 1 {
                let ids = brokers.iter().copied().map(NodeName::Broker);
                let ids = ids.chain(coordinators.iter().copied().map(NodeName::Coordinator));
                return Err(format!("{name} fits several nodes; choose among {}", list(ids)));
            }
            found.absent.extend((brokers.is_empty() && coordinators.is_empty()).then(|| name.clone()));
            found.brokers.extend(brokers);
            found.coordinators.extend(coordinators);
        }
        // A process exits when either of its ids is removed.
        for broker in &self.brokers {
            let Some(id) = broker.coordinator else { continue };
            if found.brokers.contains(&broker.id) || found.coordinators.contains(&id) {
                found.brokers.insert(broker.id);
                found.coordinators.extend(self.coordinators.iter().map(|one| one.id).find(|known| *known == id));
            }
        }
        let mut inferred = Vec::new();
        for broker in self.brokers.iter().filter(|one| !one.is_up && found.brokers.contains(&one.id)) {
            inferred.extend(self.coordinators_of_dead(broker, &found)?);
        }
        found.coordinators.extend(inferred);
        Ok(found)
    }

    /// The cluster does not store which ids share a process. A coordinator that is down on the same host is taken for the broker's.
    fn coordinators_of_dead(&self, broker: &Broker, named: &Selection) -> Result<Vec<u64>, String> {
        let is_near = |address: &String| broker.addresses.iter().any(|own| same_host(split(own).0, split(address).0));
        let is_claimed = |id: u64| self.brokers.iter().any(|one| one.coordinator == Some(id));
        let near = self.coordinators.iter().filter(|one| is_near(&one.address) && !is_claimed(one.id));
        if near.clone().any(|one| named.coordinators.contains(&one.id)) {
            return Ok(Vec::new());
        }
        let candidates: Vec<u64> = near.filter(|one| !one.is_up).map(|one| one.id).collect();
        let dead: Vec<&Broker> =
            self.brokers.iter().filter(|one| !one.is_up && one.addresses.iter().any(is_near)).collect();
        let are_all_named = dead.iter().all(|one| named.brokers.contains(&one.id));
        if candidates.is_empty() || (are_all_named && candidates.len() <= dead.len()) {
            return Ok(candidates);
        }
        Err(format!(
            "broker {id} is down, and so are other nodes on its host; add its coordinator from {}, or, if it has none, run \
             `thalweg broker drain {id}` and `thalweg broker remove {id}`",
            list(candidates.into_iter().map(NodeName::Coordinator)),
            id = broker.id
        ))
    }
}

impl Broker {
    fn has(&self, name: &NodeName) -> bool {
        *name == NodeName::Broker(self.id)
            || self.addresses.iter().chain(&self.other_addresses).any(|one| name.is_at(one))
    }
}

impl Coordinator {
    fn has(&self, name: &NodeName) -> bool {
        *name == NodeName::Coordinator(self.id) || name.is_at(&self.address)
    }
}

impl NodeName {
    fn is_at(&self, address: &str) -> bool {
        let NodeName::Address { host, port } = self else { return false };
        let (other_host, other_port) = split(address);
        same_host(host, other_host) && (port.is_none() || *port == other_port)
    }
}

impl FromStr for NodeName {
    type Err = String;

    fn from_str(text: &str) -> Result<NodeName, String> {
        let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
        let (host, port) = split(text);
        let is_label = |label: &str| {
            !label.is_empty()
                && !label.starts_with('-')
                && label.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
        };
        let name = match text.split_once('/') {
            Some(("coordinator", id)) => id.parse().ok().filter(|id| *id > 0).map(NodeName::Coordinator),
            Some(("broker", id)) => id.parse().ok().filter(|id| *id >= 0).map(NodeName::Broker),
            Some(_) => None,
            None if is_number => text.parse().ok().map(NodeName::Broker),
            None => (host.parse::<IpAddr>().is_ok() || host.split('.').all(is_label))
                .then(|| NodeName::Address { host: host.to_owned(), port }),
        };
        name.ok_or_else(|| {
            "expected a broker id, HOST, HOST:PORT or coordinator/ID; separate nodes with spaces".to_owned()
        })
    }
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NodeName::Broker(id) => write!(f, "broker/{id}"),
            NodeName::Coordinator(id) => write!(f, "coordinator/{id}"),
            NodeName::Address { host, port: None } => write!(f, "{host}"),
            NodeName::Address { host, port: Some(port) } if host.contains(':') => write!(f, "[{host}]:{port}"),
            NodeName::Address { host, port: Some(port) } => write!(f, "{host}:{port}"),
        }
    }
}

fn list(names: impl Iterator<Item = NodeName>) -> String {
    names.map(|name| name.to_string()).collect::<Vec<_>>().join(", ")
}

/// The host, without brackets or a final dot, and the port.
fn split(address: &str) -> (&str, Option<u16>) {
    let with_port = address.rsplit_once(':').filter(|_| address.parse::<IpAddr>().is_err());
    let with_port = with_port.and_then(|(host, port)| Some((host, Some(port.parse().ok()?))));
    let (host, port) = with_port.unwrap_or((address, None));
    (host.trim_start_matches('[').trim_end_matches([']', '.']), port)
}

/// Also if one name is the other without its last labels, as `a.example` is of `a.example.svc`.
fn same_host(a: &str, b: &str) -> bool {
    match (a.parse::<IpAddr>(), b.parse::<IpAddr>()) {
        (Err(_), Err(_)) => a.split('.').zip(b.split('.')).all(|(a, b)| a.eq_ignore_ascii_case(b)),
        (a, b) => a == b,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes 1 to 3 have both roles, with coordinator ids 11 to 13. Coordinator 14 runs alone.
    fn selected(host: fn(u64) -> String, down: &[u64], names: &str) -> Result<(Vec<i32>, Vec<u64>), String> {
        let broker = |n: u64| Broker {
            id: n as i32,
            addresses: vec![format!("{}.ns.svc:909{n}", host(n))],
            other_addresses: vec![format!("10.0.0.1:3000{n}")],
            is_up: !down.contains(&n),
            coordinator: (!down.contains(&n)).then_some(10 + n),
        };
        let coordinator =
            |n| Coordinator { id: 10 + n, address: format!("{}:808{n}", host(n)), is_up: !down.contains(&n) };
        let inventory =
            Inventory { brokers: (1..=3).map(broker).collect(), coordinators: (1..=4).map(coordinator).collect() };
        let names: Vec<NodeName> = names.split(' ').map(str::parse).collect::<Result<_, _>>()?;
        let found = inventory.select(&names)?;
        Ok((Vec::from_iter(found.brokers), Vec::from_iter(found.coordinators)))
    }

    #[test]
    fn every_name_of_a_node_selects_both_of_its_ids() {
        let of = |down: &[u64], names| selected(|n| format!("t-{n}.t"), down, names);
        for name in ["2", "broker/2", "t-2", "T-2.t.ns.svc.cluster.local.", "t-2.t:9092", "10.0.0.1:30002"] {
            assert_eq!(
                [of(&[], name), of(&[2, 3], name)],
                [Ok((vec![2], vec![12])), Ok((vec![2], vec![12]))],
                "{name}"
            );
        }
        assert_eq!(of(&[], "coordinator/12"), Ok((vec![2], vec![12])));
        assert_eq!(of(&[], "t-4 3"), Ok((vec![3], vec![13, 14])));
        assert_eq!(of(&[], "t t-22 t-2.other 10.0 9 coordinator/2 ::1 [::1]:1"), Ok((vec![], vec![])));
        assert!(of(&[], "10.0.0.1").unwrap_err().contains("broker/1, broker/2, broker/3"));
        for malformed in ["", "2,3", "coordinator/0", "node/2", "99999999999", "t-2:x", "-1", "a..b"] {
            assert!(of(&[], malformed).unwrap_err().starts_with("expected"), "{malformed}");
        }
    }

    #[test]
    fn the_coordinator_of_a_dead_broker_is_not_guessed_among_several() {
        let of = |down: &[u64], names| selected(|_| "h".to_owned(), down, names);
        assert_eq!(of(&[2], "2"), Ok((vec![2], vec![12])));
        assert_eq!(of(&[2, 3], "2 3"), Ok((vec![2, 3], vec![12, 13])));
        assert_eq!(of(&[2, 3], "2 coordinator/12"), Ok((vec![2], vec![12])));
        assert!(of(&[2, 3], "2").unwrap_err().contains("coordinator/12, coordinator/13"));
        assert!(of(&[2, 4], "2").is_err());
    }
}
