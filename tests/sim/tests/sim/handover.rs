//! The handover scenario alone. `THALWEG_SIM_SEEDS` sets the number of seeds.

use thalweg_sim::handover::{Reached, Situation, Step, Strike, run};

#[test]
fn planned_changes_lose_no_record_with_each_fault_at_each_step() {
    let run = |seed| run(seed, None).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
    let seed_count = crate::seed_count(200);
    let reached: Reached = (0..seed_count).flat_map(run).collect();

    let faults = Step::ALL.into_iter().flat_map(|step| Strike::ALL.map(|strike| Situation::Fault(step, strike)));
    let others = [
        Situation::HeldBatch,
        Situation::SecondAttempt,
        Situation::UnknownOutcome,
        Situation::ForcedStop,
        Situation::AwaitedRejoin,
    ];
    let mut missed: Vec<Situation> = faults.chain(others).filter(|situation| !reached.contains(situation)).collect();

    // Any change of the metadata shifts the schedules, so a rare situation may need more seeds.
    for seed in seed_count..5 * seed_count {
        if missed.is_empty() {
            break;
        }
        let reached = run(seed);
        missed.retain(|situation| !reached.contains(situation));
    }
    assert_eq!(missed, []);
}
