//! How many in-sync replicas a partition needs to commit records.

/// A topic's `min.insync.replicas`. The coordinators and the leaders resolve it alike, for each partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MinIsr {
    /// By the topic or for the cluster.
    Set(i32),
    /// 2 with three replicas or more, so that one lost disk loses no committed record. 1 with fewer, so that writes go
    /// on during a restart.
    Unset,
}

impl MinIsr {
    pub const KEY: &str = "min.insync.replicas";

    /// The minimum of a partition with `factor` replicas: at least 1, and at most `factor`.
    pub fn of(self, factor: usize) -> usize {
        usize::try_from(self.value(factor)).unwrap_or(1).clamp(1, factor.max(1))
    }

    /// The value that is shown for a topic with `factor` replicas. A set one may be above that.
    pub fn value(self, factor: usize) -> i32 {
        match self {
            MinIsr::Set(count) => count,
            MinIsr::Unset if factor >= 3 => 2,
            MinIsr::Unset => 1,
        }
    }

    /// The minimum behind a value that a broker has described. Kafka's default, and ours below level 17, is 1.
    pub fn described(value: i32, is_default: bool) -> MinIsr {
        if is_default && value > 1 { MinIsr::Unset } else { MinIsr::Set(value) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unset_minimum_is_2_from_three_replicas_and_a_set_one_is_capped() {
        let by_factor = |min_isr: MinIsr| [0, 1, 2, 3, 5].map(|factor| min_isr.of(factor));
        assert_eq!(by_factor(MinIsr::Unset), [1, 1, 1, 2, 2]);
        assert_eq!(by_factor(MinIsr::Set(1)), [1, 1, 1, 1, 1]);
        assert_eq!(by_factor(MinIsr::Set(3)), [1, 1, 2, 3, 3]);
    }
}
