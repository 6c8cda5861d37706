//! The parts of the mutation tests that need no switches. `thalweg-sim --mutants` runs the mutants themselves.

use std::path::Path;

use thalweg_sim::mutation::{self, Finding};
use thalweg_sim::run::Scenario;
use thalweg_sim::zoo::{Detector, Mutant, ZOO};

#[test]
fn every_script_passes_without_its_mutant() {
    for mutant in ZOO {
        if let Detector::Script(script) = mutant.detector {
            script();
        }
    }
}

#[test]
fn each_mutant_has_a_recorded_seed_a_script_or_a_pair_with_its_second_rule() {
    let recorded = mutation::read_seeds(&Path::new(env!("CARGO_MANIFEST_DIR")).join("seeds/mutants.txt")).unwrap();
    let is_settled = |mutant: &&Mutant| match mutant.detector {
        Detector::Seed(_) => recorded.contains_key(&mutant.name()),
        Detector::Script(_) => true,
        Detector::SecondRule(_, rule) => {
            let name = mutant.name();
            recorded.contains_key(&format!("{name}+{rule}")) || recorded.contains_key(&format!("{rule}+{name}"))
        }
    };
    let unsettled: Vec<String> = ZOO.iter().filter(|mutant| !is_settled(mutant)).map(Mutant::name).collect();
    assert!(unsettled.is_empty(), "run `thalweg-sim --mutants --record` for {unsettled:?}");
}

/// Goal: only a difference counts as a detection. Method: a mutant that switches nothing off.
#[test]
fn a_test_that_never_or_always_fails_detects_nothing() {
    let judge =
        |detector| mutation::judge(&Mutant { switches: &[], deletes: "", detector, invariants: &[] }, &[1, 2], 1);

    assert_eq!(judge(Detector::Seed(Scenario::Clocks)), Finding::Survived);
    assert_eq!(judge(Detector::Script(|| {})), Finding::Survived);
    assert_eq!(judge(Detector::Script(|| panic!("always"))), Finding::Broken("panic: always".to_owned()));
}
