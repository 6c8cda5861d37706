//! The streams group scenario alone. `THALWEG_SIM_SEEDS` sets the number of seeds.

use thalweg_sim::assignment::streams::run;

#[test]
fn no_task_is_ever_active_twice_and_the_group_settles() {
    let seed_count = crate::seed_count(30);
    let moves =
        (0..seed_count).map(|seed| run(seed, None).unwrap_or_else(|violation| panic!("seed {seed}: {violation}")));
    let move_count: i64 = moves.sum();
    assert!(move_count.unsigned_abs() > 15 * seed_count, "{move_count}");
}
