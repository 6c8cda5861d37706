//! Opens listening sockets, and sets the kernel's options of a connection.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use socket2::{Domain, Protocol, SockRef, Socket, TcpKeepalive, Type};
use tokio::net::{TcpListener, TcpStream};

/// Listens on `address`. `[::]` takes IPv4 too, whatever `net.ipv6.bindv6only` says, and is `0.0.0.0` on a kernel without IPv6.
///
/// # Errors
/// The address is in use or not ours.
pub fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = bind(address, open)?;
    socket.listen(BACKLOG)?;
    socket.set_nonblocking(true)?;
    TcpListener::from_std(socket.into())
}

/// Binds as [`listen`] does, but without listening, so that no client connects and no other process is kept from the port.
///
/// # Errors
/// As [`listen`].
pub fn try_bind(address: SocketAddr) -> io::Result<()> {
    bind(address, open).map(drop)
}

fn bind(mut address: SocketAddr, open: impl Fn(Domain) -> io::Result<Socket>) -> io::Result<Socket> {
    let socket = match (open(Domain::for_address(address)), address.ip() == Ipv6Addr::UNSPECIFIED) {
        (Ok(socket), true) => socket.set_only_v6(false).map(|()| socket)?,
        (Err(_), true) => {
            address.set_ip(Ipv4Addr::UNSPECIFIED.into());
            open(Domain::IPV4)?
        }
        (opened, false) => opened?,
    };
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

fn open(domain: Domain) -> io::Result<Socket> {
    Socket::new(domain, Type::STREAM, Some(Protocol::TCP))
}

/// Where this machine reaches its own listener on `bound`. For `[::]` that is 127.0.0.1 too, because containers often lack `::1`.
pub fn own_address(bound: SocketAddr) -> SocketAddr {
    if bound.ip().is_unspecified() { (Ipv4Addr::LOCALHOST, bound.port()).into() } else { bound }
}

/// An end of an accepted connection, with `::ffff:a.b.c.d` of a listener on `[::]` as the IPv4 address that it is.
pub fn canonical(mut address: SocketAddr) -> SocketAddr {
    address.set_ip(address.ip().to_canonical());
    address
}

/// Lets the kernel end a connection when the other machine's kernel has been silent for so long, however busy the program there is.
///
/// Else a connection whose packets were lost for a while stands still for as long again: the kernel doubles the time between its
/// attempts, and the connection does not hear that the way is open.
///
/// # Errors
/// The connection has ended.
pub fn end_after_silence(stream: &TcpStream, silence: Duration) -> io::Result<()> {
    let socket = SockRef::from(stream);
    // While nothing is under way the kernel asks whether the other one is there.
    let probes = TcpKeepalive::new().with_time(silence / 4).with_interval(silence / 4);
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(silence))?;
    #[cfg(not(target_os = "linux"))]
    let probes = probes.with_retries(3);
    socket.set_tcp_keepalive(&probes)
}

/// Has the kernel probe an accepted connection while it is idle, so that firewalls remember it and a vanished peer frees it.
/// A shorter `net.ipv4.tcp_keepalive_time` applies as it is.
///
/// # Errors
/// The connection has ended.
pub fn keep_alive(stream: &TcpStream) -> io::Result<()> {
    let socket = SockRef::from(stream);
    let idle = socket.tcp_keepalive_time()?.clamp(Duration::from_secs(1), IDLE_MAX);
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(idle))
}

/// How many connections the kernel queues for a listener.
pub const BACKLOG: i32 = 1_024;
/// Load balancers and NAT gateways of clouds forget a connection after four minutes or more.
const IDLE_MAX: Duration = Duration::from_secs(120);

#[cfg(test)]
mod tests {
    use super::*;

    fn at(text: &str) -> SocketAddr {
        text.parse().unwrap()
    }

    #[test]
    fn only_the_wildcard_falls_back_on_a_kernel_without_ipv6() {
        let without_ipv6 =
            |domain| if domain == Domain::IPV6 { Err(io::ErrorKind::Unsupported.into()) } else { open(domain) };
        let bound = bind(at("[::]:0"), without_ipv6).unwrap().local_addr().unwrap();
        assert_eq!(bound.as_socket().unwrap().ip(), Ipv4Addr::UNSPECIFIED);
        assert!(bind(at("[::1]:0"), without_ipv6).is_err());
    }

    #[tokio::test]
    async fn the_wildcard_takes_ipv4_clients_under_their_ipv4_address() {
        let listener = listen(at("[::]:0")).unwrap();
        let client = TcpStream::connect(own_address(listener.local_addr().unwrap())).await.unwrap();
        assert_eq!(canonical(listener.accept().await.unwrap().1), client.local_addr().unwrap());
    }
}
