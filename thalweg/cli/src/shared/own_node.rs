//! Asks the node on this machine through the pages of its HTTP port that need no login.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::LazyLock;
use std::time::Duration;

use thalweg_common::values;
use thalweg_model::NodeId;
use thalweg_node::config::environment::{image_root, variables};
use thalweg_node::startup::addresses::{Addresses, Listener, PAGE};
use thalweg_world::net::own_address;

/// What a command finds around it.
pub(crate) enum Surroundings {
    OutsideImage,
    /// The container runs none, or its node is still starting.
    NoNode,
    Node(Addresses),
}

/// Asks once in a process, at the address of the image's health check.
pub(crate) fn surroundings() -> &'static Surroundings {
    static FOUND: LazyLock<Surroundings> = LazyLock::new(|| {
        let variables = variables();
        if image_root(&variables).is_none() {
            return Surroundings::OutsideImage;
        }
        let http = variables.get("THALWEG_HTTP").map_or(HTTP, String::as_str);
        addresses(http).map_or(Surroundings::NoNode, Surroundings::Node)
    });
    &FOUND
}

fn addresses(http: &str) -> Option<Addresses> {
    let answer = ask(own_address(values::socket_address(http).ok()?), PAGE).ok()?;
    let (_, body) = split(&answer).filter(|(status, _)| *status == 200)?;
    serde_json::from_str(body).ok()
}

/// The bootstrap addresses for a command with these kinds of security; `None` if the node has no broker.
pub(crate) fn bootstrap(node: &Addresses, has_tls: bool, has_sasl: bool) -> Option<String> {
    let listener = listener(node, has_tls, has_sasl)?;
    let bound = own_address(listener.address).to_string();
    Some(match listener.advertised.as_ref().filter(|name| listener.has_tls && **name != bound) {
        Some(name) => format!("{bound},{name}"),
        None => bound,
    })
}

/// The node's broker and its bound address. The advertised one may work only outside the container.
///
/// `None` if the command must use the advertised host, because the certificate may list no other.
pub(crate) fn bound_broker(node: &Addresses, has_tls: bool, has_sasl: bool) -> Option<(NodeId, SocketAddr)> {
    let listener = listener(node, has_tls, has_sasl).filter(|one| !one.has_tls || one.advertised.is_none())?;
    Some((NodeId(node.broker_id?), own_address(listener.address)))
}

/// Of the listeners that fit best, the one for replication is preferred: the other brokers' addresses for it work inside containers.
fn listener(node: &Addresses, has_tls: bool, has_sasl: bool) -> Option<&Listener> {
    node.listeners.iter().min_by_key(|one| (one.has_tls != has_tls, one.has_sasl != has_sasl))
}

pub(crate) fn ask(address: SocketAddr, page: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    write!(stream, "GET {page} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n")?;
    let mut answer = Vec::new();
    stream.take(ANSWER_BYTES_MAX).read_to_end(&mut answer)?;
    Ok(String::from_utf8_lossy(&answer).into_owned())
}

/// Status and body.
pub(crate) fn split(answer: &str) -> Option<(u16, &str)> {
    let (head, body) = answer.split_once("\r\n\r\n")?;
    let status = head.strip_prefix("HTTP/1.1 ")?.get(..3)?.parse().ok()?;
    Some((status, body))
}

pub(crate) const HTTP: &str = "127.0.0.1:9644";
const TIMEOUT: Duration = Duration::from_secs(2);
const ANSWER_BYTES_MAX: u64 = 64 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_http_answer_has_a_status() {
        assert_eq!(split("HTTP/1.1 503 Service Unavailable\r\na: b\r\n\r\nstarting\n"), Some((503, "starting\n")));
        for other in ["", "SSH-2.0\r\n\r\n", "HTTP/1.1 \r\n\r\n", "HTTP/1.1 200 OK\r\n"] {
            assert_eq!(split(other), None, "{other:?}");
        }
    }
}
