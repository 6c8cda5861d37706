//! The transaction scenario alone. `THALWEG_SIM_SEEDS` sets the number of seeds.

use thalweg_sim::transactions::run;

fn seed_count(default: u64) -> u64 {
    std::env::var("THALWEG_SIM_SEEDS").map_or(default, |count| count.parse().expect("a number of seeds"))
}

#[test]
fn transactions_are_atomic_and_none_stays_open() {
    let seed_count = seed_count(50);
    let commits =
        (0..seed_count).map(|seed| run(seed, None).unwrap_or_else(|violation| panic!("seed {seed}: {violation}")));
    let commit_count: u64 = commits.sum();
    println!("{seed_count} seeds, {commit_count} commits");
    assert!(commit_count > 10 * seed_count);
}
