//! The consumer group scenario alone. `THALWEG_SIM_SEEDS` sets the number of seeds.

use thalweg_sim::assignment::{run, run_with_operator};
use thalweg_sim::checker::Violation;

use crate::seed_count;

#[test]
fn no_partition_has_two_owners_and_each_gets_one() {
    check(|seed| run(seed, None));
}

#[test]
fn no_change_of_form_gives_a_partition_two_owners_and_no_paused_partition_is_read() {
    check(|seed| run_with_operator(seed, None));
}

fn check(run: impl Fn(u64) -> Result<i64, Violation>) {
    let seed_count = seed_count(50);
    let moves = (0..seed_count).map(|seed| run(seed).unwrap_or_else(|violation| panic!("seed {seed}: {violation}")));
    let move_count: i64 = moves.sum();
    assert!(move_count.unsigned_abs() > 20 * seed_count, "{move_count} changes of owner in {seed_count} seeds");
}
