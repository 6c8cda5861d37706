//! Replays the fuzz corpus of Protobuf, with seeded mutations, on the stable compiler.

use std::fs;
use std::path::Path;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use thalweg_schema::{Format, Schema};

use crate::protobuf_targets;

fn corpus() -> impl Iterator<Item = Vec<u8>> {
    let dir = Path::new(&std::env::var("CARGO_MANIFEST_DIR").unwrap()).join("../../tests/fuzz/corpus/protobuf_schema");
    fs::read_dir(dir).unwrap().map(|entry| fs::read(entry.unwrap().path()).unwrap())
}

fn mutated(bytes: &[u8], seed: u64) -> Vec<u8> {
    let mut random = StdRng::seed_from_u64(seed);
    let mut changed = bytes.to_vec();
    let [at, from] = [0; 2].map(|_| random.random_range(0..bytes.len()));
    match random.random_range(0..5) {
        0 => changed[at] = random.random(),
        1 => changed[at] ^= 1 << random.random_range(0..3),
        2 => changed[at] = bytes[from],
        3 => drop(changed.drain(at..bytes.len().min(at + 1 + from % 8))),
        _ => drop(changed.splice(at..at, bytes[from..].iter().copied().take(1 + at % 16))),
    }
    changed
}

#[test]
fn mutated_schemas_are_parsed_or_refused() {
    for bytes in corpus() {
        protobuf_targets::protobuf_schema(&bytes);
        (0..60).for_each(|seed| protobuf_targets::protobuf_schema(&mutated(&bytes, seed)));
    }
}

#[test]
fn mutated_records_are_decoded_or_refused() {
    for bytes in corpus() {
        let Some(at) = bytes.windows(5).position(|window| window == b"\n---\n") else { continue };
        let texts = [String::from_utf8_lossy(&bytes[..at]).into_owned(), BASE64_STANDARD.encode(&bytes[..at])];
        let Some(schema) = texts.iter().find_map(|text| Schema::parse(Format::Protobuf, text, &[]).ok()) else {
            continue;
        };
        (0..1_000).for_each(|seed| protobuf_targets::protobuf_record(&schema, &mutated(&bytes[at + 5..], seed)));
    }
}
