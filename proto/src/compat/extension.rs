//! The commands and records of level 12 as release 0.3.0 reads and writes them. The tests of the codec compare it with this.
//!
//! A command is an `InitCluster` and a record an `AcceptedLoss` whose id field holds [`MARKER`] and then the encoded extension. Real
//! ids have 16 bytes, so no id has that prefix.

use bytes::Bytes;
use prost::Message;

pub use crate::v1::command_extension::Kind as ExtendedCommand;
pub use crate::v1::record_extension::Kind as ExtendedRecord;
use crate::v1::{AcceptedLossRecord, CommandExtension, InitCluster, RecordExtension, command, record};

impl ExtendedCommand {
    /// `None` for a released kind, and for an extension that this version does not know.
    pub fn of(kind: &command::Kind) -> Option<ExtendedCommand> {
        let command::Kind::InitCluster(carrier) = kind else { return None };
        decode::<CommandExtension>(&carrier.cluster_id)?.kind
    }

    pub fn into_kind(self) -> command::Kind {
        let cluster_id = encode(&CommandExtension { kind: Some(self) });
        command::Kind::InitCluster(InitCluster { cluster_id, features: Vec::new() })
    }
}

impl ExtendedRecord {
    /// `None` for a released kind, and for an extension that this version does not know. Replaying the latter fails on its topic id.
    pub fn of(kind: &record::Kind) -> Option<ExtendedRecord> {
        let record::Kind::AcceptedLoss(carrier) = kind else { return None };
        decode::<RecordExtension>(&carrier.topic_id)?.kind
    }

    pub fn into_kind(self) -> record::Kind {
        let topic_id = encode(&RecordExtension { kind: Some(self) });
        record::Kind::AcceptedLoss(AcceptedLossRecord { topic_id, ..AcceptedLossRecord::default() })
    }
}

fn encode(message: &impl Message) -> Bytes {
    [MARKER, &message.encode_to_vec()].concat().into()
}

fn decode<M: Message + Default>(bytes: &[u8]) -> Option<M> {
    M::decode(bytes.strip_prefix(MARKER)?).ok()
}

const MARKER: &[u8] = b"thalweg.extension";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::{DeletedTopicRecord, ShareExpiry};

    #[test]
    fn an_extension_comes_back_from_its_carrier() {
        let command = ExtendedCommand::ExpireShareGroups(ShareExpiry { group_ids: vec!["g".into()], retention_ms: 5 });
        assert_eq!(ExtendedCommand::of(&command.clone().into_kind()), Some(command));
        let record = ExtendedRecord::DeletedTopic(DeletedTopicRecord::default());
        assert_eq!(ExtendedRecord::of(&record.clone().into_kind()), Some(record));
    }

    #[test]
    fn no_id_is_an_extension() {
        let id = Bytes::from_static(&MARKER[..16]);
        let init = InitCluster { cluster_id: id.clone(), features: Vec::new() };
        assert_eq!(ExtendedCommand::of(&command::Kind::InitCluster(init)), None);
        let loss = AcceptedLossRecord { topic_id: id, partition: 0, leader_epoch: 0 };
        assert_eq!(ExtendedRecord::of(&record::Kind::AcceptedLoss(loss)), None);
    }
}
