//! The released shapes of API keys, headers and Inspect kinds, for outside programs. The product uses [`Api`] and [`Question`].

use std::fmt;
use std::ops::RangeInclusive;

use bytes::{Bytes, BytesMut};
use thalweg_model::ErrorCode;
use thiserror::Error;

use crate::Api;
use crate::codec::{DecodeError, FieldSpec, Reader};
use crate::error::ToErrorCode;
use crate::header::{self, Header, HeaderError};
use crate::messages::{self, MessageSpec, TranscodeError};

/// The Kafka APIs that were added after [`ApiKey`] was released.
pub mod extended_api {
    pub use super::ExtendedApiKey;
}

macro_rules! released_keys {
    ($($name:ident = $code:literal,)+) => {
        /// A Kafka API of release 0.2.0.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(i16)]
        pub enum ApiKey {
            $($name = $code,)+
        }

        impl ApiKey {
            /// Every key, ascending.
            pub const ALL: &[ApiKey] = &[$(ApiKey::$name),+];

            const fn api(self) -> Api {
                match self {
                    $(ApiKey::$name => Api::$name,)+
                }
            }
        }

        impl Api {
            /// The key that released types hold. A later API gets a carrier, whose header is flexible in every version.
            pub const fn released_key(self) -> ApiKey {
                match self {
                    $(Api::$name => ApiKey::$name,)+
                    Api::StreamsGroupHeartbeat => ApiKey::ConsumerGroupHeartbeat,
                    Api::StreamsGroupDescribe => ApiKey::ConsumerGroupDescribe,
                }
            }
        }
    };
}

released_keys! {
    Produce = 0, Fetch = 1, ListOffsets = 2, Metadata = 3, OffsetCommit = 8, OffsetFetch = 9, FindCoordinator = 10,
    JoinGroup = 11, Heartbeat = 12, LeaveGroup = 13, SyncGroup = 14, DescribeGroups = 15, ListGroups = 16,
    SaslHandshake = 17, ApiVersions = 18, CreateTopics = 19, DeleteTopics = 20, DeleteRecords = 21, InitProducerId = 22,
    OffsetForLeaderEpoch = 23, AddPartitionsToTxn = 24, AddOffsetsToTxn = 25, EndTxn = 26, WriteTxnMarkers = 27,
    TxnOffsetCommit = 28, DescribeAcls = 29, CreateAcls = 30, DeleteAcls = 31, DescribeConfigs = 32, AlterConfigs = 33,
    AlterReplicaLogDirs = 34, DescribeLogDirs = 35, SaslAuthenticate = 36, CreatePartitions = 37, DeleteGroups = 42,
    ElectLeaders = 43, IncrementalAlterConfigs = 44, AlterPartitionReassignments = 45, ListPartitionReassignments = 46,
    OffsetDelete = 47, DescribeClientQuotas = 48, AlterClientQuotas = 49, DescribeUserScramCredentials = 50,
    AlterUserScramCredentials = 51, DescribeQuorum = 55, UpdateFeatures = 57, DescribeCluster = 60,
    DescribeProducers = 61, UnregisterBroker = 64, DescribeTransactions = 65, ListTransactions = 66,
    ConsumerGroupHeartbeat = 68, ConsumerGroupDescribe = 69, ListConfigResources = 74, DescribeTopicPartitions = 75,
    ShareGroupHeartbeat = 76, ShareGroupDescribe = 77, ShareFetch = 78, ShareAcknowledge = 79,
    DescribeShareGroupOffsets = 90, AlterShareGroupOffsets = 91, DeleteShareGroupOffsets = 92, Inspect = 1000,
}

impl ApiKey {
    /// `None` for a key that is not in this enum.
    pub fn from_code(code: i16) -> Option<ApiKey> {
        Api::from_code(code).map(Api::released_key).filter(|key| key.code() == code)
    }

    pub fn code(self) -> i16 {
        self.api().code()
    }

    pub fn name(self) -> &'static str {
        self.api().name()
    }

    pub fn known_versions(self) -> RangeInclusive<i16> {
        self.api().versions()
    }

    pub fn flexible_from(self) -> i16 {
        self.api().flexible_from()
    }

    pub fn advertised_versions(self) -> Option<RangeInclusive<i16>> {
        Some(self.api().versions())
    }

    pub fn accepted_versions(self) -> Option<RangeInclusive<i16>> {
        Some(self.api().versions())
    }

    pub fn accepts(self, version: i16) -> bool {
        self.api().accepts(version)
    }

    pub fn is_private(self) -> bool {
        self.api().is_private()
    }

    pub fn is_flexible(self, version: i16) -> bool {
        self.api().is_flexible(version)
    }

    pub fn request_header_version(self, version: i16) -> i16 {
        self.api().request_header_version(version)
    }

    pub fn response_header_version(self, version: i16) -> i16 {
        self.api().response_header_version(version)
    }
}

impl fmt::Display for ApiKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl From<ApiKey> for Api {
    fn from(key: ApiKey) -> Api {
        key.api()
    }
}

impl Api {
    pub(crate) const fn of_released(key: ApiKey, extended: Option<ExtendedApiKey>) -> Api {
        match extended {
            Some(extended) => extended.api(),
            None => key.api(),
        }
    }

    pub(crate) const fn extended_key(self) -> Option<ExtendedApiKey> {
        match self {
            Api::StreamsGroupHeartbeat => Some(ExtendedApiKey::StreamsGroupHeartbeat),
            Api::StreamsGroupDescribe => Some(ExtendedApiKey::StreamsGroupDescribe),
            _ => None,
        }
    }
}

/// A Kafka API that [`ApiKey`] does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
#[repr(i16)]
pub enum ExtendedApiKey {
    StreamsGroupHeartbeat = 88,
    StreamsGroupDescribe = 89,
}

impl ExtendedApiKey {
    /// Every key, ascending.
    pub const ALL: &[ExtendedApiKey] = &[ExtendedApiKey::StreamsGroupHeartbeat, ExtendedApiKey::StreamsGroupDescribe];

    /// `None` for a key that is not in this enum.
    pub fn from_code(code: i16) -> Option<ExtendedApiKey> {
        ExtendedApiKey::ALL.iter().copied().find(|key| key.code() == code)
    }

    /// The number on the wire.
    pub const fn code(self) -> i16 {
        self as i16
    }

    /// Kafka's name.
    pub const fn name(self) -> &'static str {
        self.api().name()
    }

    /// The versions that can be read and written, and that the broker serves: Kafka 4.4's.
    pub const fn versions(self) -> RangeInclusive<i16> {
        self.api().versions()
    }

    /// The key that stands in for this one in released types. Both have the same header format in every version.
    pub const fn carrier(self) -> ApiKey {
        self.api().released_key()
    }

    const fn api(self) -> Api {
        match self {
            ExtendedApiKey::StreamsGroupHeartbeat => Api::StreamsGroupHeartbeat,
            ExtendedApiKey::StreamsGroupDescribe => Api::StreamsGroupDescribe,
        }
    }
}

impl fmt::Display for ExtendedApiKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A request's API and version, and its sender.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestHeader {
    pub api_key: ApiKey,
    pub api_version: i16,
    /// Chosen by the client; the answer repeats it.
    pub correlation_id: i32,
    /// A label, not an identity. Bytes that are no UTF-8 are replaced, as Kafka does.
    pub client_id: Option<String>,
}

/// Why a request cannot be answered in its own form. The peer's fault.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RequestError {
    #[error("unknown api key {api_key} (version {api_version})")]
    UnknownApi { api_key: i16, api_version: i16, correlation_id: i32 },
    /// For ApiVersions answer error 35 in version 0, for any other API close the connection (KIP-511).
    #[error("{api_key} version {api_version} is not served")]
    UnsupportedVersion { api_key: ApiKey, api_version: i16, correlation_id: i32 },
    #[error("request header: {0}")]
    Malformed(#[from] DecodeError),
}

impl ToErrorCode for RequestError {
    fn error_code(&self) -> ErrorCode {
        match self {
            RequestError::UnknownApi { .. } | RequestError::Malformed(_) => ErrorCode::InvalidRequest,
            RequestError::UnsupportedVersion { .. } => ErrorCode::UnsupportedVersion,
        }
    }
}

/// Reads the header of a request for the broker; the body that follows comes back unread, as a slice of `frame`.
///
/// # Errors
/// The version is outside [`ApiKey::accepted_versions`], the key is not an [`ApiKey`], or the header is cut short.
pub fn decode_request_header(frame: &Bytes) -> Result<(RequestHeader, Bytes), RequestError> {
    decode_known(frame, |code, _| ApiKey::from_code(code).is_some())
}

/// As [`decode_request_header`], for a frame that begins with `key`. The header holds the key's carrier.
///
/// # Errors
/// [`RequestError::UnknownApi`] for another key, or a version outside [`ExtendedApiKey::versions`]; or the header is cut short.
pub fn decode_extended_request_header(
    frame: &Bytes,
    key: ExtendedApiKey,
) -> Result<(RequestHeader, Bytes), RequestError> {
    decode_known(frame, |code, version| key.code() == code && key.versions().contains(&version))
}

/// `is_known` gets the key's code and the version.
fn decode_known(frame: &Bytes, is_known: impl Fn(i16, i16) -> bool) -> Result<(RequestHeader, Bytes), RequestError> {
    let mut reader = Reader::new(frame.clone());
    if let (Ok(api_key), Ok(api_version), Ok(correlation_id)) = (reader.i16(), reader.i16(), reader.i32())
        && !is_known(api_key, api_version)
    {
        return Err(RequestError::UnknownApi { api_key, api_version, correlation_id });
    }
    match header::read_request_header(frame) {
        Ok((Header { api, api_version, correlation_id, client_id }, body)) => {
            Ok((RequestHeader { api_key: api.released_key(), api_version, correlation_id, client_id }, body))
        }
        Err(HeaderError::UnknownApi { api_key, api_version, correlation_id }) => {
            Err(RequestError::UnknownApi { api_key, api_version, correlation_id })
        }
        Err(HeaderError::UnsupportedVersion { api, api_version, correlation_id }) => {
            Err(RequestError::UnsupportedVersion { api_key: api.released_key(), api_version, correlation_id })
        }
        Err(HeaderError::Malformed(error)) => Err(RequestError::Malformed(error)),
    }
}

/// Appends a response header.
pub fn encode_response_header(out: &mut BytesMut, key: ApiKey, version: i16, correlation_id: i32) {
    header::write_response_header(out, key.api(), version, correlation_id);
}

/// Reads a response header; returns the correlation id and the body. For clients.
///
/// # Errors
/// The server's fault: cut short.
pub fn decode_response_header(frame: &Bytes, key: ApiKey, version: i16) -> Result<(i32, Bytes), DecodeError> {
    header::read_response_header(frame, key.api(), version)
}

/// One message as data: for tests, fuzzers and dumps that go over all of them.
#[derive(Clone, Copy)]
pub struct MessageInfo {
    pub key: ApiKey,
    pub name: &'static str,
    pub is_request: bool,
    pub version_min: i16,
    pub version_max: i16,
    pub flexible_from: i16,
    pub fields: fn() -> Vec<FieldSpec>,
    /// Reads a body and drops it.
    pub decode: fn(&Bytes, i16) -> Result<(), DecodeError>,
    /// Reads a body and writes it again in the same version.
    pub transcode: fn(&Bytes, i16) -> Result<Bytes, TranscodeError>,
    /// Reads a body; for people.
    pub describe: fn(&Bytes, i16) -> Result<String, DecodeError>,
}

/// Every message of an [`ApiKey`], by key, request before response.
pub fn all() -> Vec<MessageInfo> {
    messages::specs().iter().filter(|spec| ApiKey::from_code(spec.api.code()).is_some()).map(message_info).collect()
}

/// As [`all`], for the extended keys. [`MessageInfo::key`] is the carrier.
pub fn extended() -> Vec<(ExtendedApiKey, MessageInfo)> {
    messages::specs().iter().filter_map(|spec| Some((spec.api.extended_key()?, message_info(spec)))).collect()
}

fn message_info(spec: &MessageSpec) -> MessageInfo {
    MessageInfo {
        key: spec.api.released_key(),
        name: spec.name,
        is_request: spec.is_request,
        version_min: spec.version_min,
        version_max: spec.version_max,
        flexible_from: spec.flexible_from,
        fields: spec.fields,
        decode: spec.decode,
        transcode: spec.transcode,
        describe: spec.describe,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::header::encode_request;

    #[test]
    fn a_released_key_has_the_code_and_the_messages_of_its_api() {
        for &key in ApiKey::ALL {
            assert_eq!((key.code(), ApiKey::from_code(key as i16)), (key as i16, Some(key)));
            assert_eq!(all().iter().filter(|info| info.key == key).count(), 2, "{key}");
        }
    }

    #[test]
    fn the_keys_agree_with_the_messages_and_their_carriers() {
        let extended = messages::extended();
        assert_eq!(extended.len(), 2 * ExtendedApiKey::ALL.len());
        for (key, info) in extended {
            assert_eq!((ExtendedApiKey::from_code(key.code()), ApiKey::from_code(key.code())), (Some(key), None));
            assert!(info.name.starts_with(key.name()), "{key}");
            assert_eq!(info.version_min..=info.version_max, key.versions(), "{key}");
            assert_eq!((info.key, info.flexible_from), (key.carrier(), key.carrier().flexible_from()), "{key}");
        }
    }

    #[test]
    fn an_extended_request_has_its_own_key_on_the_wire_and_its_own_entry_point() {
        let mut out = BytesMut::new();
        encode_request(&mut out, 1, 7, Some("c"), &crate::messages::StreamsGroupDescribeRequest::default()).unwrap();
        let mut frame = out.split_off(4);
        let unknown = |api_version| Err(RequestError::UnknownApi { api_key: 89, api_version, correlation_id: 7 });
        let read = |frame: &[u8], key| decode_extended_request_header(&Bytes::copy_from_slice(frame), key);
        let (decoded, _) = read(&frame, ExtendedApiKey::StreamsGroupDescribe).unwrap();
        assert_eq!((decoded.api_key, decoded.client_id.as_deref()), (ApiKey::ConsumerGroupDescribe, Some("c")));
        assert_eq!(decode_request_header(&frame.clone().freeze()), unknown(1));
        assert_eq!(read(&frame, ExtendedApiKey::StreamsGroupHeartbeat), unknown(1));
        frame[3] = 2;
        assert_eq!(read(&frame, ExtendedApiKey::StreamsGroupDescribe), unknown(2));
    }
}
