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
