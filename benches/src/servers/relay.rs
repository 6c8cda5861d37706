//! A TCP relay on loopback that delays each direction. It needs neither root nor netem.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;

/// Accepts connections until it is dropped. A connection ends when one of its sides closes it.
#[derive(Debug)]
pub struct Relay {
    pub address: SocketAddr,
    pub server: SocketAddr,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    delay: Duration,
    relayed_bytes: AtomicU64,
    is_closed: AtomicBool,
}

impl Relay {
    /// `delay` applies to each direction.
    pub fn start(server: SocketAddr, delay: Duration) -> Result<Relay> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let shared = Arc::new(Shared { delay, relayed_bytes: AtomicU64::new(0), is_closed: AtomicBool::new(false) });
        let relay = Relay { address: listener.local_addr()?, server, shared: shared.clone() };
        thread::spawn(move || {
            for client in listener.incoming().flatten().take_while(|_| !shared.is_closed.load(Ordering::SeqCst)) {
                // If the server does not listen yet, the client sees its connection closed and retries.
                let _ = connect(client, server, &shared);
            }
        });
        Ok(relay)
    }

    pub fn relayed_bytes(&self) -> u64 {
        self.shared.relayed_bytes.load(Ordering::SeqCst)
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.shared.is_closed.store(true, Ordering::SeqCst);
        // Wakes the accepting thread.
        let _ = TcpStream::connect(self.address);
    }
}

fn connect(client: TcpStream, server: SocketAddr, shared: &Arc<Shared>) -> io::Result<()> {
    let server = TcpStream::connect(server)?;
    forward(client.try_clone()?, server.try_clone()?, shared.clone())?;
    forward(server, client, shared.clone())
}

/// Reading and writing have a thread each, so that the delay of one chunk does not add to that of the next.
fn forward(mut from: TcpStream, mut to: TcpStream, shared: Arc<Shared>) -> io::Result<()> {
    to.set_nodelay(true)?;
    let (sender, chunks) = mpsc::sync_channel(CHUNKS_MAX);
    thread::spawn(move || {
        let mut buffer = vec![0; CHUNK_BYTES];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            shared.relayed_bytes.fetch_add(count as u64, Ordering::SeqCst);
            if sender.send((Instant::now() + shared.delay, buffer[..count].to_vec())).is_err() {
                break;
            }
        }
    });
    thread::spawn(move || {
        for (due, chunk) in chunks {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            if to.write_all(&chunk).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    });
    Ok(())
}

const CHUNK_BYTES: usize = 256 << 10;
const CHUNKS_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_trip_is_delayed_in_both_directions() -> Result<()> {
        let (listener, delay) = (TcpListener::bind("127.0.0.1:0")?, Duration::from_millis(20));
        let relay = Relay::start(listener.local_addr()?, delay)?;
        let mut client = TcpStream::connect(relay.address)?;
        let (mut server, _) = listener.accept()?;
        let (began, mut request, mut response) = (Instant::now(), [0; 4], Vec::new());
        client.write_all(b"ping")?;
        server.read_exact(&mut request)?;
        server.write_all(b"pong")?;
        drop(server);
        client.read_to_end(&mut response)?;
        assert!(began.elapsed() >= 2 * delay);
        assert_eq!((&request, response.as_slice(), relay.relayed_bytes()), (b"ping", b"pong".as_slice(), 8));
        Ok(())
    }
}
