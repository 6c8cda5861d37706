//! Accepts TCP connections within the descriptor budget.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};

use super::{Budget, Purpose};
use crate::net::{canonical, keep_alive};

/// A listener that closes connections beyond its share at once.
#[derive(Debug)]
pub struct BudgetedListener {
    socket: TcpListener,
    purpose: Purpose,
    /// Each open connection holds a clone.
    open: Arc<()>,
}

/// An accepted connection.
#[derive(Debug)]
pub struct BudgetedStream {
    stream: TcpStream,
    slot: ConnectionSlot,
}

/// Counts as one connection of its listener until dropped.
#[derive(Debug)]
pub struct ConnectionSlot {
    _open: Arc<()>,
}

impl BudgetedListener {
    pub fn new(socket: TcpListener, purpose: Purpose) -> BudgetedListener {
        BudgetedListener { socket, purpose, open: Arc::default() }
    }

    /// # Errors
    /// Those of `getsockname`.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    /// The next connection that the budget admits. Errors of `accept` are retried.
    pub async fn accept(&self) -> (BudgetedStream, SocketAddr) {
        loop {
            match self.socket.accept().await {
                Ok((stream, peer)) => {
                    let (budget, open_count) = (Budget::current(), Arc::strong_count(&self.open) as u64 - 1);
                    if open_count < budget.share(self.purpose) && budget.admits(self.purpose, &stream) {
                        // It fails only if the peer is gone, which the first read shows.
                        let _ = keep_alive(&stream);
                        let slot = ConnectionSlot { _open: Arc::clone(&self.open) };
                        return (BudgetedStream { stream, slot }, canonical(peer));
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                // Without a free descriptor the connection stays queued, and retrying at once would spin.
                Err(_) => tokio::time::sleep(RETRY_INTERVAL).await,
            }
        }
    }
}

impl BudgetedStream {
    pub fn into_parts(self) -> (TcpStream, ConnectionSlot) {
        (self.stream, self.slot)
    }
}

impl AsyncRead for BudgetedStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for BudgetedStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

const RETRY_INTERVAL: Duration = Duration::from_millis(100);
