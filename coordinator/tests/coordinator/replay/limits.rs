//! Limits on the topics that the other commands create.

use super::*;

pub fn commands() -> impl Strategy<Value = Kind> {
    let caps = (prop::option::of(0..6u32), prop::option::of(1..3u32));
    (name(), prop::collection::vec(name(), 0..2), caps, 0..3u8).prop_map(
        |(name, prefixes, (partitions, min_replicas), verb)| {
            let limit =
                Some(LimitRecord { name, prefixes, partitions, min_replicas, bytes: Some(1), is_full: verb == 0 });
            if verb == 0 { Kind::MarkLimit(MarkLimit { limit }) } else { Kind::ChangeLimit(ChangeLimit { limit }) }
        },
    )
}
