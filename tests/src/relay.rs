//! A TCP relay on loopback that can delay what the server sends.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

/// Its threads end with the test process.
pub struct Relay {
    addr: SocketAddr,
    delay_ms: Arc<AtomicU64>,
}

impl Relay {
    pub fn to(server: &str) -> Relay {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let relay = Relay { addr: listener.local_addr().expect("it is bound"), delay_ms: Arc::default() };
        let (server, delay_ms) = (server.to_owned(), Arc::clone(&relay.delay_ms));
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let Ok(server) = TcpStream::connect(&server) else { continue };
                let (client, server) = (Arc::new(client), Arc::new(server));
                for (from, to, delay_ms) in [(&client, &server, &Arc::default()), (&server, &client, &delay_ms)] {
                    let (from, to, delay_ms) = (Arc::clone(from), Arc::clone(to), Arc::clone(delay_ms));
                    thread::spawn(move || {
                        // Either side may close its connection at any time.
                        let _ = copy(&from, &to, &delay_ms);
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

    pub fn set_delay_ms(&self, delay_ms: u64) {
        self.delay_ms.store(delay_ms, Ordering::Relaxed);
    }
}

fn copy(mut from: &TcpStream, mut to: &TcpStream, delay_ms: &AtomicU64) -> io::Result<()> {
    to.set_nodelay(true)?;
    let mut buffer = vec![0; 1 << 20];
    while let count @ 1.. = from.read(&mut buffer)? {
        thread::sleep(Duration::from_millis(delay_ms.load(Ordering::Relaxed)));
        to.write_all(&buffer[..count])?;
    }
    Ok(())
}
