//! The recordings of levels 12 and 13, which releases 0.3.0 and 0.4.0 wrote, against the codec and the released Rust API.

use prost::Message;
use thalweg_coordinator::registry::hash::StateHash;
use thalweg_coordinator::registry::{Machine, Outcome};
use thalweg_coordinator::shell::state_machine::contexts;
use thalweg_proto::extension::ExtendedCommand;
use thalweg_proto::v1;

#[test]
fn entries_of_level_12_are_written_as_the_release_wrote_them() {
    let mut bytes = Vec::new();
    for batch in super::entries(RECORDING) {
        let entry = batch.encode_at(12);
        prost::encode_length_delimiter(entry.len(), &mut bytes).unwrap();
        bytes.extend(entry);
    }
    assert!(bytes == RECORDING);
}

/// The recorded digest covers only the form of level 12, but coordinators of two versions compare hashes of the stored form.
#[test]
fn entries_and_records_of_level_13_are_written_as_the_release_wrote_them() {
    let (mut machine, mut entries) = (Machine::default(), StateHash::default());
    for (index, batch) in (1..).zip(super::entries(include_bytes!("../../golden/level-13.bin"))) {
        entries.feed(&batch.encode_at(13));
        super::apply(&mut machine, index, &batch);
    }
    assert_eq!(format!("{:016x} {:016x}", entries.0, machine.progress().hash.0), "d2a0005c4b76c000 1d4f633a339809c2");
}

#[test]
fn a_program_that_uses_the_released_types_gets_the_recorded_state() {
    let (mut machine, mut digest) = (Machine::default(), StateHash::default());
    let (mut rest, mut index, mut commit_count) = (RECORDING, 0, 0);
    while !rest.is_empty() {
        index += 1;
        let batch = v1::CommandBatch::decode_length_delimited(&mut rest).unwrap();
        for (context, command) in contexts(index, &batch).zip(&batch.commands) {
            let outcome = machine.apply_each(&context, command, |_, bytes| digest.feed(bytes)).unwrap();
            let extended = command.kind.as_ref().and_then(ExtendedCommand::of);
            if let (Some(ExtendedCommand::CommitHeads(request)), Outcome::AlteredIsr(results)) = (extended, outcome) {
                assert_eq!(results.partitions.len(), request.changes.len());
                commit_count += 1;
            }
        }
        machine.end_entry(index);
    }
    assert!(commit_count > 0);
    machine.state().records().for_each(|record| digest.feed(&record.encode_to_vec()));
    digest.feed(&machine.progress().hash.0.to_be_bytes());
    assert_eq!(format!("{:016x}", digest.0), include_str!("../../golden/level-12.digest").trim());
}

const RECORDING: &[u8] = include_bytes!("../../golden/level-12.bin");
