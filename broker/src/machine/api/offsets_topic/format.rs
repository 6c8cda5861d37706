//! Kafka's keys and values in `__consumer_offsets`, in the lowest versions that hold their fields, because older monitors skip the rest.
//!
//! Source: Kafka's schemas OffsetCommitKey, OffsetCommitValue, GroupMetadataKey and GroupMetadataValue.

use bytes::BufMut;
use thalweg_model::limits::{STRING_BYTES_MAX, prefix};
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{GroupRecord, OffsetRecord, Record};

/// A record of the topic.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub key: Vec<u8>,
    /// `None` is a tombstone.
    pub value: Option<Vec<u8>>,
}

/// `None` for a kind that the topic does not hold.
pub(crate) fn entry(record: &Record) -> Option<Entry> {
    let (key, value) = match record.kind.as_ref()? {
        Kind::Offset(one) => (offset_key(&one.group_id, &one.topic, one.partition), Some(offset_value(one))),
        Kind::OffsetRemoved(one) => (offset_key(&one.group_id, &one.topic, one.partition), None),
        Kind::Group(group) => (key(GROUP_KEY, &group.group_id), Some(group_value(group))),
        Kind::GroupRemoved(group) => (key(GROUP_KEY, &group.group_id), None),
        _ => return None,
    };
    Some(Entry { key, value })
}

/// Whether `key` is of a type that [`entry`] makes.
pub(crate) fn is_key(key: &[u8]) -> bool {
    [OFFSET_KEY, GROUP_KEY].iter().any(|version| key.starts_with(&version.to_be_bytes()))
}

fn key(version: i16, group_id: &str) -> Vec<u8> {
    let mut out = Vec::with_capacity(CAPACITY);
    out.put_i16(version);
    put_string(&mut out, group_id);
    out
}

fn offset_key(group_id: &str, topic: &str, partition: i32) -> Vec<u8> {
    let mut out = key(OFFSET_KEY, group_id);
    put_string(&mut out, topic);
    out.put_i32(partition);
    out
}

fn offset_value(offset: &OffsetRecord) -> Vec<u8> {
    let mut out = Vec::with_capacity(CAPACITY);
    out.put_i16(OFFSET_VALUE);
    out.put_i64(offset.offset);
    out.put_i32(offset.leader_epoch);
    put_string(&mut out, &offset.metadata);
    out.put_i64(offset.committed_at_ms);
    out
}

fn group_value(group: &GroupRecord) -> Vec<u8> {
    let is_static = group.members.iter().any(|member| member.instance_id.is_some());
    let mut out = Vec::new();
    out.put_i16(if is_static { STATIC_GROUP_VALUE } else { GROUP_VALUE });
    put_string(&mut out, &group.protocol_type);
    out.put_i32(group.generation_id);
    put_nullable(&mut out, group.protocol_name.as_deref());
    put_nullable(&mut out, group.leader_id.as_deref());
    if is_static {
        out.put_i64(group.changed_at_ms);
    }
    out.put_i32(group.members.len() as i32);
    for member in &group.members {
        put_string(&mut out, &member.member_id);
        if is_static {
            put_nullable(&mut out, member.instance_id.as_deref());
        }
        put_string(&mut out, &member.client_id);
        put_string(&mut out, &member.client_host);
        out.put_i32(member.rebalance_timeout_ms);
        out.put_i32(member.session_timeout_ms);
        for bytes in [member.protocols.first().map_or(&[][..], |protocol| &protocol.metadata), &member.assignment] {
            out.put_i32(bytes.len() as i32);
            out.put_slice(bytes);
        }
    }
    out
}

fn put_nullable(out: &mut Vec<u8>, text: Option<&str>) {
    match text {
        Some(text) => put_string(out, text),
        None => out.put_i16(-1),
    }
}

/// Earlier releases stored longer strings than the format holds.
fn put_string(out: &mut Vec<u8>, text: &str) {
    let text = prefix(text, STRING_BYTES_MAX);
    out.put_i16(text.len() as i16);
    out.put_slice(text.as_bytes());
}

const OFFSET_KEY: i16 = 1;
const GROUP_KEY: i16 = 2;
const OFFSET_VALUE: i16 = 3;
const GROUP_VALUE: i16 = 1;
const STATIC_GROUP_VALUE: i16 = 3;
const CAPACITY: usize = 64;
