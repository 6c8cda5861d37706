//! The gRPC headers that tie a forwarded request to its broker's fencing. Earlier releases ignore them.

use tonic::codegen::http::{HeaderMap, HeaderValue};
use tonic::metadata::MetadataMap;

/// What a broker knew of its own fencing when it accepted a client's connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stamp {
    pub broker_id: i32,
    /// `BrokerRecord.fencing_index`.
    pub fencing_index: u64,
}

impl Stamp {
    pub fn write(self, headers: &mut HeaderMap) {
        let text = format!("{}@{}", self.broker_id, self.fencing_index);
        headers.insert(STAMP, HeaderValue::try_from(text).expect("numbers are valid in a header"));
    }

    /// `None` for a node's own call, and for any call of an earlier release.
    pub fn read(headers: &HeaderMap) -> Option<Stamp> {
        let (id, index) = headers.get(STAMP)?.to_str().ok()?.split_once('@')?;
        Some(Stamp { broker_id: id.parse().ok()?, fencing_index: index.parse().ok()? })
    }
}

/// Tells a broker the index for new stamps, in the response to its heartbeat or in the refusal of a stamp.
pub fn write_fencing_index(metadata: &mut MetadataMap, index: u64) {
    metadata.insert(FENCING_INDEX, index.into());
}

pub fn read_fencing_index(metadata: &MetadataMap) -> Option<u64> {
    metadata.get(FENCING_INDEX)?.to_str().ok()?.parse().ok()
}

const STAMP: &str = "thalweg-stamp";
const FENCING_INDEX: &str = "thalweg-fencing-index";
