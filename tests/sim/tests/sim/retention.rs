//! The scenario of `retention.groups` alone. `THALWEG_SIM_SEEDS` sets the number of seeds.

use thalweg_sim::retention::run;

#[test]
fn only_what_the_named_groups_have_read_expires() {
    let seed_count = crate::seed_count(200);
    let counts =
        (0..seed_count).map(|seed| run(seed, None).unwrap_or_else(|violation| panic!("seed {seed}: {violation}")));
    assert!(counts.sum::<usize>() as u64 > seed_count);
}
