//! Finds the local user at the other end of a TCP connection. TCP has no `SO_PEERCRED`, so it asks the kernel's table of sockets.

use std::io;
use std::net::{IpAddr, SocketAddr};

use rustix::net::netlink::{SOCK_DIAG, SocketAddrNetlink};
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, recv, sendto, socket_with};

/// Whether the connection from `peer` to `local` belongs to this process's user or to root, who can read its files anyway.
///
/// False if the peer is on another machine, has begun to close its socket, or cannot be identified.
pub fn is_own_user(peer: SocketAddr, local: SocketAddr) -> bool {
    if !peer.ip().is_loopback() {
        return false;
    }
    // Some kernels and sandboxes lack sock_diag, and some chroots lack /proc.
    let socket = from_netlink(peer, local).ok().or_else(|| from_proc(peer, local));
    socket.and_then(Socket::owner).is_some_and(|uid| uid == 0 || uid == rustix::process::geteuid().as_raw())
}

#[derive(Clone, Copy)]
struct Socket {
    state: u8,
    uid: u32,
    inode: u64,
}

impl Socket {
    /// The kernel reports user 0 for a socket that its process has closed.
    fn owner(self) -> Option<u32> {
        (self.state == ESTABLISHED && self.inode != 0).then_some(self.uid)
    }
}

/// Source: sock_diag(7), with `nlmsghdr`, `inet_diag_req_v2` and `inet_diag_msg`.
fn from_netlink(source: SocketAddr, destination: SocketAddr) -> io::Result<Socket> {
    let family = if source.is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
    let mut request = [0; REQUEST_BYTES];
    let mut put = |position: usize, bytes: &[u8]| request[position..][..bytes.len()].copy_from_slice(bytes);
    put(0, &(REQUEST_BYTES as u32).to_ne_bytes());
    put(4, &SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    put(6, &(libc::NLM_F_REQUEST as u16).to_ne_bytes());
    put(16, &[family as u8, libc::IPPROTO_TCP as u8]);
    put(24, &source.port().to_be_bytes());
    put(26, &destination.port().to_be_bytes());
    put(28, &octets(source.ip()));
    put(44, &octets(destination.ip()));
    // INET_DIAG_NOCOOKIE.
    put(64, &[0xff; 8]);

    let socket = socket_with(AddressFamily::NETLINK, SocketType::DGRAM, SocketFlags::CLOEXEC, Some(SOCK_DIAG))?;
    sendto(&socket, &request, SendFlags::empty(), &SocketAddrNetlink::new(0, 0))?;
    // The kernel has responded by the time that `sendto` returns.
    let mut response = [0_u8; RESPONSE_BYTES];
    let (length, _) = recv(&socket, &mut response[..], RecvFlags::DONTWAIT)?;
    if length < RESPONSE_BYTES || response[4..6] != SOCK_DIAG_BY_FAMILY.to_ne_bytes() {
        return Err(io::ErrorKind::NotFound.into());
    }
    let word = |position: usize| u32::from_ne_bytes(std::array::from_fn(|index| response[position + index]));
    Ok(Socket { state: response[17], uid: word(80), inode: word(84).into() })
}

/// Source: proc_net(5).
fn from_proc(source: SocketAddr, destination: SocketAddr) -> Option<Socket> {
    let table = std::fs::read_to_string(if source.is_ipv4() { "/proc/net/tcp" } else { "/proc/net/tcp6" }).ok()?;
    let wanted = [source, destination].map(|address| {
        let octets = octets(address.ip());
        let words = octets.as_chunks::<4>().0.iter().map(|word| format!("{:08X}", u32::from_ne_bytes(*word)));
        format!("{}:{:04X}", words.collect::<String>(), address.port())
    });
    table.lines().find_map(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, from, to, state, _, _, _, uid, _, inode, ..] if wanted == [from, to] => Some(Socket {
            state: u8::from_str_radix(state, 16).ok()?,
            uid: uid.parse().ok()?,
            inode: inode.parse().ok()?,
        }),
        _ => None,
    })
}

fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    }
}

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const ESTABLISHED: u8 = 1;
const REQUEST_BYTES: usize = 72;
/// Without the attributes that follow.
const RESPONSE_BYTES: usize = 88;

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn both_tables_name_the_owner_until_the_socket_is_closed() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let local = listener.local_addr().unwrap();
        let client = TcpStream::connect(local).unwrap();
        let (_accepted, peer) = listener.accept().unwrap();
        let own = Some(rustix::process::geteuid().as_raw());
        assert!(is_own_user(peer, local));
        if let Ok(socket) = from_netlink(peer, local) {
            assert_eq!(socket.owner(), own);
        }
        // The file can skip a line while other sockets come and go.
        assert_eq!((0..100).find_map(|_| from_proc(peer, local)).and_then(Socket::owner), own);

        drop(client);
        assert!(!is_own_user(peer, local));
        assert_eq!(from_proc(peer, local).and_then(Socket::owner), None);
    }
}
