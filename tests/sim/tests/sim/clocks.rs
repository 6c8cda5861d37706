//! The clock scenario alone. `THALWEG_SIM_SEEDS` sets the number of seeds.

use thalweg_sim::clocks::run;

#[test]
fn no_wrong_clock_expires_anything_early() {
    let seed_count =
        std::env::var("THALWEG_SIM_SEEDS").map_or(1_000, |count| count.parse().expect("a number of seeds"));
    let checked = |seed| {
        run(seed, None).unwrap_or_else(|violation| {
            let mut trace = Vec::new();
            drop(run(seed, Some(&mut trace)));
            panic!("{}\nseed {seed}: {violation}", trace.join("\n"))
        })
    };
    assert!((0..seed_count).map(checked).sum::<usize>() as u64 > 50 * seed_count);
}
