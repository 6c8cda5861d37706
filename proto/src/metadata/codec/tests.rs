use super::*;

fn batch(level: u32, kind: command::Kind) -> CommandBatch {
    CommandBatch { time_ms: 7, commands: vec![Command { level, kind: Some(kind) }], ..CommandBatch::default() }
}

/// A message for each field number, in which that field is an empty message. Decoding finds every kind of a `oneof`.
fn each_field<M: Message + Default>() -> impl Iterator<Item = M> {
    (1..2_000).filter_map(|number| {
        let mut bytes = Vec::new();
        encode_key(number, WireType::LengthDelimited, &mut bytes);
        bytes.push(0);
        M::decode(&bytes[..]).ok()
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
fn every_released_command_keeps_its_name_and_its_bytes_at_level_12() {
    let plain = each_field::<v1::Command>().filter_map(|one| one.kind).map(|kind| (format!("{kind:?}"), kind));
    let added = each_field::<v1::CommandExtension>().filter_map(|one| one.kind);
    let all: Vec<_> = plain.chain(added.map(|kind| (format!("{kind:?}"), kind.into_kind()))).collect();
    assert_eq!(all.len(), 45 + 9);
    for (level, (text, released)) in (0..).zip(all) {
        let kind = command::Kind::from(released.clone());
        assert_eq!(format!("{kind:?}"), text);
        let commands = vec![v1::Command { level, kind: Some(released) }];
        let expected = v1::CommandBatch { time_ms: 7, commands, ..Default::default() };
        assert_eq!(batch(level, kind).encode_at(12), expected.encode_to_vec(), "{text}");
    }
}

#[test]
fn every_released_record_keeps_its_name_and_its_bytes_at_level_12() {
    let plain = each_field::<v1::Record>().filter_map(|one| one.kind).map(|kind| (format!("{kind:?}"), kind));
    let added = each_field::<v1::RecordExtension>().filter_map(|one| one.kind);
    let all: Vec<_> = plain.chain(added.map(|kind| (format!("{kind:?}"), kind.into_kind()))).collect();
    assert_eq!(all.len(), 36 + 13);
    for (text, released) in all {
        let kind = record::Kind::from(released.clone());
        assert_eq!(format!("{kind:?}"), text);
        let expected = v1::Record { kind: Some(released) };
        assert_eq!(Record { kind: Some(kind) }.encode_at(12), expected.encode_to_vec(), "{text}");
    }
}

#[test]
fn every_kind_reads_back_from_each_form_and_has_no_carrier_at_level_13() {
    for kind in each_field::<generated::Command>().filter_map(|one| one.kind) {
        assert_eq!(command::Kind::from(v1::command::Kind::from(kind.clone())), kind);
        let batch = batch(1, kind.clone());
        for level in [12, 13] {
            assert_eq!(CommandBatch::decode(&batch.encode_at(level)).unwrap(), batch);
        }
        assert_eq!(generated::CommandBatch::decode(&batch.encode_at(13)[..]).unwrap().commands[0].kind, Some(kind));
    }
    for stored in each_field::<generated::Record>() {
        let record = Record { kind: stored.kind.clone() };
        assert_eq!(Record::from(v1::Record::from(record.clone())), record);
        for level in [12, 13] {
            assert_eq!(Record::decode(&record.encode_at(level)).unwrap(), record);
        }
        assert_eq!(record.encode_at(13), stored.encode_to_vec());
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
