//! The liveness scenario alone. `THALWEG_SIM_SEEDS` sets the number of seeds.

use thalweg_sim::liveness::run;
use thalweg_sim::world::Counts;

#[test]
fn a_healthy_core_takes_writes_while_faults_last() {
    let (seed_count, mut counts) = (crate::seed_count(30), Counts::default());
    for seed in 0..seed_count {
        counts.add(run(seed, None).unwrap_or_else(|violation| panic!("seed {seed}: {violation}")));
    }
    assert!(counts.elections > seed_count && counts.acked > 50 * seed_count, "{counts:?}");
}

#[cfg(feature = "mutants")]
#[test]
fn each_deleted_rule_of_liveness_is_detected() {
    for wanted in ["fresh-evidence", "cut-off-leader", "stuck-disk", "voters-by-rack", "replicas-by-rack"] {
        crate::mutants::assert_detected(thalweg_sim::run::Scenario::Liveness, |name| name == wanted);
    }
}
