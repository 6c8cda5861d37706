//! Replays the fuzz corpus on the stable compiler, also with each input cut short and with each of its bytes changed.

use std::fs;
use std::path::Path;

use crate::bucket_targets;

#[test]
fn footers_of_the_corpus_are_survived() {
    let dir = Path::new(&std::env::var("CARGO_MANIFEST_DIR").unwrap()).join("../../tests/fuzz/corpus/object_footer");
    let inputs = Vec::from_iter(fs::read_dir(dir).unwrap().map(|entry| fs::read(entry.unwrap().path()).unwrap()));
    assert!(!inputs.is_empty());
    for input in inputs {
        for position in 0..input.len() {
            bucket_targets::object_footer(&input[..=position]);
            let mut changed = input.clone();
            changed[position] ^= 0x7f;
            bucket_targets::object_footer(&changed);
        }
    }
}
