//! The rejoin scenario alone. `THALWEG_SIM_SEEDS` sets the number of seeds.

use std::collections::BTreeSet;

use thalweg_sim::rejoin::{Absence, Delay, run};

#[test]
fn a_late_follower_joins_under_continuous_writes_after_each_absence() {
    let run = |seed| run(seed, None).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
    let reached: BTreeSet<_> = (0..crate::seed_count(60)).map(run).collect();
    assert_eq!(reached.len(), Delay::ALL.len() * Absence::ALL.len());
}
