//! Replays the fuzz corpus, with truncations and changes of single bytes, on the stable compiler.

use std::fs;
use std::path::Path;

#[path = "../../fuzz/src/group_targets.rs"]
mod group_targets;

#[test]
fn subscriptions_and_assignments_of_the_corpus_are_parsed_or_refused() {
    let dir = Path::new(&std::env::var("CARGO_MANIFEST_DIR").unwrap()).join("../fuzz/corpus/consumer_protocol");
    for entry in fs::read_dir(dir).unwrap() {
        let bytes = fs::read(entry.unwrap().path()).unwrap();
        for at in 0..bytes.len() {
            group_targets::consumer_protocol(&bytes[..at]);
            for byte in [0, 1, 0x7f, 0xff] {
                let mut changed = bytes.clone();
                changed[at] = byte;
                group_targets::consumer_protocol(&changed);
            }
        }
    }
}
