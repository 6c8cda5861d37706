//! Authenticates gRPC connections, and limits those of strangers: peers that have not proved a role.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt};
use thalweg_node_tls::{Limited, Mode, NodeTls, Stream, claimed};
use thalweg_world::descriptors::{Budget, Purpose};
use thalweg_world::net::canonical;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::server::Connected;

use super::access::Caller;
use super::audit::Refusals;
use super::connections::{Connection, Tracked};
use super::port::Port;
use crate::shell::raft::callers;
use crate::shell::raft::identity::Identity;

type Accepted = Limited<Connection>;

/// Oldest first. A cancelled token stands for a connection that has ended or proved a role.
#[derive(Default)]
struct Strangers(Vec<(IpAddr, CancellationToken)>);

pub(crate) fn incoming(
    port: Port,
    tls: Option<Arc<NodeTls>>,
    me: Arc<Identity>,
) -> BoxStream<'static, io::Result<Accepted>> {
    let accepted = port.incoming(Arc::clone(&me));
    let Some(tls) = tls else {
        return accepted.and_then(move |stream| accept_plain(stream, Arc::clone(&me))).boxed();
    };
    let (mut strangers, refusals) = (Strangers::default(), Arc::new(Refusals::default()));
    let strangers_max = (Budget::current().share(Purpose::Grpc) / 2).clamp(1, STRANGERS_MAX) as usize;
    let mut start = move |stream: Tracked| {
        let address = canonical(stream.tcp().peer_addr().ok()?);
        let evicted = strangers.admit(address.ip(), strangers_max);
        let accepting = accept(stream, address, Arc::clone(&tls), Arc::clone(&refusals), evicted);
        Some(AbortOnDropHandle::new(tokio::spawn(accepting)))
    };
    accepted
        .filter_map(move |stream| std::future::ready(stream.ok().and_then(&mut start)))
        // More than the strangers, so that a new connection is always accepted and evicts one.
        .buffer_unordered(strangers_max + 1)
        .filter_map(|ended| std::future::ready(ended.ok().flatten().map(Ok)))
        .boxed()
}

/// A founder that lost its CA with its disk cannot talk to its cluster, but it sees the attempts.
async fn accept_plain(stream: Tracked, me: Arc<Identity>) -> io::Result<Accepted> {
    if me.callers.is_waiting() {
        let mut first = [0];
        let peeked = tokio::time::timeout(FIRST_BYTE_WAIT, stream.tcp().peek(&mut first)).await;
        if peeked.is_ok() && first == [HANDSHAKE_RECORD] {
            me.callers.note(callers::Caller::Secured);
        }
    }
    let connection = stream.connect_info();
    Ok(Limited::new(Box::new(stream), connection))
}

async fn accept(
    stream: Tracked,
    address: SocketAddr,
    tls: Arc<NodeTls>,
    refusals: Arc<Refusals>,
    evicted: CancellationToken,
) -> Option<Accepted> {
    let place = evicted.clone().drop_guard();
    let mut stranger_ends = Box::pin(async move {
        let _place = place;
        let _ = tokio::time::timeout(STRANGER_TIME, evicted.cancelled()).await;
    });
    let connection = stream.connect_info();
    let mut caller = Caller { address, is_encrypted: false, subject: None, revoked: Vec::new(), tls, refusals };
    let outcome = tokio::select! {
        biased;
        () = &mut stranger_ends => Err(io::Error::new(ErrorKind::TimedOut, "the TLS handshake did not finish in time")),
        outcome = handshake(stream, &mut caller) => outcome,
    };
    // Other errors are disconnects, such as those of health checks.
    if let Err(cause) = &outcome
        && matches!(cause.kind(), ErrorKind::InvalidData | ErrorKind::TimedOut)
    {
        caller.refusals.log("login_failed", address, None, cause);
    }
    let caller = Arc::new(caller);
    let accepted = Limited::new(outcome.ok()?, connection.with_caller(Arc::clone(&caller)));
    Some(match caller.subject.clone().filter(|subject| !subject.roles.is_empty()) {
        Some(subject) => accepted.until(Arc::clone(&caller.tls).revoked(subject)),
        None if !caller.is_encrypted && caller.tls.mode() == Mode::Optional => accepted,
        // Enough to join, or to learn the reason for a denial.
        None => accepted.until(stranger_ends).reading_at_most(STRANGER_BYTES),
    })
}

async fn handshake(stream: Tracked, caller: &mut Caller) -> io::Result<Box<dyn Stream>> {
    let mut first = [0];
    stream.tcp().peek(&mut first).await?;
    if first != [HANDSHAKE_RECORD] {
        return Ok(Box::new(stream));
    }
    let stream = TlsAcceptor::from(Arc::clone(&caller.tls.keys().server)).accept(stream).await?;
    caller.is_encrypted = true;
    caller.subject = claimed(stream.get_ref().1.peer_certificates().and_then(<[_]>::first));
    if let Some(subject) = &mut caller.subject {
        caller.revoked = caller.tls.take_revoked(subject);
    }
    Ok(Box::new(stream))
}

impl Strangers {
    /// At the limit, evicts the oldest connection of the address that has the most. Refusing the new one instead would let
    /// idle connections keep nodes out.
    fn admit(&mut self, address: IpAddr, count_max: usize) -> CancellationToken {
        self.0.retain(|(_, token)| !token.is_cancelled());
        if self.0.len() >= count_max {
            let mut counts = BTreeMap::<IpAddr, usize>::new();
            for (address, _) in &self.0 {
                *counts.entry(*address).or_default() += 1;
            }
            if let Some((_, token)) = self.0.iter().rev().max_by_key(|(address, _)| counts[address]) {
                token.cancel();
            }
        }
        let token = CancellationToken::new();
        self.0.push((address, token.clone()));
        token
    }
}

const HANDSHAKE_RECORD: u8 = 0x16;
const FIRST_BYTE_WAIT: Duration = Duration::from_millis(100);
/// Includes the handshakes of nodes: after a failover, every broker opens several connections at once.
const STRANGERS_MAX: u64 = 512;
const STRANGER_TIME: Duration = Duration::from_secs(10);
const STRANGER_BYTES: u64 = 64 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_busiest_address_loses_its_oldest_connection() {
        let mut strangers = Strangers::default();
        let tokens = [1, 2, 2, 2, 3].map(|host| strangers.admit(IpAddr::from([10, 0, 0, host]), 3));
        assert_eq!(tokens.map(|token| token.is_cancelled()), [false, true, true, false, false]);
    }
}
