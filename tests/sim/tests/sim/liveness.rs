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
