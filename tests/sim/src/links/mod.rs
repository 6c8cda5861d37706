//! Simulates the copy of four linked partitions on the production machine (invariant 40).

pub mod world;

use bytes::Bytes;
use thalweg_broker::machine::link::copy::Mode;
use thalweg_model::Offset;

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
    /// In a topic without retention.
    Trim,
    /// By size. The topic may be compacted too, and the link may follow trims.
    Retention,
    /// Any batch may hold a tombstone, so the copy needs them all.
    Compaction,
}

impl Scenario {
    fn new(seed: u64) -> Scenario {
        let mut world = World::new(seed, PARTITION_COUNT as i32);
        let loss = LOSSES[seed as usize % LOSSES.len()];
        if matches!(loss, None | Some(Loss::Retention)) {
            world.template.tombstone_ms = world.rng.chance(500).then_some(i64::MAX);
            world.template.follows_trims = world.rng.chance(250);
            world.template.retention.has_size_limit = true;
        }
        if matches!(loss, Some(Loss::Compaction | Loss::Trim)) {
            // A first copy may miss tombstones (K5) and follows trims (K2), so it ends before the faults begin.
            world.template.tombstone_ms = (loss == Some(Loss::Compaction)).then_some(TOMBSTONE_MS.cast_signed());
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
            (6..=9, Some(Loss::Retention)) => {
                self.lose(index, Loss::Retention);
                "retention at the source"
            }
            (10, _) => {
                // Rarely for so long that the copy reports it.
                let wait_ms = if world.rng.chance(40) { 17_000 } else { 0 };
                world.sources[index].slow_until_ms = world.now_ms + wait_ms + world.rng.below(2_000);
                world.write(index, 1, 0);
                world.run(wait_ms);
                "slow source"
            }
            (choice, _) => {
                world.write(index, 1 + choice.cast_signed() % 4, if choice == 5 { 500 } else { 0 });
                "write"
            }
        }
    }

    fn lose(&mut self, index: usize, loss: Loss) {
        self.has_lost[index] = loss != Loss::Retention;
        let world = &mut self.world;
        match loss {
            Loss::UncleanElection => world.truncate(index, 2),
            Loss::Retention => {
                let source = &mut world.sources[index];
                source.start = source.start.max(source.end.plus(-world.rng.below(6).cast_signed()));
            }
            Loss::Trim => world.sources[index].start = world.sources[index].end,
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
                let has_last = source.start == source.end || local.records().last() == source.batches.last();
                let is_trimmed = !world.template.follows_trims || local.start == source.start;
                local.failure.is_some() || (local.committed == source.end && has_last && is_trimmed)
            });
            if is_settled && world.machine.held_bytes() == 0 {
                return Ok(());
            }
        }
        let status = world.status();
        Err(Violation { invariant: 21, message: format!("links: the copy neither ends nor fails: {status:?}") })
    }

    fn check(&self, index: usize) -> Result<(), Violation> {
        let (source, local) = (&self.world.sources[index], &self.world.locals[index]);
        let (records, template) = (local.readable(), &self.world.template);
        let may_have_holes = template.retention.has_size_limit && template.tombstone_ms.is_none();
        let holes_end = if may_have_holes { source.start } else { Offset::ZERO };
        let is_broken =
            |pair: &&[Bytes]| chain(&pair[0]).1 != chain(&pair[1]).0 && header(&pair[1]).base_offset > holes_end;
        let copied_count: i64 = local.records().iter().map(|batch| i64::from(header(batch).record_count)).sum();
        let is_missing = |batch| header(batch).base_offset >= source.start && !records.contains(batch);
        let fault = if let Some(pair) = records.windows(2).find(is_broken) {
            format!("the batch at {} followed another one at the source", header(&pair[1]).base_offset)
        } else if let Some(failure) = local.failure.as_ref().filter(|_| !self.has_lost[index]) {
            format!("it failed, though the source lost nothing: {failure}")
        } else if local.failure.is_none() && source.batches.iter().any(is_missing) {
            "it lacks a batch of the source".to_owned()
        } else if local.start > source.start || (self.loss == Some(Loss::Trim) && local.start > Offset::ZERO) {
            format!("it deleted the records below {}", local.start)
        } else if local.expired.count > local.end().0 - copied_count {
            format!("it has {copied_count} records below {}, but counts {:?}", local.end(), local.expired)
        } else {
            return Ok(());
        };
        Err(Violation { invariant: 40, message: format!("links: partition {index}: {fault}") })
    }
}

const LOSSES: [Option<Loss>; 5] =
    [None, Some(Loss::Retention), Some(Loss::UncleanElection), Some(Loss::Trim), Some(Loss::Compaction)];
const PARTITION_COUNT: usize = 4;
const TOMBSTONE_MS: u64 = 1_000;
const HEAL_MS: u64 = 20_000;
