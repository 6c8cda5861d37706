//! Replays the Avro fuzz corpus on the stable compiler, with seeded changes.

use std::fs;
use std::path::Path;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use thalweg_schema::{Format, Schema};

use crate::avro_targets;

#[test]
fn changed_schemas_and_records_of_the_corpus_are_read_or_refused() {
    let rounds = std::env::var("AVRO_FUZZ_ROUNDS").map_or(400, |rounds| rounds.parse().unwrap());
    let dir = Path::new(&std::env::var("CARGO_MANIFEST_DIR").unwrap()).join("../../tests/fuzz/corpus/avro");
    for entry in fs::read_dir(dir).unwrap() {
        let input = fs::read(entry.unwrap().path()).unwrap();
        avro_targets::avro(&input);
        let parts: Vec<&[u8]> = input.splitn(3, |&byte| byte == b'\n').collect();
        let schema = Schema::parse(Format::Avro, str::from_utf8(parts[0]).unwrap(), &[]).unwrap();
        schema.encode(str::from_utf8(parts[1]).unwrap(), None).unwrap();
        schema.to_value(parts[2]).unwrap();
        for seed in 0..rounds {
            let mut random = StdRng::seed_from_u64(seed);
            let mut changed: Vec<Vec<u8>> = parts.iter().map(|part| part.to_vec()).collect();
            for _ in 0..random.random_range(1..3) {
                change(&mut changed[random.random_range(0..3)], &mut random);
            }
            avro_targets::avro(&changed.join(&b'\n'));
        }
    }
}

fn change(bytes: &mut Vec<u8>, random: &mut StdRng) {
    let [position, source] = [(); 2].map(|()| random.random_range(0..bytes.len()));
    let piece = bytes[source..bytes.len().min(source + random.random_range(1..12))].to_vec();
    match random.random_range(0..4) {
        0 => bytes[position] = random.random(),
        1 => bytes[position] = piece[0],
        2 => _ = bytes.remove(position),
        _ => _ = bytes.splice(position..position, piece),
    }
}
