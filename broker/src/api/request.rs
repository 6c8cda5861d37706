//! The context and the reply types of request handlers.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use thalweg_inspect::Question;
use thalweg_model::limits::STRING_BYTES_MAX;
use thalweg_wire::codec::Reader;
use thalweg_wire::header::{EncodeFrameError, Header};
use thalweg_wire::{Api, DecodeError, Message, header};
use thalweg_world::send::Part;
use thiserror::Error;

use crate::config::ListenerConfig;
use crate::machine::api::error_codes;

/// One request.
#[derive(Clone, Debug)]
pub(crate) struct RequestContext {
    pub header: Header,
    pub connection: Arc<ConnectionInfo>,
}

/// The connection that requests come from.
#[derive(Clone, Debug)]
pub struct ConnectionInfo {
    pub peer: SocketAddr,
    /// The local address that the client connected to.
    pub local: SocketAddr,
    pub listener: Arc<ListenerConfig>,
}

/// A handler's reply to the client.
#[derive(Debug)]
pub(crate) enum Reply {
    /// A whole frame.
    Frame(Bytes),
    /// A whole frame with record bytes that are still in files.
    Parts(Vec<Part>),
}

/// Why the broker closes the connection instead of responding.
#[derive(Debug, Error)]
pub(crate) enum CloseReason {
    #[error("request body of {api} version {version}: {source}")]
    Malformed { api: Api, version: i16, source: DecodeError },
    #[error("{api} is not served here")]
    NotServed { api: Api },
    #[error("the answer to {api} cannot be written: {source}")]
    Unwritable { api: Api, source: EncodeFrameError },
    /// With acks=0, closing is the only way to report an error, as in Kafka.
    #[error("a produce request with acks=0 failed: {reason}")]
    Unacknowledged { reason: String },
}

impl RequestContext {
    pub(crate) fn version(&self) -> i16 {
        self.header.api_version
    }

    /// Empty if the client gave none.
    pub(crate) fn client_id(&self) -> &str {
        self.header.client_id.as_deref().unwrap_or_default()
    }

    /// As Kafka shows hosts of members: `/127.0.0.1`.
    pub(crate) fn client_host(&self) -> String {
        format!("/{}", self.connection.peer.ip().to_canonical())
    }

    pub(crate) fn deleter(&self) -> thalweg_proto::v1::Deleter {
        thalweg_proto::v1::Deleter { principal: self.caller().principal.clone(), host: self.client_host() }
    }

    pub(crate) fn decode<M: Message>(&self, body: &Bytes) -> Result<M, CloseReason> {
        let mut reader = Reader::with_memory_limit(body.clone(), decoded_bytes_max(body.len()))
            .with_flattened_limit(FLATTENED_BYTES_MAX)
            .with_string_limit(string_bytes_max(M::API, body))
            .with_lossy_strings();
        M::decode(&mut reader, self.version()).map_err(|source| CloseReason::Malformed {
            api: self.header.api,
            version: self.version(),
            source,
        })
    }

    pub(crate) fn encode<M: Message>(&self, mut response: M) -> Result<Reply, CloseReason> {
        response.shorten_fields();
        error_codes::adapt(&mut response, self.version());
        let mut out = BytesMut::new();
        header::encode_response(&mut out, self.version(), self.header.correlation_id, &response)
            .map_err(|source| CloseReason::Unwritable { api: self.header.api, source })?;
        Ok(Reply::Frame(out.freeze()))
    }
}

/// The question of an Inspect request, whose code is the first byte of its body.
pub(super) fn question_of(body: &[u8]) -> Option<Question> {
    body.first().and_then(|code| Question::from_code(i8::from_be_bytes([*code])))
}

/// Some documents of Inspect list partitions, topics or certificates. Those of compaction and pauses are parsed before the caller is authorized.
fn string_bytes_max(key: Api, body: &[u8]) -> usize {
    if key != Api::Inspect {
        return STRING_BYTES_MAX;
    }
    match question_of(body) {
        Some(Question::Order) => 64 << 20,
        Some(
            Question::Compaction
            | Question::FirstRecords
            | Question::FollowerLease
            | Question::LinkOrder
            | Question::LoginOffer
            | Question::ChangePause,
        ) => 4 << 20,
        Some(_) | None => STRING_BYTES_MAX,
    }
}

/// Handlers copy a topic or group name for each partition or member. This allows 269,000 partitions under the longest topic name.
const FLATTENED_BYTES_MAX: usize = 64 << 20;

/// How much memory a request of `body_bytes` may take once decoded (decisions/0001).
///
/// A name of three letters takes about ten times its size on the wire. The first 2 MiB, some 200,000 names, get room for that.
fn decoded_bytes_max(body_bytes: usize) -> usize {
    (64 << 10) + 4 * body_bytes + 16 * body_bytes.min(2 << 20)
}
