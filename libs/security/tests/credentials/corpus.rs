//! Replays the fuzz corpus, with truncations and changes of single bytes, on the stable compiler.

use std::fs;
use std::path::Path;

use crate::security_targets;

fn replay(target: &str, run: fn(&[u8])) {
    let dir = Path::new(&std::env::var("CARGO_MANIFEST_DIR").unwrap()).join("../../tests/fuzz/corpus").join(target);
    for entry in fs::read_dir(dir).unwrap() {
        let bytes = fs::read(entry.unwrap().path()).unwrap();
        (0..=bytes.len()).for_each(|length| run(&bytes[..length]));
        for at in 0..bytes.len() {
            for byte in *b"\0,=\\$\x82" {
                let mut changed = bytes.clone();
                changed[at] = byte;
                run(&changed);
            }
        }
    }
}

#[test]
fn no_token_of_the_corpus_logs_in() {
    replay("sasl_tokens", security_targets::sasl_tokens);
}

#[test]
fn names_of_the_corpus_are_parsed_or_refused() {
    replay("principal_names", security_targets::principal_names);
}

#[test]
fn no_forged_access_token_of_the_corpus_is_accepted() {
    replay("access_tokens", security_targets::access_tokens);
}
