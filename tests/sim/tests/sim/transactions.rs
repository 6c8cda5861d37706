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

#[cfg(feature = "mutants")]
#[test]
fn each_deleted_rule_of_transactions_is_detected() {
    let mut survivors = Vec::new();
    for mutant in thalweg_sim::zoo::ZOO.iter().filter(|mutant| mutant.name().starts_with("txn")) {
        thalweg_model::mutant::choose(mutant.switches);
        match (0..seed_count(2_000)).find_map(|seed| Some((seed, run(seed, None).err()?))) {
            Some((seed, violation)) => {
                println!("{}, seed {seed}: {violation}", mutant.name());
                thalweg_model::mutant::choose(&[]);
                assert!(run(seed, None).is_ok(), "seed {seed} also fails without the mutant");
            }
            None => survivors.push(mutant.name()),
        }
    }
    assert!(survivors.is_empty(), "{survivors:?}");
}
