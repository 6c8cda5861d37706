//! The tiered storage scenario alone. `THALWEG_SIM_SEEDS` sets the number of seeds, and `THALWEG_SIM_FROM` the first one.

use thalweg_sim::tiering::{Counts, run};

fn number(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |number| number.parse().expect("a number"))
}

/// Prints the events of the first seed that fails.
#[test]
fn no_kept_record_is_lost_and_the_bucket_converges() {
    let (first, seed_count) = (number("THALWEG_SIM_FROM", 0), number("THALWEG_SIM_SEEDS", 200));
    let (mut sum, mut failures) = (Counts::default(), Vec::new());
    for seed in first..first + seed_count {
        match run(seed, None) {
            Ok(counts) => {
                sum.uploads += counts.uploads;
                sum.deletions += counts.deletions;
                sum.skipped_uploads += counts.skipped_uploads;
                sum.losses += counts.losses;
                sum.copies += counts.copies;
            }
            Err(violation) => failures.push((seed, violation.to_string())),
        }
    }
    println!("{sum:?}");
    if let Some((seed, _)) = failures.first() {
        let mut trace = Vec::new();
        assert!(run(*seed, Some(&mut trace)).is_err(), "seed {seed} is not deterministic");
        let failures: Vec<String> = failures.iter().map(|(seed, text)| format!("seed {seed}: {text}")).collect();
        panic!("{}\n{}", trace.join("\n"), failures.join("\n"));
    }
    assert!(seed_count < 100 || (sum.uploads > 5 * seed_count && sum.deletions > 2 * seed_count), "{sum:?}");
    assert!(seed_count < 100 || (sum.losses > seed_count && sum.copies > seed_count), "{sum:?}");
}

/// Each of them has failed.
#[test]
fn regression_seeds_pass() {
    for seed in [34, 539, 620, 1_853, 3_257, 4_395, 7_481, 18_754, 25_644, 36_621, 58_476, 99_973] {
        assert_eq!(run(seed, None).map(drop).map_err(|violation| violation.to_string()), Ok(()), "seed {seed}");
    }
}
