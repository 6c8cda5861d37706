//! The handover scenario alone. `THALWEG_SIM_SEEDS` sets the number of seeds.

use thalweg_sim::handover::{Reached, Situation, Step, Strike, run};

#[test]
fn planned_changes_lose_no_record_with_each_fault_at_each_step() {
    let run = |seed| run(seed, None).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
    let reached: Reached = (0..crate::seed_count(200)).flat_map(run).collect();

    let faults = Step::ALL.into_iter().flat_map(|step| Strike::ALL.map(|strike| Situation::Fault(step, strike)));
    let others = [
        Situation::HeldBatch,
        Situation::SecondAttempt,
        Situation::UnknownOutcome,
        Situation::ForcedStop,
        Situation::AwaitedRejoin,
    ];
    let missed: Vec<Situation> = faults.chain(others).filter(|situation| !reached.contains(situation)).collect();
    assert_eq!(missed, []);
}
