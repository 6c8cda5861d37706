//! The bytes of commands and records in the Raft log and its transport, the store, snapshots, backups and the feed.
//!
//! The enums of `thalweg.v1` lack the kinds with field numbers above 200, here called *added*. Level 12 stores such a kind in a
//! *carrier*: an `InitCluster` or an `AcceptedLoss` whose id is [`MARKER`] followed by the kind's field, with 200 taken off its
//! number. Real ids have 16 bytes, so none has that prefix. From level 13 on, every kind is stored under its own number.
//!
//! Readers accept both forms, because raising the level rewrites nothing. The feed is a released gRPC contract, so it uses
//! carriers at every level.

#[cfg(test)]
mod tests;

use bytes::Bytes;
use prost::encoding::{WireType, decode_varint, encode_key, encode_varint, uint32};
use prost::{DecodeError, Message};

use super::{Command, CommandBatch, Record, command, generated, record};
use crate::v1;

impl CommandBatch {
    /// The bytes for a cluster at `cluster_level` of `thalweg.version`.
    pub fn encode_at(&self, cluster_level: u32) -> Vec<u8> {
        let CommandBatch { time_ms, seed_high, seed_low, default_min_isr, ref commands } = *self;
        let header = generated::CommandBatch { time_ms, seed_high, seed_low, default_min_isr, commands: Vec::new() };
        let mut out = header.encode_to_vec();
        for command in commands {
            let added =
                command.kind.as_ref().filter(|kind| cluster_level < crate::LEVEL_OF_OWN_NAMES && kind.is_added());
            let carrier = added.map(|kind| command::Kind::InitCluster(kind.carrier()));
            let kind = carrier.as_ref().or(command.kind.as_ref());
            let length = command_length(command.level, kind);
            encode_key(COMMANDS_FIELD, WireType::LengthDelimited, &mut out);
            encode_varint(length as u64, &mut out);
            out.reserve(length);
            if command.level != 0 {
                uint32::encode(LEVEL_FIELD, &command.level, &mut out);
            }
            if let Some(kind) = kind {
                kind.encode(&mut out);
            }
        }
        // The log's cache keeps these bytes and counts only their length.
        out.shrink_to_fit();
        out
    }

    /// Reads the form of any level. The result shares no memory with `bytes`.
    ///
    /// # Errors
    /// The bytes are damaged or not ours.
    pub fn decode(bytes: &[u8]) -> Result<CommandBatch, DecodeError> {
        let generated::CommandBatch { time_ms, seed_high, seed_low, default_min_isr, commands } =
            generated::CommandBatch::decode(bytes)?;
        let unwrapped = |stored: generated::Command| Command {
            level: stored.level,
            kind: stored.kind.map(command::Kind::unwrapped),
        };
        Ok(CommandBatch {
            time_ms,
            seed_high,
            seed_low,
            default_min_isr,
            commands: commands.into_iter().map(unwrapped).collect(),
        })
    }
}

impl Command {
    /// In bytes, from level 13 on. A carrier adds fewer than 30.
    pub fn encoded_len(&self) -> usize {
        command_length(self.level, self.kind.as_ref())
    }
}

fn command_length(level: u32, kind: Option<&command::Kind>) -> usize {
    let level_length = if level == 0 { 0 } else { uint32::encoded_len(LEVEL_FIELD, &level) };
    level_length + kind.map_or(0, command::Kind::encoded_len)
}

impl Record {
    /// The bytes for a cluster at `cluster_level` of `thalweg.version`.
    pub fn encode_at(&self, cluster_level: u32) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.kind.as_ref().map_or(0, record::Kind::encoded_len));
        self.encode_into(cluster_level, &mut out);
        out
    }

    /// As [`Record::encode_at`], appending to `out`.
    pub fn encode_into(&self, cluster_level: u32, out: &mut Vec<u8>) {
        match &self.kind {
            Some(kind) if cluster_level < crate::LEVEL_OF_OWN_NAMES && kind.is_added() => {
                record::Kind::AcceptedLoss(kind.carrier()).encode(out)
            }
            Some(kind) => kind.encode(out),
            None => {}
        }
    }

    /// Reads the form of any level.
    ///
    /// # Errors
    /// The bytes are damaged or not ours.
    pub fn decode(bytes: &[u8]) -> Result<Record, DecodeError> {
        Ok(Record { kind: generated::Record::decode(bytes)?.kind.map(record::Kind::unwrapped) })
    }
}

impl From<v1::Command> for Command {
    fn from(command: v1::Command) -> Self {
        Command { level: command.level, kind: command.kind.map(Into::into) }
    }
}

impl From<Command> for v1::Command {
    fn from(command: Command) -> Self {
        v1::Command { level: command.level, kind: command.kind.map(Into::into) }
    }
}

impl From<v1::Record> for Record {
    fn from(record: v1::Record) -> Self {
        Record { kind: record.kind.map(Into::into) }
    }
}

impl From<Record> for v1::Record {
    fn from(record: Record) -> Self {
        v1::Record { kind: record.kind.map(Into::into) }
    }
}

impl command::Kind {
    fn carrier(&self) -> v1::InitCluster {
        let mut field = Vec::with_capacity(self.encoded_len());
        self.encode(&mut field);
        v1::InitCluster { cluster_id: carrier_id(&field), features: Vec::new() }
    }

    /// A carrier of an unknown kind stays as it is.
    fn unwrapped(self) -> Self {
        let Self::InitCluster(carrier) = &self else { return self };
        carried::<generated::Command>(&carrier.cluster_id).and_then(|command| command.kind).unwrap_or(self)
    }
}

impl record::Kind {
    fn carrier(&self) -> v1::AcceptedLossRecord {
        let mut field = Vec::with_capacity(self.encoded_len());
        self.encode(&mut field);
        v1::AcceptedLossRecord { topic_id: carrier_id(&field), ..Default::default() }
    }

    /// A carrier of an unknown kind stays as it is, and replaying it fails on its topic id.
    fn unwrapped(self) -> Self {
        let Self::AcceptedLoss(carrier) = &self else { return self };
        carried::<generated::Record>(&carrier.topic_id).and_then(|record| record.kind).unwrap_or(self)
    }
}

/// `field` is an encoded added kind.
fn carrier_id(mut field: &[u8]) -> Bytes {
    let key = decode_varint(&mut field).expect("an encoded field starts with its key");
    let mut id = MARKER.to_vec();
    encode_varint(key.checked_sub(KEY_SHIFT).expect("added kinds have numbers above 200"), &mut id);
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

/// Converts between a complete enum and that of `thalweg.v1`, given the latter's variants. These lists never grow.
macro_rules! released_kinds {
    ($module:ident, carrier $carrier:ident: $($variant:ident)*) => {
        impl $module::Kind {
            fn is_added(&self) -> bool {
                !matches!(self, $(Self::$variant(_))|*)
            }
        }

        impl From<v1::$module::Kind> for $module::Kind {
            fn from(released: v1::$module::Kind) -> Self {
                Self::unwrapped(match released {
                    $(v1::$module::Kind::$variant(message) => Self::$variant(message),)*
                })
            }
        }

        impl From<$module::Kind> for v1::$module::Kind {
            fn from(kind: $module::Kind) -> Self {
                match kind {
                    $($module::Kind::$variant(message) => Self::$variant(message),)*
                    added => Self::$carrier(added.carrier()),
                }
            }
        }
    };
}

released_kinds! {
    command, carrier InitCluster:
    InitCluster VerifyHash RegisterBroker FenceBroker UnfenceBroker BeginShutdown CreateTopics DeleteTopics
    CreatePartitions AlterConfigs AllocateProducerIds SaveGeneration SaveAssignment CommitOffsets DeleteGroup
    DeleteOffsets ExpireOffsets ReplaceMember AlterIsr AdmitCoordinator ReadmitCoordinator AdoptLogs RetireCoordinator
    ElectLeaders TakeOffline ReportResources AlterReassignments StartPlan EndPlan MarkBroker UnregisterBroker RaiseLevel
    CreateToken RevokeToken AdmitNode OfferCoordinator MarkSynced WithdrawReplicas ElectReplica Share
    ChangeConsumerGroup ExpireUnsubscribed Transaction AlterSecurity RevokeCertificates
}

released_kinds! {
    record, carrier AcceptedLoss:
    Cluster Feature Broker BrokerRemoved Topic TopicRemoved Partition Config ProducerIds Group GroupRemoved Offset
    OffsetRemoved Coordinator Plan PlanRemoved Token TokenRemoved NodeIds Recovery AcceptedLoss ConsumerGroup
    ConsumerMember ConsumerSubscription TransactionalId TransactionalIdRemoved TransactionPartition StagedOffset
    ShareGroup ShareMember SharePartition Acl ScramCredential DecoyKey Revocation Quota
}

const MARKER: &[u8] = b"thalweg.extension";
/// 200 field numbers. The low three bits of a protobuf key hold the wire type.
const KEY_SHIFT: u64 = 200 << 3;
/// Of `CommandBatch.commands`.
const COMMANDS_FIELD: u32 = 5;
/// Of `Command.level`.
const LEVEL_FIELD: u32 = 1;
