//! The codecs of messages and batches against their declarations, against another codec, and against hostile bytes.

mod allocation;
mod batches;
mod corpus;
#[path = "../../../fuzz/src/counting_allocator.rs"]
mod counting_allocator;
mod differential;
mod golden;
mod round_trip;
mod support;
#[path = "../../../fuzz/src/wire_targets.rs"]
mod wire_targets;

/// Those of released and of extended keys.
fn every_message() -> Vec<thalweg_wire::messages::MessageInfo> {
    let extended = thalweg_wire::messages::extended().into_iter().map(|(_, info)| info);
    thalweg_wire::messages::all().into_iter().chain(extended).collect()
}
