//! A TCP relay on loopback that can hold back what the server sends.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

/// Its threads end with the test process.
pub struct Relay {
    addr: SocketAddr,
    gate: Arc<Mutex<()>>,
}

impl Relay {
    pub fn to(server: &str) -> Relay {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let relay = Relay { addr: listener.local_addr().expect("it is bound"), gate: Arc::default() };
        let (server, gate) = (server.to_owned(), Arc::clone(&relay.gate));
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let Ok(server) = TcpStream::connect(&server) else { continue };
                let (client, server) = (Arc::new(client), Arc::new(server));
                for (from, to, gate) in [(&client, &server, &Arc::default()), (&server, &client, &gate)] {
                    let (from, to, gate) = (Arc::clone(from), Arc::clone(to), Arc::clone(gate));
                    thread::spawn(move || {
                        // Either side may close its connection at any time.
                        let _ = copy(&from, &to, &gate);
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

    /// Passes on nothing from the server until the result is dropped.
    pub fn hold(&self) -> MutexGuard<'_, ()> {
        self.gate.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn copy(mut from: &TcpStream, mut to: &TcpStream, gate: &Mutex<()>) -> io::Result<()> {
    to.set_nodelay(true)?;
    let mut buffer = vec![0; 1 << 20];
    while let count @ 1.. = from.read(&mut buffer)? {
        drop(gate.lock());
        to.write_all(&buffer[..count])?;
    }
    Ok(())
}
