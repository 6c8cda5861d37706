//! Simulates the copy of four linked partitions on the production machine (invariant 40).

pub mod world;

use thalweg_broker::machine::link::copy::Mode;

use crate::checker::Violation;
use world::{World, chain, header};

/// Runs one seed and appends its events to `trace`. Returns how many partitions failed because their source lost records.
///
/// # Errors
/// The first invariant that was violated.
pub fn run(seed: u64, mut trace: Option<&mut Vec<String>>) -> Result<usize, Violation> {
    let mut scenario = Scenario::new(seed);
    for _ in 0..120 {
        let index = scenario.world.rng.index(PARTITION_COUNT);
        let event = scenario.step(index);
        let world = &mut scenario.world;
        if let Some(trace) = &mut trace {
            let (source, copy) = (world.sources[index].end, world.locals[index].end());
            trace.push(format!("{} {event}; partition {index} is copied to {copy} of {source}", world.now_ms));
        }
        let ms = world.rng.below(150);
        world.run(ms);
    }
    scenario.heal()?;
    (0..PARTITION_COUNT).try_for_each(|index| scenario.check(index))?;
    Ok(scenario.world.locals.iter().filter(|local| local.failure.is_some()).count())
}

struct Scenario {
    world: World,
    loss: Option<Loss>,
    has_lost: [bool; PARTITION_COUNT],
}

/// How the source loses records.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Loss {
    UncleanElection,
    Retention,
    /// Any batch may hold a tombstone, so the copy needs them all.
    Compaction,
}

impl Scenario {
    fn new(seed: u64) -> Scenario {
        let mut world = World::new(seed, PARTITION_COUNT as i32);
        let loss =
            [None, Some(Loss::UncleanElection), Some(Loss::Retention), Some(Loss::Compaction)][seed as usize % 4];
        if loss == Some(Loss::Compaction) {
            // A first copy may miss tombstones (K5), so it ends before the faults begin.
            world.template.tombstone_ms = Some(TOMBSTONE_MS.cast_signed());
            (0..PARTITION_COUNT).for_each(|index| world.write(index, 1, 0));
            world.run(1_000);
        }
        (world.fault_percent, world.damage_count, world.delay_ms_max) = (5, 3, world.rng.between(10, 200));
        Scenario { world, loss, has_lost: [false; PARTITION_COUNT] }
    }

    /// Returns the name of the event.
    fn step(&mut self, index: usize) -> &'static str {
        let world = &mut self.world;
        match (world.rng.below(40), self.loss) {
            (0, _) => {
                world.fail_over();
                "local election"
            }
            (1 | 2, _) => {
                world.elect(index);
                "election at the source"
            }
            (3, _) => {
                world.pause(200);
                "pause"
            }
            (4, Some(loss)) => {
                self.lose(index, loss);
                "loss at the source"
            }
            (choice, _) => {
                world.write(index, 1 + choice.cast_signed() % 4, if choice == 5 { 500 } else { 0 });
                "write"
            }
        }
    }

    fn lose(&mut self, index: usize, loss: Loss) {
        self.has_lost[index] = true;
        let world = &mut self.world;
        match loss {
            Loss::UncleanElection => world.truncate(index, 2),
            Loss::Retention => world.sources[index].start = world.sources[index].end,
            Loss::Compaction => {
                let position = world.sources[index].batches.len();
                (0..2).for_each(|_| world.write(index, 1, 0));
                world.template.mode = if world.rng.chance(500) { Mode::Hold } else { Mode::Copy };
                world.run(TOMBSTONE_MS + 10);
                world.template.mode = Mode::Copy;
                world.sources[index].batches.remove(position);
            }
        }
    }

    fn heal(&mut self) -> Result<(), Violation> {
        let world = &mut self.world;
        (world.fault_percent, world.damage_count) = (0, 0);
        for _ in 0..HEAL_MS / 500 {
            world.run(500);
            let is_settled = world.sources.iter().zip(&world.locals).all(|(source, local)| {
                let has_last = local.records().last().is_none_or(|last| source.batches.last() == Some(last));
                local.failure.is_some() || (local.committed == source.end && has_last)
            });
            if is_settled && world.machine.held_bytes() == 0 {
                return Ok(());
            }
        }
        let status = world.machine.status(world.now(), |(_, index)| Some(world.locals[index.0 as usize].committed));
        Err(Violation { invariant: 21, message: format!("links: the copy neither ends nor fails: {status:?}") })
    }

    fn check(&self, index: usize) -> Result<(), Violation> {
        let (source, local) = (&self.world.sources[index], &self.world.locals[index]);
        let records = local.records();
        let is_missing = |batch| header(batch).base_offset >= source.start && !records.contains(batch);
        let fault = if let Some(pair) = records.windows(2).find(|pair| chain(&pair[0]).1 != chain(&pair[1]).0) {
            format!("the batch at {} followed another one at the source", header(&pair[1]).base_offset)
        } else if let Some(failure) = local.failure.as_ref().filter(|_| !self.has_lost[index]) {
            format!("it failed, though the source lost nothing: {failure}")
        } else if local.failure.is_none() && source.batches.iter().any(is_missing) {
            "it lacks a batch of the source".to_owned()
        } else {
            return Ok(());
        };
        Err(Violation { invariant: 40, message: format!("links: partition {index}: {fault}") })
    }
}

const PARTITION_COUNT: usize = 4;
const TOMBSTONE_MS: u64 = 1_000;
const HEAL_MS: u64 = 20_000;
