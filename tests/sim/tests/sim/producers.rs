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

#[cfg(feature = "mutants")]
#[test]
fn each_deleted_rule_of_producers_is_detected() {
    for (name, invariant) in [
        ("producer-log-time", 28),
        ("producer-idle-since-write", 28),
        ("producer-gap", 29),
        ("producer-marker-first", 29),
    ] {
        thalweg_model::mutant::choose(thalweg_sim::zoo::find(name).unwrap().switches);
        let is_detected = |seed: &u64| run(*seed, None).is_err_and(|violation| violation.invariant == invariant);
        let seed = (0..seed_count(2_000)).find(is_detected).unwrap_or_else(|| panic!("{name} survives"));
        println!("{name}: seed {seed}");
    }
}
