//! Tracks the connection that each broker used last, to notice when it closes (REPLICATION B5).

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::stream::{self, Stream};
use parking_lot::Mutex;
use thalweg_world::descriptors::{BudgetedListener, ConnectionSlot, Purpose};
use thalweg_world::net::canonical;
use thalweg_world::socket_owner::is_own_user;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::transport::server::Connected;
use tracing::warn;

use super::access::Caller;
use crate::session::BrokerRegistration;
use crate::session::events::Event;
use crate::shell::leader::Sessions;

/// An accepted connection. The holders of its [`Connection`] notice when it ends.
pub(crate) struct Tracked {
    stream: TcpStream,
    connection: Connection,
    _ended: DropGuard,
    _slot: Option<ConnectionSlot>,
}

/// Attached to every request of the connection.
#[derive(Clone)]
pub(crate) struct Connection {
    ended: CancellationToken,
    caller: Option<Arc<Caller>>,
    peer: Option<SocketAddr>,
    is_own_user: bool,
}

impl Connection {
    pub(super) fn with_caller(self, caller: Arc<Caller>) -> Connection {
        Connection { caller: Some(caller), ..self }
    }

    pub(super) fn peer(&self) -> Option<SocketAddr> {
        self.peer
    }

    /// Whether the peer runs as the node's user or as root. Known only on a private port.
    pub(super) fn is_own_user(&self) -> bool {
        self.is_own_user
    }

    /// `None` if this node has no identity.
    pub(super) fn caller(&self) -> Option<&Arc<Caller>> {
        self.caller.as_ref()
    }
}

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct Connections {
    sessions: Sessions,
    stop: CancellationToken,
    /// The connection that a broker was heard on last.
    heard: Arc<Mutex<BTreeMap<i32, (i64, CancellationToken)>>>,
}

impl Connections {
    pub(crate) fn new(sessions: Sessions, stop: CancellationToken) -> Connections {
        Connections { sessions, stop, heard: Arc::default() }
    }

    /// Records that this broker registration has used `connection`. The sessions are notified when it closes, unless
    /// the broker has used another one since.
    pub(crate) fn heard(&self, registered: BrokerRegistration, connection: Option<&Connection>) {
        let Some(Connection { ended, .. }) = connection else { return };
        let mut heard = self.heard.lock();
        let is_known = |(epoch, known): &(i64, CancellationToken)| *epoch == registered.epoch && same(known, ended);
        if heard.get(&registered.id.0).is_some_and(is_known) {
            return;
        }
        heard.insert(registered.id.0, (registered.epoch, ended.clone()));
        drop(heard);
        let (this, ended) = (self.clone(), ended.clone());
        // Ends with the connection or the node.
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = this.stop.cancelled() => return,
                () = ended.cancelled() => {}
            }
            let mut heard = this.heard.lock();
            if heard.get(&registered.id.0).is_some_and(|(_, known)| same(known, &ended)) {
                heard.remove(&registered.id.0);
                drop(heard);
                this.sessions.notify(Event::ConnectionLost(registered));
            }
        });
    }
}

/// Whether both stand for one connection.
fn same(one: &CancellationToken, other: &CancellationToken) -> bool {
    one == other
}

impl Tracked {
    pub(crate) fn new(stream: TcpStream) -> Tracked {
        let ended = CancellationToken::new();
        let peer = stream.peer_addr().ok().map(canonical);
        let connection = Connection { ended: ended.clone(), caller: None, peer, is_own_user: false };
        Tracked { stream, connection, _ended: ended.drop_guard(), _slot: None }
    }

    pub(super) fn with_owner(mut self) -> Tracked {
        let ends = self.connection.peer.zip(self.stream.local_addr().ok());
        self.connection.is_own_user = ends.is_some_and(|(peer, local)| is_own_user(peer, canonical(local)));
        self
    }

    pub(super) fn tcp(&self) -> &TcpStream {
        &self.stream
    }
}

/// The connections of the gRPC listener that the descriptor budget admits.
pub(crate) fn incoming(listener: TcpListener) -> impl Stream<Item = io::Result<Tracked>> {
    stream::unfold(BudgetedListener::new(listener, Purpose::Grpc), |listener| async move {
        let (stream, slot) = listener.accept().await.0.into_parts();
        // Responses are small and leave in several pieces; each would wait for the peer to acknowledge the one before.
        if let Err(cause) = stream.set_nodelay(true) {
            warn!(%cause, "a connection will be slow");
        }
        Some((Ok(Tracked { _slot: Some(slot), ..Tracked::new(stream) }), listener))
    })
}

impl Connected for Tracked {
    type ConnectInfo = Connection;

    fn connect_info(&self) -> Connection {
        self.connection.clone()
    }
}

impl AsyncRead for Tracked {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Tracked {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
