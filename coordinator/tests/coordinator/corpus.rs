//! Replays the fuzz corpus, with truncations and changes of single bytes, on the stable compiler.

use std::fs;
use std::path::Path;

use crate::group_targets;
use crate::text_targets;

fn replay(target: &str, run: fn(&[u8])) {
    let dir = Path::new(&std::env::var("CARGO_MANIFEST_DIR").unwrap()).join("../tests/fuzz/corpus").join(target);
    for entry in fs::read_dir(dir).unwrap() {
        let bytes = fs::read(entry.unwrap().path()).unwrap();
        (0..=bytes.len()).for_each(|length| run(&bytes[..length]));
        for at in 0..bytes.len() {
            for byte in [0, 1, 0x7f, 0xff] {
                let mut changed = bytes.clone();
                changed[at] = byte;
                run(&changed);
            }
        }
    }
}

#[test]
fn subscriptions_and_assignments_of_the_corpus_are_parsed_or_refused() {
    replay("consumer_protocol", group_targets::consumer_protocol);
}

#[test]
fn tokens_and_hosts_of_the_corpus_are_parsed_or_refused() {
    replay("tokens_and_hosts", text_targets::tokens_and_hosts);
}
