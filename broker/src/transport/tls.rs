//! A TLS session, driven by the readiness of its socket.
//!
//! A stream wrapper would need a read buffer for as long as it waits, and would sign handshakes on the network threads.

use std::io::{self, BufRead, ErrorKind, IoSlice, Write};
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use parking_lot::{Mutex, MutexGuard};
use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection};
use thalweg_world::send::{Part, Sent};
use tokio::net::TcpStream;

use super::crypto_pool::CryptoPool;
use super::socket::try_receive;

/// Used by one task, so the lock is never contended.
pub(crate) struct TlsSession(Mutex<State>);

struct State {
    connection: Connection,
    /// Read from the socket and not yet given to rustls, which takes 4 KiB at a time.
    ciphertext: Bytes,
}

impl TlsSession {
    /// Runs the handshake. The caller limits its time.
    ///
    /// # Errors
    /// `InvalidData` with the cause if either side refuses it; otherwise the socket's error.
    pub(crate) async fn accept(
        tcp: &TcpStream,
        config: Arc<ServerConfig>,
        pool: &CryptoPool,
    ) -> io::Result<TlsSession> {
        let mut first = [0];
        // No alert is sent: a Kafka client would read it as the size of a 350 MB frame.
        if tcp.peek(&mut first).await? == 1 && first != [HANDSHAKE_RECORD] {
            let cause = "plain text on a TLS listener; the client's security.protocol must be SSL or SASL_SSL";
            return Err(io::Error::new(ErrorKind::InvalidData, cause));
        }
        TlsSession::handshake(tcp, ServerConnection::new(config).map_err(io::Error::other)?.into(), pool).await
    }

    /// As [`TlsSession::accept`], as the client of another broker.
    pub(crate) async fn connect(tcp: &TcpStream, config: Arc<ClientConfig>) -> io::Result<TlsSession> {
        let connection = ClientConnection::new(config, thalweg_node_tls::server_name()).map_err(io::Error::other)?;
        TlsSession::handshake(tcp, connection.into(), &CryptoPool::new(1)).await
    }

    async fn handshake(tcp: &TcpStream, mut connection: Connection, pool: &CryptoPool) -> io::Result<TlsSession> {
        // `send` bounds the buffer.
        connection.set_buffer_limit(None);
        let mut session = TlsSession(Mutex::new(State { connection, ciphertext: Bytes::new() }));
        session.flush(tcp).await?;
        let mut has_begun = false;
        while session.state().connection.is_handshaking() {
            if !session.has_input() {
                tcp.readable().await?;
                match session.state().receive(tcp, HANDSHAKE_READ_BYTES) {
                    Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                    Ok(_) => {}
                    Err(error) if error.kind() == ErrorKind::WouldBlock => continue,
                    Err(error) => return Err(error),
                }
            }
            let step = move || {
                let outcome = session.state().process();
                (session, outcome)
            };
            let (stepped, outcome) = if has_begun { pool.run(step).await? } else { pool.begin_handshake(step).await? };
            (session, has_begun) = (stepped, true);
            // After a failure this sends the alert.
            let flushed = session.flush(tcp).await;
            outcome.and(flushed)?;
        }
        Ok(session)
    }

    /// The peer's verified certificate.
    pub(crate) fn peer_certificate(&self) -> Option<CertificateDer<'static>> {
        self.state().connection.peer_certificates()?.first().cloned()
    }

    /// Whether a read can progress without the socket.
    pub(crate) fn has_input(&self) -> bool {
        let state = self.state();
        !state.ciphertext.is_empty() || !state.connection.wants_read()
    }

    /// As `ByteSource::try_read_into`. Reads the socket at most once, and allocates in `buffer` only when there is data.
    pub(crate) fn try_read_into(&self, tcp: &TcpStream, buffer: &mut BytesMut, wanted: usize) -> io::Result<usize> {
        let mut state = self.state();
        let (mut done, mut has_received) = (0, false);
        while done < wanted {
            let mut reader = state.connection.reader();
            match reader.fill_buf() {
                Ok([]) => break,
                Ok(plaintext) => {
                    let count = plaintext.len().min(wanted - done);
                    buffer.reserve(wanted - done);
                    buffer.extend_from_slice(&plaintext[..count]);
                    reader.consume(count);
                    done += count;
                    continue;
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
            if !state.ciphertext.is_empty() {
                state.process()?;
            } else if has_received && done == 0 {
                return Err(ErrorKind::WouldBlock.into());
            } else if done > 0 || state.receive(tcp, (wanted + RECORD_BYTES_MAX).min(CHUNK_BYTES))? == 0 {
                // An end without close_notify is accepted, because a frame's size reveals truncation.
                break;
            } else {
                has_received = true;
            }
        }
        Ok(done)
    }

    /// Sends all parts, holding one chunk of them and its ciphertext at a time.
    pub(crate) async fn send(&self, tcp: &TcpStream, parts: &[Part]) -> io::Result<Sent> {
        let mut sent = Sent { total_bytes: parts.iter().map(Part::len).sum(), ..Sent::default() };
        if let [Part::Bytes(bytes)] = parts
            && bytes.len() <= CHUNK_BYTES
        {
            return self.write(tcp, bytes).await.map(|()| sent);
        }
        let mut chunk = vec![0; sent.total_bytes.min(CHUNK_BYTES as u64) as usize];
        let (mut filled, mut chunk_count) = (0, 0_usize);
        for part in parts {
            let mut done = 0;
            while done < part.len() {
                if filled == chunk.len() {
                    self.write(tcp, &chunk).await?;
                    filled = 0;
                    chunk_count += 1;
                    if chunk_count.is_multiple_of(CHUNKS_PER_YIELD) {
                        tokio::task::yield_now().await;
                    }
                }
                let count = copy(part, done, &mut chunk[filled..])?;
                filled += count;
                done += count as u64;
            }
            if let Part::File(_) = part {
                sent.copied_bytes += done;
            }
        }
        self.write(tcp, &chunk[..filled]).await?;
        Ok(sent)
    }

    /// Sends close_notify or a pending alert, if the socket takes it at once.
    pub(crate) fn close(&self, tcp: &TcpStream) {
        let mut state = self.state();
        state.connection.send_close_notify();
        let _ = state.try_flush(tcp);
    }

    /// Sends close_notify behind all data. The caller limits its time.
    pub(crate) async fn end_output(&self, tcp: &TcpStream) -> io::Result<()> {
        self.state().connection.send_close_notify();
        self.flush(tcp).await
    }

    async fn write(&self, tcp: &TcpStream, plaintext: &[u8]) -> io::Result<()> {
        self.state().connection.writer().write_all(plaintext)?;
        self.flush(tcp).await
    }

    async fn flush(&self, tcp: &TcpStream) -> io::Result<()> {
        loop {
            let flushed = self.state().try_flush(tcp);
            match flushed {
                Err(error) if error.kind() == ErrorKind::WouldBlock => tcp.writable().await?,
                other => return other,
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}

impl State {
    /// Fills `ciphertext`, which must be empty.
    fn receive(&mut self, tcp: &TcpStream, bytes_max: usize) -> io::Result<usize> {
        let mut received = Vec::with_capacity(bytes_max);
        let count = try_receive(tcp, &mut received)?;
        self.ciphertext = received.into();
        Ok(count)
    }

    /// Gives rustls the next piece of `ciphertext`.
    fn process(&mut self) -> io::Result<()> {
        if self.connection.read_tls(&mut (&mut self.ciphertext).reader())? == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        if self.ciphertext.is_empty() {
            // Frees the allocation.
            self.ciphertext = Bytes::new();
        }
        self.connection.process_new_packets().map(drop).map_err(|error| match error {
            rustls::Error::NoCertificatesPresented => io::Error::new(ErrorKind::InvalidData, NO_CERTIFICATE),
            other => io::Error::new(ErrorKind::InvalidData, other),
        })
    }

    fn try_flush(&mut self, tcp: &TcpStream) -> io::Result<()> {
        while self.connection.wants_write() {
            if self.connection.write_tls(&mut NonBlocking(tcp))? == 0 {
                return Err(ErrorKind::WriteZero.into());
            }
        }
        Ok(())
    }
}

/// Copies some of `part`, from `position` on.
fn copy(part: &Part, position: u64, into: &mut [u8]) -> io::Result<usize> {
    let count = (part.len() - position).min(into.len() as u64) as usize;
    match part {
        Part::Bytes(bytes) => {
            into[..count].copy_from_slice(&bytes[position as usize..][..count]);
            Ok(count)
        }
        Part::File(slice) => match slice.file.read_at(&mut into[..count], slice.position + position)? {
            0 => Err(io::Error::new(ErrorKind::UnexpectedEof, "a file ends within a slice that is being sent")),
            read => Ok(read),
        },
    }
}

struct NonBlocking<'a>(&'a TcpStream);

impl Write for NonBlocking<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

const NO_CERTIFICATE: &str = "peer sent no certificates; a client also withholds one from another CA, or one that uses Ed448, DSA, an \
    RSASSA-PSS key, SHA-1 or a curve other than P-256, P-384 and P-521";
const HANDSHAKE_RECORD: u8 = 0x16;
const HANDSHAKE_READ_BYTES: usize = 4 << 10;
/// Added to each read, because the last wanted byte cannot be decrypted before its whole record has arrived.
const RECORD_BYTES_MAX: usize = 17 << 10;
/// Each yield costs a poll of the reactor. This many chunks take about 0.3 ms.
const CHUNKS_PER_YIELD: usize = 4;
const CHUNK_BYTES: usize = 112 << 10;
