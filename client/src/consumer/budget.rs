//! One byte budget for a consumer's fetches in flight and its buffered responses, without I/O.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use thalweg_model::NodeId;

/// Each broker may have two responses: one that the application reads, and the next. If the budget is too small for a
/// fetch from every broker, they take turns.
#[derive(Debug)]
pub(super) struct Budget {
    bytes_max: usize,
    fetch_bytes_max: usize,
    partition_bytes_max: usize,
    brokers: BTreeMap<NodeId, Broker>,
    turn_count: u64,
}

/// A response counts in full while this lives, because its slices share one allocation.
#[derive(Debug)]
pub(super) struct Charge(usize);

#[derive(Debug, Default)]
struct Broker {
    /// The limit of the fetch in flight.
    asked_bytes: Option<usize>,
    /// The size of its last records if they exceeded the limit, as a first batch may (KIP-74). The next may do so too.
    oversized_bytes: usize,
    responses: Vec<Weak<Charge>>,
    last_turn: u64,
}

#[derive(Debug)]
pub(super) struct Grant {
    pub(super) nodes: Vec<NodeId>,
    /// For each fetch.
    pub(super) bytes_max: usize,
    /// Brokers take turns, so one without records must not hold its fetch for long.
    pub(super) is_contended: bool,
}

impl Budget {
    pub(super) fn new(bytes_max: Option<usize>, config: &super::ConsumerConfig) -> Budget {
        let fetch_bytes_max = usize::try_from(config.fetch_bytes_max).unwrap_or(0);
        let partition_bytes_max = usize::try_from(config.partition_bytes_max).unwrap_or(0).min(fetch_bytes_max);
        let bytes_max = bytes_max.unwrap_or(DEFAULT_BYTES.max(2 * partition_bytes_max));
        Budget { bytes_max, fetch_bytes_max, partition_bytes_max, brokers: BTreeMap::new(), turn_count: 0 }
    }

    pub(super) fn used_bytes(&self) -> usize {
        let used = |broker: &Broker| {
            let buffered: usize = broker.responses.iter().filter_map(Weak::upgrade).map(|charge| charge.0).sum();
            buffered + broker.asked_bytes.map_or(0, |asked| asked.max(broker.oversized_bytes))
        };
        self.brokers.values().map(used).sum()
    }

    pub(super) fn is_fetching(&self, node: NodeId) -> bool {
        self.brokers.get(&node).is_some_and(|broker| broker.asked_bytes.is_some())
    }

    /// Reserves room for a fetch from as many of `wanted` as fit.
    pub(super) fn grant(&mut self, wanted: &[NodeId]) -> Grant {
        for node in wanted {
            self.brokers.entry(*node).or_default().responses.retain(|charge| charge.strong_count() > 0);
        }
        let mut used = self.used_bytes();
        let is_active = |(node, broker): &(&NodeId, &mut Broker)| broker.asked_bytes.is_some() || wanted.contains(node);
        let mut active: Vec<_> = self.brokers.iter_mut().filter(is_active).collect();
        active.sort_by_key(|(_, broker)| broker.last_turn);

        let half = self.bytes_max / 2;
        let share = (half / active.len().max(1)).max(self.partition_bytes_max).min(half);
        let bytes_max = share.min(self.fetch_bytes_max).max(1);
        let needed = |broker: &Broker| bytes_max.max(broker.oversized_bytes);
        let all_needed = active.iter().map(|(_, broker)| needed(broker)).fold(0, usize::saturating_add);
        let is_contended = active.len() > 1 && all_needed > self.bytes_max;

        let mut nodes = Vec::new();
        for (node, broker) in active {
            if broker.asked_bytes.is_some() || broker.responses.len() > 1 {
                continue;
            }
            if used > 0 && used + needed(broker) > self.bytes_max {
                break;
            }
            used += needed(broker);
            self.turn_count += 1;
            (broker.asked_bytes, broker.last_turn) = (Some(bytes_max), self.turn_count);
            nodes.push(*node);
        }
        Grant { nodes, bytes_max, is_contended }
    }

    pub(super) fn on_response(&mut self, node: NodeId, bytes: usize) -> Arc<Charge> {
        let (broker, charge) = (self.brokers.entry(node).or_default(), Arc::new(Charge(bytes)));
        if let Some(asked) = broker.asked_bytes.take().filter(|_| bytes > 0) {
            broker.oversized_bytes = if bytes > asked { bytes } else { 0 };
        }
        broker.responses.push(Arc::downgrade(&charge));
        charge
    }
}

const DEFAULT_BYTES: usize = 32 << 20;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ConsumerConfig;

    #[test]
    fn many_brokers_take_turns_within_the_budget() {
        let mut budget = Budget::new(Some(4 << 20), &ConsumerConfig::default());
        let nodes: Vec<_> = (0..40).map(NodeId).collect();
        for expected in nodes.chunks(4) {
            let grant = budget.grant(&nodes);
            assert_eq!((&grant.nodes[..], grant.is_contended), (expected, true));
            let _buffered: Vec<_> = expected.iter().map(|node| budget.on_response(*node, grant.bytes_max)).collect();
            assert_eq!((budget.grant(&nodes).nodes, budget.used_bytes()), (vec![], 4 << 20));
        }
    }

    #[test]
    fn batches_above_the_budget_are_fetched_one_at_a_time() {
        let (mut budget, nodes) = (Budget::new(Some(100), &ConsumerConfig::default()), [NodeId(1), NodeId(2)]);
        for node in budget.grant(&nodes).nodes {
            budget.on_response(node, 500);
        }
        for node in nodes {
            assert_eq!(budget.grant(&nodes).nodes, [node]);
            let _buffered = budget.on_response(node, 500);
            assert!(budget.grant(&nodes).nodes.is_empty());
        }
    }
}
