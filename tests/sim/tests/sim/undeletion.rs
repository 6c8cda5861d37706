//! The scenario of undeletions alone. `THALWEG_SIM_SEEDS` sets the number of seeds.

use thalweg_sim::undeletion::run;

#[test]
fn a_restored_topic_has_every_committed_record_and_its_group_skips_none() {
    let seed_count = crate::seed_count(200);
    let counts =
        (0..seed_count).map(|seed| run(seed, None).unwrap_or_else(|violation| panic!("seed {seed}: {violation}")));
    assert!(counts.sum::<usize>() as u64 > seed_count);
}
