//! A TCP relay on loopback that can hold back what the server sends, add latency, and lose large packets.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// Its threads end with the test process.
pub struct Relay {
    addr: SocketAddr,
    requests: Arc<Direction>,
    responses: Arc<Direction>,
}

#[derive(Default)]
struct Direction {
    gate: Mutex<()>,
    delay_ms: AtomicU64,
    loses_large_packets: AtomicBool,
}

impl Relay {
    pub fn to(server: &str) -> Relay {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let relay = Relay {
            addr: listener.local_addr().expect("it is bound"),
            requests: Arc::default(),
            responses: Arc::default(),
        };
        let (server, requests, responses) =
            (server.to_owned(), Arc::clone(&relay.requests), Arc::clone(&relay.responses));
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let Ok(server) = TcpStream::connect(&server) else { continue };
                let (client, server) = (Arc::new(client), Arc::new(server));
                for (from, to, direction) in [(&client, &server, &requests), (&server, &client, &responses)] {
                    let chunks = receive(Arc::clone(from), Arc::clone(direction));
                    let (to, direction) = (Arc::clone(to), Arc::clone(direction));
                    thread::spawn(move || {
                        // Either side may close its connection at any time.
                        let _ = deliver(&chunks, &to, &direction);
                        let _ = to.shutdown(Shutdown::Both);
                    });
                }
            }
        });
        relay
    }

    pub fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Also applies to open connections.
    pub fn set_round_trip_ms(&self, round_trip_ms: u64) {
        for direction in [&self.requests, &self.responses] {
            direction.delay_ms.store(round_trip_ms / 2, Ordering::Relaxed);
        }
    }

    /// From now on, a connection stalls for good when the server sends more than an Ethernet frame at once.
    pub fn lose_large_responses(&self) {
        self.responses.loses_large_packets.store(true, Ordering::Relaxed);
    }

    /// Passes on nothing from the server until the result is dropped.
    pub fn hold(&self) -> MutexGuard<'_, ()> {
        self.responses.gate.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Bytes, each with the time of their delivery.
type Chunks = mpsc::Receiver<(Instant, Vec<u8>)>;

fn receive(from: Arc<TcpStream>, direction: Arc<Direction>) -> Chunks {
    let (sender, chunks) = mpsc::sync_channel(CHUNKS_MAX);
    thread::spawn(move || {
        let (mut buffer, mut is_stalled) = (vec![0; 1 << 18], false);
        while let Ok(count @ 1..) = (&*from).read(&mut buffer) {
            is_stalled |= count > FRAME_BYTES && direction.loses_large_packets.load(Ordering::Relaxed);
            let due = Instant::now() + Duration::from_millis(direction.delay_ms.load(Ordering::Relaxed));
            if !is_stalled && sender.send((due, buffer[..count].to_vec())).is_err() {
                return;
            }
        }
    });
    chunks
}

fn deliver(chunks: &Chunks, mut to: &TcpStream, direction: &Direction) -> io::Result<()> {
    to.set_nodelay(true)?;
    for (due, bytes) in chunks {
        thread::sleep(due.saturating_duration_since(Instant::now()));
        drop(direction.gate.lock());
        to.write_all(&bytes)?;
    }
    Ok(())
}

const CHUNKS_MAX: usize = 256;
const FRAME_BYTES: usize = 1_500;
