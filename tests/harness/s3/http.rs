//! As much of HTTP/1.1 as an S3 client uses.

use std::collections::BTreeMap;
use std::io::{self, BufRead, Write};

use bytes::Bytes;

pub(super) struct Request {
    pub method: String,
    pub path: String,
    pub query: BTreeMap<String, String>,
    /// Names are in lower case.
    pub headers: BTreeMap<String, String>,
    pub body: Bytes,
}

pub(super) struct Response {
    pub status: u16,
    pub headers: String,
    pub body: Bytes,
}

impl Request {
    /// `None` if the connection ends first.
    pub(super) fn read(stream: &mut impl BufRead) -> Option<Request> {
        let mut lines = stream.lines().map_while(Result::ok).take_while(|line| !line.is_empty());
        let first = lines.next()?;
        let header =
            |line: String| line.split_once(':').map(|(name, value)| (name.to_lowercase(), value.trim().into()));
        let headers: BTreeMap<String, String> = lines.filter_map(header).collect();
        let mut words = first.split(' ');
        let (method, target) = (words.next()?.to_owned(), words.next()?);
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let pairs = query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        let query = pairs.map(|(name, value)| (name.to_owned(), decode(&value.replace('+', " ")))).collect();
        let mut body = vec![0; headers.get("content-length").map_or(Some(0), |length| length.parse().ok())?];
        stream.read_exact(&mut body).ok()?;
        Some(Request { method, path: decode(path), query, headers, body: body.into() })
    }

    pub(super) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    pub(super) fn parameter(&self, name: &str) -> &str {
        self.query.get(name).map_or("", String::as_str)
    }
}

impl Response {
    pub(super) fn new(status: u16, body: impl Into<Bytes>) -> Response {
        Response { status, headers: String::new(), body: body.into() }
    }

    /// Announces the whole body, and sends `body_bytes` of it.
    pub(super) fn write(&self, stream: &mut impl Write, body_bytes: usize) -> io::Result<()> {
        let Response { status, headers, body } = self;
        stream
            .write_all(format!("HTTP/1.1 {status} -\r\nContent-Length: {}\r\n{headers}\r\n", body.len()).as_bytes())?;
        stream.write_all(&body[..body_bytes])
    }
}

fn decode(text: &str) -> String {
    percent_encoding::percent_decode_str(text).decode_utf8().expect("UTF-8").into_owned()
}
