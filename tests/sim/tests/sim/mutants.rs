//! The simulator detects each of these mutants. docs/SIMULATION.md names those that it does not detect.

use thalweg_sim::run::run_seeds;
use thalweg_sim::zoo;

/// Goal: a checker that cannot fail proves nothing. Method: mutants that a few hundred seeds are known to find, each by an
/// invariant that is about the rule.
#[test]
fn deleted_rules_are_noticed() {
    let seeds: Vec<u64> = (2_100_000..2_100_300).collect();
    for (name, invariants) in NOTICED {
        let mutant = zoo::find(name).unwrap_or_else(|| panic!("{name} is not in the zoo"));
        let report = run_seeds(&seeds, 2, 1, || thalweg_model::mutant::choose(mutant.switches));
        let found = report.failures.first().unwrap_or_else(|| panic!("{name} survives {} seeds", report.seeds));
        assert!(invariants.contains(&found.violation.invariant), "{name}: {}", found.violation);
    }
}

const NOTICED: &[(&str, &[u8])] = &[
    ("maximal-isr", &[2, 3]),
    ("epoch-start-at-join", &[2]),
    ("watermark-at-join", &[2]),
    ("strict-min-isr", &[2, 9]),
    ("truncation-by-epoch", &[1, 2]),
    ("partition-epoch-cas", &[3]),
    ("partition-epoch-on-refusal", &[3]),
    ("wiped-check", &[11]),
    ("lives-per-storage", &[21]),
    ("lossy-check", &[11]),
    ("doubtful-excluded", &[11]),
    ("synced-since-change", &[2]),
    ("synced-before-said", &[2]),
    ("incarnation-order", &[6]),
    ("elect-the-unfenced", &[7, 10]),
    ("elect-the-eligible", &[2, 4]),
    ("elr-kept", &[21]),
    ("flush-gate", &[2, 12]),
    ("recovery-sync", &[2]),
    ("write-anew", &[2]),
    ("fetch-matches", &[2, 7, 15]),
    ("own-registration-first", &[2, 4]),
    ("move-awaits-all", &[10]),
    ("move-keeps-min-isr", &[10]),
    ("topic-id-on-disk", &[1, 2]),
    ("commit-generation+session-generation", &[18]),
    ("acks-all-waits", &[12]),
];
