//! Keeps a small request from asking for many copies of a large group.

use std::collections::HashMap;
use std::hash::Hash;

/// Counts how often a request names each item. A second mention gets a result, as in Kafka; further ones are dropped.
#[derive(Default)]
pub(super) struct Mentions<K>(HashMap<K, u8>);

impl<K: Eq + Hash> Mentions<K> {
    pub(super) fn admit(&mut self, key: K) -> bool {
        let count = self.0.entry(key).or_default();
        *count = count.saturating_add(1);
        *count <= 2
    }
}
