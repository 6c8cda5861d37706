//! Name look-ups that outlive their callers.
//!
//! The system's resolver waits 5 s for each silent name server, which is longer than a node waits for a connection. Each
//! connection still asks for a look-up, but takes the name's last addresses if that is slow. A name occupies at most one thread.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::net::TcpStream;
use tokio::sync::watch;

use crate::race::first_success;

/// Races the addresses of `host`, and keeps the first connection. The caller limits the time.
///
/// # Errors
/// `ConnectionRefused` only for an address that the name has now, because callers conclude that the peer's process has ended.
pub async fn connect(host: &str, port: u16) -> io::Result<TcpStream> {
    NAMES.resolve(host, PATIENCE, ask_system).await?.connect(port).await
}

/// The addresses of `host`, with port 0. The caller limits the time.
///
/// # Errors
/// The resolver's.
pub async fn resolve(host: &str) -> io::Result<Vec<SocketAddr>> {
    Ok(NAMES.resolve(host, PATIENCE, ask_system).await?.addresses)
}

/// Within an `io::Error`, it marks a failure of the resolver, for which the standard library has no kind.
#[derive(Debug)]
pub struct LookupError(Arc<io::Error>);

impl fmt::Display for LookupError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

impl std::error::Error for LookupError {}

fn ask_system(host: String) -> io::Result<Vec<SocketAddr>> {
    Ok((host, 0).to_socket_addrs()?.collect())
}

struct Names(Mutex<BTreeMap<String, Lookup>>);

/// A name's latest look-up.
#[derive(Clone)]
struct Lookup {
    began: Instant,
    /// `None` while it runs.
    outcome: watch::Receiver<Option<Outcome>>,
    /// From the last one before it that succeeded.
    earlier: Option<Vec<SocketAddr>>,
}

type Outcome = Result<Vec<SocketAddr>, Arc<io::Error>>;

#[derive(Debug, PartialEq, Eq)]
struct Resolved {
    addresses: Vec<SocketAddr>,
    is_current: bool,
}

impl Names {
    async fn resolve(
        &self,
        host: &str,
        patience: Duration,
        ask: impl FnOnce(String) -> io::Result<Vec<SocketAddr>> + Send + 'static,
    ) -> io::Result<Resolved> {
        if let Ok(address) = host.parse::<IpAddr>() {
            return Ok(Resolved { addresses: vec![SocketAddr::new(address, 0)], is_current: true });
        }
        let Lookup { began, mut outcome, earlier } = self.join_or_start(host, ask)?;
        if let Some(addresses) = earlier {
            let left = patience.saturating_sub(began.elapsed());
            if tokio::time::timeout(left, outcome.changed()).await.is_err() {
                return Ok(Resolved { addresses, is_current: false });
            }
        } else {
            outcome.changed().await.map_err(io::Error::other)?;
        }
        let ended = outcome.borrow().clone().ok_or(ErrorKind::Interrupted)?;
        let addresses = ended.map_err(|error| io::Error::new(error.kind(), LookupError(error)))?;
        Ok(Resolved { addresses, is_current: true })
    }

    fn join_or_start(
        &self,
        host: &str,
        ask: impl FnOnce(String) -> io::Result<Vec<SocketAddr>> + Send + 'static,
    ) -> io::Result<Lookup> {
        let mut names = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut earlier = None;
        if let Some(last) = names.get(host) {
            let Some(ended) = last.outcome.borrow().clone() else { return Ok(last.clone()) };
            earlier = ended.ok().or_else(|| last.earlier.clone());
        } else if names.len() >= NAME_COUNT_MAX {
            let ended = names.iter().filter(|(_, lookup)| lookup.outcome.borrow().is_some());
            let oldest = ended.min_by_key(|(_, lookup)| lookup.began).map(|(name, _)| name.clone());
            names.remove(&oldest.ok_or_else(|| io::Error::other("too many name look-ups are under way"))?);
        }
        let ((sender, outcome), name) = (watch::channel(None), host.to_owned());
        // Not on a runtime's pool: disks need those threads, and a shutdown waits for them.
        let thread = std::thread::Builder::new().name("resolver".to_owned());
        thread.spawn(move || drop(sender.send_replace(Some(ask(name).map_err(Arc::new)))))?;
        let lookup = Lookup { began: Instant::now(), outcome, earlier };
        names.insert(host.to_owned(), lookup.clone());
        Ok(lookup)
    }
}

impl Resolved {
    async fn connect(mut self, port: u16) -> io::Result<TcpStream> {
        self.addresses.iter_mut().for_each(|address| address.set_port(port));
        let attempts = self.addresses.into_iter().map(TcpStream::connect).collect();
        let last =
            |mut errors: Vec<io::Error>| errors.pop().unwrap_or_else(|| io::Error::other("the name has no address"));
        match first_success(attempts, HEAD_START).await.map_err(last) {
            Err(error) if !self.is_current => {
                Err(io::Error::other(format!("{error} at the name's last address; its look-up is slow")))
            }
            other => other,
        }
    }
}

static NAMES: Names = Names(Mutex::new(BTreeMap::new()));
/// From the start of a look-up. Well below the coordinators' election timeout.
const PATIENCE: Duration = Duration::from_millis(200);
/// Of each address of a name over the next.
const HEAD_START: Duration = Duration::from_millis(250);
const NAME_COUNT_MAX: usize = 1_024;

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use super::*;

    const LONG: Duration = Duration::from_secs(600);

    fn at(last: u8) -> Vec<SocketAddr> {
        vec![SocketAddr::from(([127, 0, 0, last], 0))]
    }

    async fn until_ended(names: &Names) {
        let mut outcome = names.0.lock().unwrap()["a"].outcome.clone();
        outcome.changed().await.unwrap();
    }

    #[tokio::test]
    async fn a_slow_look_up_is_shared_and_serves_later_callers() {
        let names = Names(Mutex::default());
        let (answer, answered) = channel();
        let first = names.resolve("a", Duration::ZERO, move |_| answered.recv().unwrap());
        tokio::time::timeout(Duration::ZERO, first).await.unwrap_err();
        names.join_or_start("a", |_| Ok(at(9))).unwrap();
        answer.send(Ok(at(1))).unwrap();
        until_ended(&names).await;
        for (known, next) in [(1, Err(io::Error::other("no answer"))), (1, Ok(at(2))), (2, Ok(at(2)))] {
            let (answer, answered) = channel();
            let resolved = names.resolve("a", Duration::ZERO, move |_| answered.recv().unwrap()).await;
            assert_eq!(resolved.unwrap(), Resolved { addresses: at(known), is_current: false });
            answer.send(next).unwrap();
            until_ended(&names).await;
        }
    }

    #[tokio::test]
    async fn an_answer_in_time_overrules_the_last_one() {
        let names = Names(Mutex::default());
        for last in [1, 2] {
            let resolved = names.resolve("a", LONG, move |_| Ok(at(last))).await;
            assert_eq!(resolved.unwrap(), Resolved { addresses: at(last), is_current: true });
        }
        let error = names.resolve("a", LONG, |_| Err(io::Error::other("no such name"))).await.unwrap_err();
        assert!(error.get_ref().unwrap().is::<LookupError>() && error.to_string() == "no such name", "{error:?}");
    }

    /// Method: Linux ignores attempts to connect to a listener whose queue is full.
    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_silent_address_of_a_name_does_not_hold_up_the_next() {
        let silent = tokio::net::TcpSocket::new_v4().unwrap();
        silent.bind(at(2)[0]).unwrap();
        let silent = silent.listen(0).unwrap();
        let port = silent.local_addr().unwrap().port();
        let _queued = TcpStream::connect(("127.0.0.2", port)).await.unwrap();
        let living = tokio::net::TcpListener::bind(("127.0.0.3", port)).await.unwrap();

        let connecting = Resolved { addresses: [at(2), at(3)].concat(), is_current: true }.connect(port);
        let stream = tokio::time::timeout(Duration::from_secs(60), connecting).await.unwrap().unwrap();
        assert_eq!(stream.peer_addr().unwrap(), living.local_addr().unwrap());
    }

    #[tokio::test]
    async fn only_a_current_address_proves_that_nobody_listens() {
        let closed = tokio::net::TcpSocket::new_v4().unwrap();
        closed.bind(at(1)[0]).unwrap();
        for is_current in [true, false] {
            let resolved = Resolved { addresses: at(1), is_current };
            let error = resolved.connect(closed.local_addr().unwrap().port()).await.unwrap_err();
            assert_eq!(error.kind() == ErrorKind::ConnectionRefused, is_current);
        }
    }
}
