//! The bytes of commands and records in the Raft log and its transport, the store, snapshots, backups and the feed. They depend on
//! the feature level, so stored ones are written by `encode_at` and never by `prost::Message`.
//!
//! Level 12 stores a kind with a field number above 200 in a *carrier*: an `InitCluster` or an `AcceptedLoss` whose id is
//! [`MARKER`] followed by the kind's field, with 200 taken off its number. Real ids have 16 bytes, so none has that prefix. From
//! level 13 on, every kind is stored under its own number. Readers accept both forms, because raising the level rewrites nothing.

#[cfg(test)]
mod tests;

use bytes::Bytes;
use prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint, skip_field, uint32,
};
use prost::{DecodeError, Message};

use crate::LEVEL_OF_OWN_NAMES;
use crate::v1::{AcceptedLossRecord, Command, CommandBatch, InitCluster, Record, command, record};

impl CommandBatch {
    /// The bytes for a cluster at `cluster_level` of `thalweg.version`.
    pub fn encode_at(&self, cluster_level: u32) -> Vec<u8> {
        let mut out = CommandBatch { commands: Vec::new(), ..*self }.encode_to_vec();
        for command in &self.commands {
            let carried = command.kind.as_ref().filter(|kind| cluster_level < LEVEL_OF_OWN_NAMES && kind.has_carrier());
            let carrier = carried.map(|kind| Command { level: command.level, kind: Some(kind.carrier()) });
            let command = carrier.as_ref().unwrap_or(command);
            let length = command.encoded_len();
            encode_key(COMMANDS_FIELD, WireType::LengthDelimited, &mut out);
            encode_varint(length as u64, &mut out);
            out.reserve(length);
            if command.level != 0 {
                uint32::encode(LEVEL_FIELD, &command.level, &mut out);
            }
            if let Some(kind) = &command.kind {
                kind.write(&mut out);
            }
        }
        // The log's cache keeps these bytes and counts only their length.
        out.shrink_to_fit();
        out
    }

    /// Reads the form of any level, unlike the `Message::decode` that it shadows. The result shares no memory with `bytes`.
    ///
    /// # Errors
    /// The bytes are damaged or not ours.
    pub fn decode(bytes: &[u8]) -> Result<CommandBatch, DecodeError> {
        let mut batch = <CommandBatch as Message>::decode(bytes)?;
        for command in &mut batch.commands {
            command.kind = command.kind.take().map(command::Kind::unwrapped);
        }
        Ok(batch)
    }
}

impl Record {
    /// The bytes for a cluster at `cluster_level` of `thalweg.version`.
    pub fn encode_at(&self, cluster_level: u32) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.encoded_len());
        self.encode_into(cluster_level, &mut out);
        out
    }

    /// As [`Record::encode_at`], appending to `out`.
    pub fn encode_into(&self, cluster_level: u32, out: &mut Vec<u8>) {
        match &self.kind {
            Some(kind) if cluster_level < LEVEL_OF_OWN_NAMES && kind.has_carrier() => kind.carrier().write(out),
            Some(kind) => kind.write(out),
            None => {}
        }
    }

    /// Reads the form of any level, unlike the `Message::decode` that it shadows.
    ///
    /// # Errors
    /// The bytes are damaged or not ours.
    pub fn decode(bytes: &[u8]) -> Result<Record, DecodeError> {
        Ok(Record { kind: <Record as Message>::decode(bytes)?.kind.map(record::Kind::unwrapped) })
    }

    /// The form that the feed sends at every level, because brokers of release 0.7.0 read no other.
    /// [`record::Kind::unwrapped`] reverses it.
    #[must_use]
    pub fn wrapped(self) -> Record {
        Record { kind: self.kind.map(|kind| if kind.has_carrier() { kind.carrier() } else { kind }) }
    }
}

impl command::Kind {
    /// This list never grows.
    fn has_carrier(&self) -> bool {
        matches!(
            self,
            Self::ExpireShareGroups(_)
                | Self::ReportDrained(_)
                | Self::CommitHeads(_)
                | Self::ClaimBucket(_)
                | Self::ForgetTopics(_)
                | Self::StartAutomaticPlan(_)
                | Self::MarkSlow(_)
                | Self::ChangeLink(_)
                | Self::ChangeStreamsGroup(_)
                | Self::ChangePause(_)
                | Self::ChangeLimit(_)
                | Self::MarkLimit(_)
                | Self::ChangeSchemas(_)
        )
    }

    fn write(&self, out: &mut Vec<u8>) {
        let start = out.len();
        self.encode(out);
        if matches!(self, Self::ChangeLink(_)) {
            sort_fields(&mut out[start..]).expect("prost reads what it wrote");
        }
    }

    fn carrier(&self) -> Self {
        let mut field = Vec::with_capacity(self.encoded_len());
        self.write(&mut field);
        Self::InitCluster(InitCluster { cluster_id: carrier_id(&field), features: Vec::new() })
    }

    /// A carrier of an unknown kind stays as it is.
    fn unwrapped(self) -> Self {
        let Self::InitCluster(carrier) = &self else { return self };
        carried::<Command>(&carrier.cluster_id).and_then(|command| command.kind).unwrap_or(self)
    }
}

impl record::Kind {
    /// This list never grows.
    fn has_carrier(&self) -> bool {
        matches!(
            self,
            Self::DeletedTopic(_)
                | Self::BucketHead(_)
                | Self::Bucket(_)
                | Self::BucketTopic(_)
                | Self::AutomaticPlans(_)
                | Self::Link(_)
                | Self::LinkedTopic(_)
                | Self::LinkedPartition(_)
                | Self::LinkedGroup(_)
                | Self::LinkedItem(_)
                | Self::Streams(_)
                | Self::GroupPause(_)
                | Self::GroupReset(_)
                | Self::Limit(_)
                | Self::SchemaEntry(_)
                | Self::SchemaHead(_)
        )
    }

    fn write(&self, out: &mut Vec<u8>) {
        let start = out.len();
        self.encode(out);
        if matches!(self, Self::LinkedItem(_)) {
            sort_fields(&mut out[start..]).expect("prost reads what it wrote");
        }
    }

    fn carrier(&self) -> Self {
        let mut field = Vec::with_capacity(self.encoded_len());
        self.write(&mut field);
        Self::AcceptedLoss(AcceptedLossRecord { topic_id: carrier_id(&field), ..Default::default() })
    }

    /// The kind that a carrier holds. Any other kind stays as it is, and so does a carrier of an unknown kind, whose replay then
    /// fails on its topic id.
    #[must_use]
    pub fn unwrapped(self) -> Self {
        let Self::AcceptedLoss(carrier) = &self else { return self };
        carried::<Record>(&carrier.topic_id).and_then(|record| record.kind).unwrap_or(self)
    }
}

/// Sorts the fields of the message in an encoded `kind` by their numbers.
///
/// Every release stores fields in that order, and the state hash covers it. prost writes a `oneof` at the place of its lowest
/// number, which differs where another field's number lies among those of the `oneof`.
fn sort_fields(kind: &mut [u8]) -> Result<(), DecodeError> {
    let mut rest = &*kind;
    decode_key(&mut rest)?;
    decode_varint(&mut rest)?;
    let start = kind.len() - rest.len();
    let mut fields = Vec::new();
    while !rest.is_empty() {
        let field = rest;
        let (number, wire_type) = decode_key(&mut rest)?;
        skip_field(wire_type, number, &mut rest, DecodeContext::default())?;
        fields.push((number, &field[..field.len() - rest.len()]));
    }
    fields.sort_by_key(|(number, _)| *number);
    let sorted = Vec::from_iter(fields.into_iter().map(|(_, field)| field)).concat();
    kind[start..].copy_from_slice(&sorted);
    Ok(())
}

/// `field` is an encoded kind.
fn carrier_id(mut field: &[u8]) -> Bytes {
    let key = decode_varint(&mut field).expect("an encoded field starts with its key");
    let mut id = MARKER.to_vec();
    encode_varint(key.checked_sub(KEY_SHIFT).expect("carried kinds have numbers above 200"), &mut id);
    id.extend_from_slice(field);
    id.into()
}

/// `None` for a real id, and for damaged contents.
fn carried<M: Message + Default>(id: &[u8]) -> Option<M> {
    let mut rest = id.strip_prefix(MARKER)?;
    let mut field = Vec::with_capacity(id.len());
    encode_varint(decode_varint(&mut rest).ok()?.checked_add(KEY_SHIFT)?, &mut field);
    field.extend_from_slice(rest);
    M::decode(&field[..]).ok()
}

const MARKER: &[u8] = b"thalweg.extension";
/// 200 field numbers. The low three bits of a protobuf key hold the wire type.
const KEY_SHIFT: u64 = 200 << 3;
/// Of `CommandBatch.commands`.
const COMMANDS_FIELD: u32 = 5;
/// Of `Command.level`.
const LEVEL_FIELD: u32 = 1;
