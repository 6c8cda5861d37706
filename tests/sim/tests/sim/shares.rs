//! The share group scenario alone. `THALWEG_SIM_SEEDS` sets the number of seeds.

use thalweg_sim::shares::run;

#[test]
fn every_record_is_finished_and_none_is_delivered_afterwards() {
    let seed_count = std::env::var("THALWEG_SIM_SEEDS").map_or(100, |count| count.parse().expect("a number of seeds"));
    let counts =
        (0..seed_count).map(|seed| run(seed, None).unwrap_or_else(|violation| panic!("seed {seed}: {violation}")));
    assert!(counts.sum::<usize>() as u64 > 200 * seed_count);
}
