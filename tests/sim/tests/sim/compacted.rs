//! The compaction model alone, which is fast enough for more seeds than whole clusters are.

use thalweg_sim::compaction::run;

#[test]
fn all_replicas_give_the_same_last_value_for_each_key() {
    for seed in 0..SEEDS {
        assert_eq!(run(seed, None), Ok(()), "seed {seed}");
    }
}

const SEEDS: u64 = 500;
