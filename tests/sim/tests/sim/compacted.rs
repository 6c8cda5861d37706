//! The compaction model alone, which is fast enough for more seeds than whole clusters are.

use thalweg_sim::compaction::run;

#[test]
fn all_replicas_give_the_same_last_value_for_each_key() {
    for seed in 0..SEEDS {
        assert_eq!(run(seed, None), Ok(()), "seed {seed}");
    }
}

#[cfg(feature = "mutants")]
#[test]
fn each_deleted_rule_of_compaction_is_noticed() {
    for (name, invariant) in [
        ("removal-awaits-replicas+late-replica-copies", 22),
        ("removal-awaits-replicas", 23),
        ("late-replica-copies", 22),
        ("removal-version", 22),
        ("removal-inherited", 22),
        ("copy-source", 22),
        ("copy-after-unclean", 22),
        ("clean_maps_aborted", 22),
        ("clean_keeps_aborted", 22),
        ("clean_drops_epoch_boundary", 22),
    ] {
        thalweg_model::mutant::choose(thalweg_sim::zoo::find(name).unwrap().switches);
        let is_noticed = |seed| run(seed, None).is_err_and(|violation| violation.invariant == invariant);
        assert!((0..10 * SEEDS).any(is_noticed), "{name} survives");
    }
}

const SEEDS: u64 = 500;
