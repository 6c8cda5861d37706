//! Replays the fuzz corpus of JSON Schema with seeded mutations, on the stable compiler.

use std::fs;
use std::path::Path;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::json_schema_targets;

#[test]
fn mutated_schemas_and_records_are_read_or_refused() {
    let dir = Path::new(&std::env::var("CARGO_MANIFEST_DIR").unwrap()).join("../../tests/fuzz/corpus/json_schema");
    let rounds = std::env::var("JSON_SCHEMA_SCALE").map_or(1, |scale| scale.parse().unwrap()) * 150;
    for entry in fs::read_dir(dir).unwrap() {
        let text = fs::read_to_string(entry.unwrap().path()).unwrap();
        json_schema_targets::json_schema(text.as_bytes());
        let mut random = StdRng::seed_from_u64(1);
        for _ in 0..rounds {
            // Odd parts are the contents of strings, so exchanging them keeps the text JSON.
            let mut parts: Vec<&str> = text.split('"').collect();
            let [to, from] = [(); 2].map(|()| random.random_range(0..parts.len() / 2) * 2 + 1);
            parts[to] = parts[from];
            let mut bytes = parts.join("\"").into_bytes();
            if random.random_bool(0.5) {
                let at = random.random_range(0..bytes.len());
                bytes[at] = b"09-e.\\[]{}()#/%\"^ \xff"[random.random_range(0..19)];
            }
            json_schema_targets::json_schema(&bytes);
        }
    }
}
