//! Finds out whether a broker's process has ended (REPLICATION B5).

use std::io::{self, ErrorKind};
use std::time::Duration;

use thalweg_proto::v1::Endpoint;
use thalweg_world::names;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

/// Whether the listener refuses connections. No other failure shows that the process has ended.
pub(super) async fn is_refused(endpoint: &Endpoint) -> bool {
    let Ok(port) = u16::try_from(endpoint.port) else { return false };
    let outcome = timeout(TIMEOUT, connect_twice(&endpoint.host, port)).await;
    matches!(outcome, Ok(Err(cause)) if cause.kind() == ErrorKind::ConnectionRefused)
}

/// The kernel closes the sockets of a killed process one by one, so its listener can still queue a connection. It resets
/// that connection a moment later, and refuses the next one.
async fn connect_twice(host: &str, port: u16) -> io::Result<()> {
    match connect_and_close(host, port).await {
        Err(cause) if cause.kind() == ErrorKind::ConnectionReset => connect_and_close(host, port).await,
        outcome => outcome,
    }
}

/// Closes first, so that a living broker or its proxy frees the connection at once.
async fn connect_and_close(host: &str, port: u16) -> io::Result<()> {
    let mut stream = names::connect(host, port).await?;
    // This fails after a reset, which the read then reports.
    drop(stream.shutdown().await);
    stream.read(&mut [0]).await.map(drop)
}

const TIMEOUT: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::net::TcpListener;
    use std::thread;
    use std::time::Duration;

    use super::{Endpoint, ErrorKind, connect_twice, is_refused};

    #[tokio::test]
    async fn a_listener_that_closes_and_resets_the_first_connection_refuses() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(async move {
            let (connection, _) = listener.accept().await.unwrap();
            connection.set_zero_linger().unwrap();
            drop((listener, connection));
        });
        assert_eq!(connect_twice("127.0.0.1", port).await.unwrap_err().kind(), ErrorKind::ConnectionRefused);
    }

    #[tokio::test]
    async fn a_proxy_that_stops_after_it_accepted_the_connection_does_not_refuse() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let proxy = thread::spawn(move || {
            let (mut connection, _) = listener.accept().unwrap();
            drop(listener);
            connection.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
            connection.read(&mut [0]).ok()
        });
        connect_twice("127.0.0.1", port).await.unwrap();
        assert_eq!(proxy.join().unwrap(), Some(0), "the probe closes its side first");
    }

    #[tokio::test]
    async fn the_listener_of_a_frozen_process_does_not_refuse() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port().into();
        assert!(!is_refused(&Endpoint { host: "127.0.0.1".to_owned(), port, ..Endpoint::default() }).await);
    }
}
