//! A connection to another broker, as its client.

use std::fmt;
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use thalweg_model::NodeId;
use thalweg_node_tls::{Mode, NodeTls};
use thalweg_security::subject::Role;
use thalweg_wire::codec::Reader;
use thalweg_wire::frame::FRAME_BYTES_MAX;
use thalweg_wire::header::EncodeFrameError;
use thalweg_wire::{Message, Request, header};
use thalweg_world::names;
use thalweg_world::net::end_after_silence;
use thalweg_world::send::Part;
use thiserror::Error;
use tokio::time::Instant;

use super::frame_reader::{Input, InputError};
use super::request_budget::ByteBudget;
use super::socket::{ByteSource, Socket};
use super::tls::TlsSession;
use crate::machine::network::peer_claim::NODE_MARKER;

/// Requests go out and answers come back in order.
pub(crate) struct Peer {
    stream: Socket,
    input: Input,
    next_id: i32,
    /// Of the response that is being read.
    first_byte_at: Option<Instant>,
}

/// Why a connection is no longer usable.
#[derive(Debug, Error)]
pub(crate) enum PeerError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Input(#[from] InputError),
    #[error(transparent)]
    Encode(#[from] EncodeFrameError),
    #[error("it ended")]
    Ended,
    #[error("no answer for {} s", .0.as_secs())]
    TimedOut(Duration),
}

impl Peer {
    /// With `tls`, both sides prove their ids, and the other must be `broker`.
    ///
    /// # Errors
    /// The broker cannot be reached in time, or fails that proof.
    pub(crate) async fn connect(
        broker: NodeId,
        host: &str,
        port: u16,
        timeout: Duration,
        tls: Option<&Arc<NodeTls>>,
    ) -> Result<Peer, PeerError> {
        let mut peer = Peer::connect_plain(host, port, timeout).await?;
        let Some(tls) = tls else { return Ok(peer) };
        let outcome = tokio::time::timeout(timeout, peer.authenticate(broker, tls)).await;
        let Err(error) = outcome.map_err(|_| PeerError::TimedOut(timeout))? else { return Ok(peer) };
        // A broker without node identity closes the connection at the marker.
        let is_closed =
            matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe);
        if is_closed && tls.mode() == Mode::Optional {
            Peer::connect_plain(host, port, timeout).await
        } else {
            Err(error.into())
        }
    }

    async fn connect_plain(host: &str, port: u16, timeout: Duration) -> Result<Peer, PeerError> {
        let connecting = tokio::time::timeout(timeout, names::connect(host, port)).await;
        let stream = connecting.map_err(|_| PeerError::TimedOut(timeout))??;
        stream.set_nodelay(true)?;
        end_after_silence(&stream, SILENCE_MAX)?;
        // One batch may be larger than what was asked for (KIP-74), and is no larger than a request that brought it.
        let input = Input::new(2 * FRAME_BYTES_MAX, ByteBudget::new(2 * FRAME_BYTES_MAX));
        Ok(Peer { stream: Socket::new(stream), input, next_id: 0, first_byte_at: None })
    }

    async fn authenticate(&mut self, broker: NodeId, tls: &NodeTls) -> io::Result<()> {
        self.stream.send(&[Part::Bytes(Bytes::from_static(&[NODE_MARKER]))]).await?;
        let session = TlsSession::connect(self.stream.tcp(), Arc::clone(&tls.keys().client)).await?;
        tls.authenticate(session.peer_certificate().as_ref(), |role| *role == Role::Broker(broker.0))?;
        self.stream.encrypt(session);
        Ok(())
    }

    pub(crate) fn local_address(&self) -> Result<IpAddr, PeerError> {
        Ok(self.stream.tcp().local_addr()?.ip().to_canonical())
    }

    /// One request and its response, while no other is under way. The caller limits the time.
    pub(crate) async fn call<Q: Request>(
        &mut self,
        version: i16,
        client_id: &str,
        request: &Q,
    ) -> Result<Q::Response, Box<dyn std::error::Error + Send + Sync>> {
        self.send(version, client_id, request).await?;
        let (_, body) = header::read_response_header(&self.next().await?, Q::API, version)?;
        Ok(Q::Response::decode(&mut Reader::new(body), version)?)
    }

    /// Returns the correlation id.
    ///
    /// # Errors
    /// The connection is broken.
    pub(crate) async fn send<Q: Request>(
        &mut self,
        version: i16,
        client_id: &str,
        request: &Q,
    ) -> Result<i32, PeerError> {
        let id = self.next_id;
        self.next_id = self.next_id.wrapping_add(1);
        let mut out = BytesMut::with_capacity(REQUEST_BYTES_USUAL);
        header::encode_request(&mut out, version, id, Some(client_id), request)?;
        self.stream.send(&[Part::Bytes(out.freeze())]).await?;
        Ok(id)
    }

    /// The next answer, with its header. Cancellation loses nothing.
    ///
    /// # Errors
    /// The connection is broken.
    pub(crate) async fn next(&mut self) -> Result<Bytes, PeerError> {
        match self.input.next(&self.stream).await? {
            Some(frame) => Ok(frame.bytes),
            None => Err(PeerError::Ended),
        }
    }

    /// As [`Peer::next`], with the time at which the response began to arrive.
    pub(crate) async fn next_timed(&mut self) -> Result<(Bytes, Instant), PeerError> {
        self.input.first_byte(&self.stream).await?;
        let first_byte_at = *self.first_byte_at.get_or_insert_with(Instant::now);
        let frame = self.next().await?;
        self.first_byte_at = None;
        Ok((frame, first_byte_at))
    }
}

impl fmt::Debug for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Peer").field("stream", self.stream.tcp()).finish_non_exhaustive()
    }
}

/// A fetch for about twenty partitions.
const REQUEST_BYTES_USUAL: usize = 1_000;
/// How long the leader's machine may be silent. A follower that waited longer would delay the commits that need it.
const SILENCE_MAX: Duration = Duration::from_secs(4);
