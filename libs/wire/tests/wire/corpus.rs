//! Replays the fuzz corpus on the stable compiler: what fuzzing once found stays mended.

use crate::corpus_replay::replay;
use crate::wire_targets;

#[test]
fn requests_of_the_corpus_are_survived() {
    replay("frame_header_request", wire_targets::frame_header_request);
}

#[test]
fn responses_of_the_corpus_are_survived() {
    replay("response", wire_targets::response);
}

#[test]
fn batches_of_the_corpus_are_survived() {
    replay("record_batch", wire_targets::record_batch);
}

#[test]
fn message_sets_of_the_corpus_are_survived() {
    replay("message_set", wire_targets::message_set);
}

#[test]
fn names_of_the_corpus_are_survived() {
    replay("topic_name", wire_targets::topic_name);
}
