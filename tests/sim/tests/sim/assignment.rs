//! The consumer group scenario alone. `THALWEG_SIM_SEEDS` sets the number of seeds.

use thalweg_sim::assignment::run;

use crate::seed_count;

#[test]
fn no_partition_has_two_owners_and_each_gets_one() {
    let seed_count = seed_count(50);
    let moves =
        (0..seed_count).map(|seed| run(seed, None).unwrap_or_else(|violation| panic!("seed {seed}: {violation}")));
    let move_count: i64 = moves.sum();
    println!("{seed_count} seeds, {move_count} changes of owner");
    assert!(move_count.unsigned_abs() > 20 * seed_count);
}

#[cfg(feature = "mutants")]
#[test]
fn each_deleted_rule_of_consumer_groups_is_detected() {
    let mut survivors = Vec::new();
    for mutant in thalweg_sim::zoo::ZOO.iter().filter(|mutant| mutant.name().starts_with("assign-")) {
        thalweg_model::mutant::choose(mutant.switches);
        // The seeds that detect the rarest mutants come first.
        match [71, 313, 1_155, 2_886]
            .into_iter()
            .chain(0..seed_count(2_000))
            .find_map(|seed| Some((seed, run(seed, None).err()?)))
        {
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
