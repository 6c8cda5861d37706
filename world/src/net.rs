//! What the kernel is to do for a connection.

use std::io;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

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
#[doc(hidden)]
pub fn keep_alive(stream: &TcpStream) -> io::Result<()> {
    let socket = SockRef::from(stream);
    let idle = socket.tcp_keepalive_time()?.clamp(Duration::from_secs(1), IDLE_MAX);
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(idle))
}

/// Load balancers and NAT gateways of clouds forget a connection after four minutes or more.
const IDLE_MAX: Duration = Duration::from_secs(120);
