//! Simulates the wall clocks of up to five nodes on the production guard and survey (invariants 30 and 31).
//!
//! Nodes date items and expire them, as they do with records, offsets and tombstones. One machine's clock is wrong at a time.

use thalweg_model::Timestamp;
use thalweg_model::clock::{ClockGuard, ClockSurvey, Gap, NodeClock, Reading, SavedClock, TOLERANCE_MS, TimeBounds};

use crate::checker::Violation;
use crate::rng::Rng;

/// Runs one seed and appends its events to `trace`. Returns the number of items that expired.
///
/// # Errors
/// The first invariant that was violated.
pub fn run(seed: u64, mut trace: Option<&mut Vec<String>>) -> Result<usize, Violation> {
    let mut scenario = Scenario::new(seed);
    for _ in 0..STEP_COUNT {
        let event = scenario.step();
        if let Some(trace) = &mut trace {
            trace.push(format!("clocks {} ms: {event}", scenario.now_ms - START_MS));
        }
        scenario.expire()?;
    }
    scenario.heal()?;
    Ok(scenario.expired_count)
}

struct Scenario {
    rng: Rng,
    /// The true time.
    now_ms: i64,
    machines: Vec<Machine>,
    nodes: Vec<Node>,
    /// Kept by node 0, by the uptime of its machine.
    survey: ClockSurvey<usize>,
    /// The machine whose clock is wrong, and when it is corrected.
    wrong: Option<(usize, i64)>,
    items: Vec<Item>,
    expired_count: usize,
}

struct Machine {
    boot_count: u64,
    booted_at_ms: i64,
    /// Within the tolerance, and constant.
    skew_ms: i64,
    jump_ms: i64,
}

struct Node {
    machine: usize,
    guard: ClockGuard,
    /// With the machine's boot count.
    saved: Option<(u64, SavedClock)>,
    saved_gaps: Vec<Gap>,
    is_cut_off: bool,
}

struct Item {
    written_at_ms: i64,
    dated: Timestamp,
    retention_ms: i64,
}

impl Scenario {
    fn new(seed: u64) -> Scenario {
        let mut rng = Rng::new(seed).fork();
        let node_count = 1 + rng.index(5);
        let machine_count = if rng.chance(600) { node_count } else { 1 + rng.index(node_count) };
        let machine = |_| Machine {
            boot_count: 0,
            booted_at_ms: START_MS - rng.below(DAY_MS.unsigned_abs()) as i64,
            skew_ms: rng.below(2 * SKEW_MS.unsigned_abs()) as i64 - SKEW_MS,
            jump_ms: 0,
        };
        let machines: Vec<Machine> = (0..machine_count).map(machine).collect();
        let node = |number: usize| {
            let machine = number % machine_count;
            Node {
                machine,
                guard: ClockGuard::new(machines[machine].reading(START_MS)),
                saved: None,
                saved_gaps: Vec::new(),
                is_cut_off: false,
            }
        };
        let nodes = (0..node_count).map(node).collect();
        let (survey, items) = Default::default();
        let mut scenario =
            Scenario { rng, now_ms: START_MS, machines, nodes, survey, wrong: None, items, expired_count: 0 };
        (0..3).for_each(|_| scenario.pass(2_000));
        scenario
    }

    fn step(&mut self) -> String {
        let node = self.rng.index(self.nodes.len());
        let machine = self.nodes[node].machine;
        match self.rng.below(20) {
            0..=1 => self.jump(machine),
            2 => {
                // A node that never sees the correction would take two jumps for a long one.
                let (off_ms, may_jump) = (self.span(), self.wrong.is_none());
                self.reboot(machine, off_ms);
                let jump = if may_jump && self.rng.chance(500) { self.jump(machine) } else { String::new() };
                (machine..self.nodes.len()).step_by(self.machines.len()).for_each(|node| self.restart(node));
                format!("machine {machine} was off for {off_ms} ms; {jump}")
            }
            3 => {
                self.restart(node);
                format!("node {node} restarts")
            }
            4 => {
                self.nodes[node].is_cut_off ^= true;
                format!("node {node} is cut off: {}", self.nodes[node].is_cut_off)
            }
            5..=9 => self.date(node),
            kind => {
                let ms = if kind < 13 { self.span() } else { 2_000 };
                self.pass(ms);
                format!("{ms} ms pass")
            }
        }
    }

    fn span(&mut self) -> i64 {
        let limit_ms = [60_000, 3_600_000, 3 * DAY_MS][self.rng.index(3)];
        1 + self.rng.below(limit_ms.unsigned_abs()) as i64
    }

    /// A lone clock that stays wrong for a quarter of its error may be accepted, so the fault ends before that.
    fn jump(&mut self, machine: usize) -> String {
        if self.wrong.is_some() {
            return "no jump".to_owned();
        }
        let size_ms = [120_000, DAY_MS, 30 * DAY_MS][self.rng.index(3)];
        // A clock that is behind by its machine's downtime cannot be told from a short downtime.
        let is_behind = self.rng.chance(500) && !self.lacks_downtime(machine);
        self.machines[machine].jump_ms = if is_behind { -size_ms } else { size_ms };
        self.wrong = Some((machine, self.now_ms + self.rng.below(size_ms.unsigned_abs() / 5) as i64));
        format!("the clock of machine {machine} jumps by {} ms", self.machines[machine].jump_ms)
    }

    /// The skew of the node that expires an item uses up part of the tolerance.
    fn lacks_downtime(&self, machine: usize) -> bool {
        let now = &self.machines[machine];
        self.nodes.iter().filter(|node| node.machine == machine).any(|node| {
            node.saved.is_some_and(|(boot_count, saved)| {
                boot_count != now.boot_count
                    || saved.estimate.0 - saved.reading.uptime_ms < now.booted_at_ms - TOLERANCE_MS + SKEW_MS
            })
        })
    }

    fn reboot(&mut self, machine: usize, off_ms: i64) {
        self.advance(off_ms);
        // The disks may move to another machine that has been running.
        let uptime_ms = if self.rng.chance(300) { 20 * self.span() } else { 0 };
        let rebooted = &mut self.machines[machine];
        (rebooted.boot_count, rebooted.booted_at_ms) = (rebooted.boot_count + 1, self.now_ms - uptime_ms);
        if self.wrong.take_if(|(wrong, _)| *wrong == machine).is_some() {
            rebooted.jump_ms = 0;
        }
    }

    fn restart(&mut self, number: usize) {
        let node = &mut self.nodes[number];
        let machine = &self.machines[node.machine];
        let now = machine.reading(self.now_ms);
        node.guard = node.saved.map_or_else(
            || ClockGuard::new(now),
            |(boot_count, saved)| ClockGuard::resumed(saved, &node.saved_gaps, boot_count == machine.boot_count, now),
        );
        node.save(machine);
        if number == 0 {
            self.survey = ClockSurvey::default();
        }
    }

    fn advance(&mut self, ms: i64) {
        self.now_ms += ms;
        if let Some((machine, _)) = self.wrong.take_if(|(_, until_ms)| *until_ms <= self.now_ms) {
            self.machines[machine].jump_ms = 0;
            let now = self.machines[machine].reading(self.now_ms);
            for node in self.nodes.iter_mut().filter(|node| node.machine == machine) {
                node.guard.tick(now);
                node.save(&self.machines[machine]);
            }
        }
    }

    /// Every node ticks and compares once after `ms`.
    fn pass(&mut self, ms: i64) {
        self.advance(ms);
        let (uptime_ms, is_only_node) = (self.machines[0].reading(self.now_ms).uptime_ms, self.nodes.len() == 1);
        let first = self.rng.index(self.nodes.len());
        for number in (first..self.nodes.len()).chain(0..first) {
            let node = &mut self.nodes[number];
            let machine = &self.machines[node.machine];
            let now = machine.reading(self.now_ms);
            node.guard.tick(now);
            if !node.is_cut_off {
                let clock =
                    NodeClock::new(now.wall, node.guard.standing(now), machine.boot_count * 8 + node.machine as u64);
                let mut comparison = self.survey.report(uptime_ms, number, clock);
                comparison.is_only_node = is_only_node;
                node.guard.compared(now, comparison);
            }
            node.save(machine);
        }
    }

    fn bounds(&self, node: &Node) -> TimeBounds {
        node.guard.estimate().bounds(self.machines[node.machine].reading(self.now_ms))
    }

    fn date(&mut self, node: usize) -> String {
        let (dated, retention_ms) = (self.bounds(&self.nodes[node]).latest, self.span());
        self.items.push(Item { written_at_ms: self.now_ms, dated, retention_ms });
        format!("node {node} dates an item {} ms ahead; it lasts {retention_ms} ms", dated.0 - self.now_ms)
    }

    /// Any node may come to lead, so the one that is furthest ahead decides.
    fn expire(&mut self) -> Result<(), Violation> {
        let now = self.nodes.iter().map(|node| self.bounds(node).earliest).max().unwrap_or(Timestamp(0));
        for item in self.items.extract_if(.., |item| now.ms_since(item.dated) > item.retention_ms) {
            let early_ms = item.written_at_ms + item.retention_ms - self.now_ms;
            if early_ms > TOLERANCE_MS {
                return Err(Violation { invariant: 30, message: format!("an item expired {early_ms} ms early") });
            }
            self.expired_count += 1;
        }
        Ok(())
    }

    fn heal(&mut self) -> Result<(), Violation> {
        self.nodes.iter_mut().for_each(|node| node.is_cut_off = false);
        // Long enough for the end of a wrong clock, and then for all downtime to be accepted.
        for ms in [30 * DAY_MS, 2_000, self.now_ms - START_MS, 2_000, 2_000] {
            self.pass(ms);
        }
        self.expire()?;
        let is_in_doubt = |node: &Node| node.guard.doubt(self.machines[node.machine].reading(self.now_ms)).is_some();
        match self.nodes.iter().position(|node| is_in_doubt(node) || self.bounds(node).width_ms() > TOLERANCE_MS) {
            Some(node) => Err(Violation { invariant: 31, message: format!("node {node} still doubts its clock") }),
            None if self.items.is_empty() => Ok(()),
            None => Err(Violation { invariant: 31, message: "an item never expires".to_owned() }),
        }
    }
}

impl Node {
    fn save(&mut self, machine: &Machine) {
        self.saved = self.guard.saved().map(|saved| (machine.boot_count, saved));
        self.saved_gaps = self.guard.gaps().to_vec();
    }
}

impl Machine {
    fn reading(&self, now_ms: i64) -> Reading {
        Reading::new(Timestamp(now_ms + self.skew_ms + self.jump_ms), now_ms - self.booted_at_ms)
    }
}

const STEP_COUNT: usize = 300;
const START_MS: i64 = 1_800_000_000_000;
const DAY_MS: i64 = 86_400_000;
const SKEW_MS: i64 = 2_000;
