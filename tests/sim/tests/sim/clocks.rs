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

#[cfg(feature = "mutants")]
#[test]
fn each_deleted_rule_of_clocks_is_detected() {
    for mutant in thalweg_sim::zoo::ZOO.iter().filter(|mutant| mutant.name().starts_with("clock")) {
        thalweg_model::mutant::choose(mutant.switches);
        let found = (0..1_000).find_map(|seed| Some((seed, run(seed, None).err()?)));
        let (seed, violation) = found.unwrap_or_else(|| panic!("{} survives", mutant.name()));
        println!("{}, seed {seed}: {violation}", mutant.name());
        thalweg_model::mutant::choose(&[]);
        assert!(run(seed, None).is_ok(), "seed {seed} also fails without the mutant");
    }
}
