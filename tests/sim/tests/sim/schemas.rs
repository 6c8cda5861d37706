//! The schema validation scenario alone.

use thalweg_sim::schemas::run;

#[test]
fn only_records_without_their_schema_are_refused_and_the_others_keep_their_order() {
    let seed_count = crate::seed_count(100);
    let counts =
        (0..seed_count).map(|seed| run(seed, None).unwrap_or_else(|violation| panic!("seed {seed}: {violation}")));
    assert!(counts.sum::<usize>() as u64 > 20 * seed_count);
}
