//! Derives the defaults of the node's buffers from one memory budget.

use super::key::Key;
use super::keys;
use super::properties::Properties;

impl Properties {
    /// Lowers the defaults of buffers to their shares of the budget, which is `node.memory.bytes` or else `limit_bytes`.
    /// Values that were set stay as they are.
    pub fn fit_to_memory(&mut self, limit_bytes: Option<u64>) {
        let set_bytes = Some(self.read(keys::NODE_MEMORY_BYTES) as u64).filter(|bytes| *bytes > 0);
        let Some(budget_bytes) = set_bytes.or(limit_bytes) else { return };
        for (key, divisor) in SHARES {
            let default = key.property.default.parse::<u64>();
            let bytes = (budget_bytes / divisor).max(BUFFER_BYTES_MIN).min(default.expect("a size of the table"));
            self.fitted.insert(key.name(), bytes.to_string());
        }
    }

    /// The buffers that [`Properties::fit_to_memory`] has considered, with the sizes in effect. Empty without a budget.
    pub fn buffer_sizes(&self) -> impl Iterator<Item = (&'static str, usize)> {
        let fitted = SHARES.into_iter().filter(|(key, _)| self.fitted.contains_key(key.name()));
        fitted.map(|(key, _)| (key.name(), self.read(key)))
    }
}

/// Each buffer gets the budget divided by this number. Together they leave 40% for the program and its metadata.
/// While a coordinator's disk is slow, its queue of writes takes up to 2.5 times the store's share from that rest.
const SHARES: [(Key<usize>, u64); 5] = [
    (keys::COORDINATOR_STORE_MEMORY_BYTES, 16),
    (keys::LOG_CLEANER_DEDUPE_BUFFER_SIZE, 8),
    (keys::QUEUED_MAX_REQUEST_BYTES, 8),
    (keys::REPLICA_FETCH_RESPONSE_MAX_BYTES, 64),
    // One request may finish beyond `queued.max.request.bytes`.
    (keys::SOCKET_REQUEST_MAX_BYTES, 4),
];
/// Holds a batch of the default `message.max.bytes`.
const BUFFER_BYTES_MIN: u64 = 2 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    fn sizes_mib(pairs: &[(&str, &str)], limit_mib: Option<u64>) -> [usize; 5] {
        let mut properties = Properties::parse(pairs.to_vec()).unwrap();
        properties.fit_to_memory(limit_mib.map(|mib| mib << 20));
        SHARES.map(|(key, _)| properties.read(key) >> 20)
    }

    #[test]
    fn a_limit_only_lowers_defaults() {
        assert_eq!(sizes_mib(&[], None), [64, 128, 128, 10, 100]);
        assert_eq!(sizes_mib(&[], Some(1_024)), sizes_mib(&[], None));
        assert_eq!(sizes_mib(&[], Some(256)), [16, 32, 32, 4, 64]);
        assert_eq!(sizes_mib(&[], Some(0)), [2; 5]);
    }

    #[test]
    fn a_setting_wins_over_the_limit() {
        assert_eq!(sizes_mib(&[("queued.max.request.bytes", "209715200")], Some(256)), [16, 32, 200, 4, 64]);
        assert_eq!(sizes_mib(&[("node.memory.bytes", "536870912")], Some(256)), [32, 64, 64, 8, 100]);
    }
}
