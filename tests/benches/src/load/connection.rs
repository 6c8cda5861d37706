//! One connection to a broker.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::{Bytes, BytesMut};
use thalweg_wire::header::{encode_request, read_response_header};
use thalweg_wire::{Message, Request};

use super::input::Input;

/// A connection that frames requests and takes answers in order.
#[derive(Debug)]
pub(crate) struct Connection {
    output: Socket,
    /// Requests that have not left yet.
    queued: Vec<u8>,
    pub input: Input<Socket>,
    next_correlation_id: i32,
}

/// Both halves of a connection by one descriptor: thousands are open at a time.
#[derive(Clone, Debug)]
pub(crate) struct Socket(Arc<TcpStream>);

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        (&*self.0).read(buffer)
    }
}

impl Socket {
    fn write_all(&self, bytes: &[u8]) -> io::Result<()> {
        (&*self.0).write_all(bytes)
    }
}

impl Connection {
    pub(crate) fn open(address: SocketAddr) -> Result<Connection> {
        Connection::with(address, READ_BUFFER_BYTES)
    }

    /// With a buffer so small that thousands fit.
    pub(crate) fn open_small(address: SocketAddr) -> Result<Connection> {
        Connection::with(address, 1024)
    }

    fn with(address: SocketAddr, buffer_bytes: usize) -> Result<Connection> {
        let stream = TcpStream::connect(address).with_context(|| format!("cannot connect to {address}"))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(ANSWER_WITHIN))?;
        stream.set_write_timeout(Some(ANSWER_WITHIN))?;
        let output = Socket(Arc::new(stream));
        let input = Input::with_buffer(output.clone(), buffer_bytes);
        Ok(Connection { output, queued: Vec::new(), input, next_correlation_id: 0 })
    }

    /// Sends one request and waits for its answer.
    pub(crate) fn call<R: Request>(&mut self, request: &R, version: i16) -> Result<R::Response> {
        let mut frame = Frame::encode(request, version)?;
        let correlation_id = self.send(&mut frame)?;
        Ok(R::Response::decode_body(&self.answer::<R>(correlation_id, version)?, version)?)
    }

    /// Sends a frame under the next correlation id and returns that id.
    pub(crate) fn send(&mut self, frame: &mut Frame) -> Result<i32> {
        self.send_queued()?;
        let correlation_id = self.number(frame);
        self.output.write_all(&frame.bytes)?;
        Ok(correlation_id)
    }

    /// As [`Connection::send`], but what can leave together does so in one write: at the latest when this side waits for answers.
    pub(crate) fn queue(&mut self, frame: &mut Frame) -> Result<i32> {
        let correlation_id = self.number(frame);
        self.queued.extend_from_slice(&frame.bytes);
        if self.queued.len() >= QUEUED_BYTES_MAX {
            self.send_queued()?;
        }
        Ok(correlation_id)
    }

    fn number(&mut self, frame: &mut Frame) -> i32 {
        let correlation_id = self.next_correlation_id;
        self.next_correlation_id = correlation_id.wrapping_add(1);
        frame.bytes[CORRELATION_ID_AT..CORRELATION_ID_AT + 4].copy_from_slice(&correlation_id.to_be_bytes());
        correlation_id
    }

    fn send_queued(&mut self) -> Result<()> {
        if !self.queued.is_empty() {
            self.output.write_all(&self.queued)?;
            self.queued.clear();
        }
        Ok(())
    }

    /// The body of the next answer, which must be the one to `correlation_id`.
    pub(crate) fn answer<R: Request>(&mut self, correlation_id: i32, version: i16) -> Result<Bytes> {
        if self.input.is_drained() {
            self.send_queued()?;
        }
        let (answered, body) = read_response_header(&self.input.frame()?, R::API, version)?;
        ensure!(answered == correlation_id, "asked {correlation_id}, answered {answered}");
        Ok(body)
    }
}

/// A request as it goes over the wire, size and header included.
#[derive(Clone, Debug)]
pub(crate) struct Frame {
    bytes: BytesMut,
}

impl Frame {
    pub(crate) fn encode<R: Request>(request: &R, version: i16) -> Result<Frame> {
        let mut bytes = BytesMut::new();
        encode_request(&mut bytes, version, 0, Some("thalweg-bench"), request)?;
        Ok(Frame { bytes })
    }
}

/// After size, key and version.
const CORRELATION_ID_AT: usize = 8;
const READ_BUFFER_BYTES: usize = 256 << 10;
const QUEUED_BYTES_MAX: usize = 64 << 10;
const ANSWER_WITHIN: Duration = Duration::from_secs(60);
