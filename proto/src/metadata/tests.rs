use super::*;
use crate::v1;

fn batch(level: u32, kind: command::Kind) -> CommandBatch {
    CommandBatch { time_ms: 7, commands: vec![Command { level, kind: Some(kind) }], ..CommandBatch::default() }
}

/// A message for each field number, in which that field is an empty message. Decoding finds every kind of a `oneof`.
fn each_field<M: Message + Default>() -> impl Iterator<Item = (u32, M)> {
    (1..2_000).filter_map(|number| {
        let mut bytes = Vec::new();
        encode_key(number, WireType::LengthDelimited, &mut bytes);
        bytes.push(0);
        Some((number, M::decode(&bytes[..]).ok()?))
    })
}

#[test]
fn a_command_has_these_bytes_at_levels_12_and_13() {
    let expiry = v1::ShareExpiry { group_ids: vec!["g".into()], retention_ms: 5 };
    let batch = batch(12, command::Kind::ExpireShareGroups(expiry));
    let golden: [(u32, &[u8]); 2] = [
        (12, b"\x08\x07\x2a\x1e\x08\x0c\x12\x1a\x0a\x18thalweg.extension\x0a\x05\x0a\x01g\x10\x05"),
        (13, b"\x08\x07\x2a\x0a\x08\x0c\xca\x0c\x05\x0a\x01g\x10\x05"),
    ];
    for (level, bytes) in golden {
        assert_eq!(batch.encode_at(level), bytes);
        assert_eq!(CommandBatch::decode(bytes).unwrap(), batch);
    }
}

#[test]
fn a_record_has_these_bytes_at_levels_12_and_13() {
    let record = Record { kind: Some(record::Kind::Bucket(v1::BucketRecord { owner: 9, ..Default::default() })) };
    let golden: [(u32, &[u8]); 2] =
        [(12, b"\xc2\x02\x17\x0a\x15thalweg.extension\x1a\x02\x08\x09"), (13, b"\xda\x0c\x02\x08\x09")];
    for (level, bytes) in golden {
        assert_eq!(record.encode_at(level), bytes);
        assert_eq!(Record::decode(bytes).unwrap(), record);
    }
}

#[test]
fn a_later_kind_of_link_change_follows_the_fields_with_lower_numbers() {
    let kind = Some(v1::link_change::Kind::ListHeld(v1::HeldOffsetsQuery {}));
    let change = v1::LinkChange { broker_id: 1, kind, replication_factor: 3, ..Default::default() };
    let batch = batch(0, command::Kind::ChangeLink(Box::new(change)));
    assert_eq!(batch.encode_at(13), b"\x08\x07\x2a\x0a\x92\x0d\x07\x10\x01\x78\x03\xba\x01\x00");
}

#[test]
fn the_removal_of_a_linked_item_has_its_fields_in_the_order_of_their_numbers() {
    use v1::linked_item_record::Item;
    let golden: [(Item, &[u8]); 2] = [
        (Item::Acl(v1::AclRecord::default()), b"\xb2\x0d\x04\x12\x00\x20\x01"),
        (Item::DeletedGroup("g".into()), b"\xb2\x0d\x06\x20\x01\xe2\x03\x01g"),
    ];
    for (item, bytes) in golden {
        let removal = v1::LinkedItemRecord { item: Some(item), removed: true, ..Default::default() };
        let record = Record { kind: Some(record::Kind::LinkedItem(removal)) };
        assert_eq!(record.encode_at(13), bytes);
        assert!(record.wrapped().encode_to_vec().ends_with(&bytes[2..]));
    }
}

#[test]
fn every_command_reads_back_and_only_those_above_200_have_a_carrier() {
    for (number, command) in each_field::<Command>() {
        let Some(kind) = command.kind else { continue };
        let batch = batch(1, kind);
        for level in [12, 13] {
            assert_eq!(CommandBatch::decode(&batch.encode_at(level)).unwrap(), batch);
        }
        assert_eq!(batch.encode_at(13), batch.encode_to_vec());
        assert_eq!(batch.encode_at(12) != batch.encode_to_vec(), number > 200, "{batch:?}");
    }
}

#[test]
fn every_record_reads_back_and_only_those_above_200_have_a_carrier() {
    for (number, record) in each_field::<Record>().filter(|(_, record)| record.kind.is_some()) {
        for level in [12, 13] {
            assert_eq!(Record::decode(&record.encode_at(level)).unwrap(), record);
        }
        assert_eq!(record.encode_at(13), record.encode_to_vec());
        assert_eq!(record.encode_at(12) != record.encode_to_vec(), number > 200, "{record:?}");
        assert_eq!(record.clone().wrapped().encode_to_vec(), record.encode_at(12));
    }
}

#[test]
fn a_real_id_and_a_damaged_or_unknown_carrier_stay_as_they_are() {
    let contents: [&[u8]; 4] = [b"", b"\x1a\x05\x08", b"\xfa\x7f\x00", b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"];
    for id in contents.map(|rest| [MARKER, rest].concat()).into_iter().chain([MARKER[..16].to_vec()]) {
        let init = command::Kind::InitCluster(v1::InitCluster { cluster_id: id.clone().into(), features: Vec::new() });
        assert_eq!(init.clone().unwrapped(), init);
        let loss = record::Kind::AcceptedLoss(v1::AcceptedLossRecord { topic_id: id.into(), ..Default::default() });
        assert_eq!(loss.clone().unwrapped(), loss);
    }
}
