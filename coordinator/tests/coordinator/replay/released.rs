//! The recordings of levels 12 and 13, which releases 0.3.0 and 0.4.0 wrote, against the codec.

use thalweg_coordinator::registry::Machine;
use thalweg_coordinator::registry::hash::StateHash;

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

const RECORDING: &[u8] = include_bytes!("../../golden/level-12.bin");
