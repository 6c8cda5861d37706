//! The producer scenario alone. `THALWEG_SIM_SEEDS` sets the number of seeds.

use thalweg_sim::producers::run;

fn seed_count(default: u64) -> u64 {
    std::env::var("THALWEG_SIM_SEEDS").map_or(default, |count| count.parse().expect("a number of seeds"))
}

#[test]
fn a_retry_is_stored_once_and_every_replica_takes_the_next_batch() {
    for seed in 0..seed_count(50) {
        let mut story = Vec::new();
        if let Err(violation) = run(seed, Some(&mut story)) {
            panic!("{}\nseed {seed}: {violation}", story.join("\n"));
        }
    }
}
