use super::*;

const HOUR: i64 = 3_600_000;
const MONTH: i64 = 30 * 86_400_000;
const START: i64 = 1_800_000_000_000;

/// Nodes that tick and compare every two seconds.
struct Cluster {
    elapsed_ms: i64,
    /// The guard, the error of the wall clock, and the machine.
    nodes: Vec<(ClockGuard, i64, u64)>,
    survey: ClockSurvey<usize>,
}

impl Cluster {
    fn new(nodes: &[(i64, u64)]) -> Cluster {
        let node = |(error, machine): &(i64, u64)| {
            (ClockGuard::new(Reading::new(Timestamp(START + error), 0)), *error, *machine)
        };
        let mut cluster =
            Cluster { elapsed_ms: 0, nodes: nodes.iter().map(node).collect(), survey: Default::default() };
        cluster.run(4_000);
        cluster
    }

    fn reading(&self, node: usize) -> Reading {
        Reading::new(Timestamp(START + self.elapsed_ms + self.nodes[node].1), self.elapsed_ms)
    }

    fn run(&mut self, ms: i64) {
        for _ in 0..ms / 2_000 {
            self.elapsed_ms += 2_000;
            for node in 0..self.nodes.len() {
                let (now, is_only_node) = (self.reading(node), self.nodes.len() == 1);
                let (guard, _, machine) = &mut self.nodes[node];
                guard.tick(now);
                let clock = NodeClock::new(now.wall, guard.standing(now), *machine);
                guard.compared(now, Comparison { is_only_node, ..self.survey.report(self.elapsed_ms, node, clock) });
            }
        }
    }

    /// Turns all machines off for `ms`. Their uptime goes on, as if each disk had moved to a machine that has run for long.
    fn reboot(&mut self, ms: i64) {
        self.elapsed_ms += ms;
        for node in 0..self.nodes.len() {
            let saved = self.nodes[node].0.saved().unwrap();
            self.nodes[node].0 = ClockGuard::resumed(saved, self.nodes[node].0.gaps(), false, self.reading(node));
        }
    }

    /// The errors of both bounds.
    fn errors(&self, node: usize) -> (i64, i64) {
        let bounds = self.nodes[node].0.estimate().bounds(self.reading(node));
        (bounds.earliest.0 - START - self.elapsed_ms, bounds.latest.0 - START - self.elapsed_ms)
    }

    fn doubt(&self, node: usize) -> Option<(Standing, i64)> {
        self.nodes[node].0.doubt(self.reading(node))
    }
}

#[test]
fn a_jump_widens_the_bounds_of_a_lone_node_before_the_next_tick_and_until_it_is_undone() {
    for (jump, errors) in [(MONTH, (0, MONTH)), (-MONTH, (-MONTH, 0))] {
        let mut lone = Cluster::new(&[(0, 1)]);
        assert_eq!((lone.errors(0), lone.doubt(0)), ((0, 0), None));
        lone.nodes[0].1 = jump;
        assert_eq!(lone.errors(0), errors);
        lone.run(86_400_000);
        assert_eq!((lone.errors(0), lone.doubt(0)), (errors, Some((Standing::Jumped, jump))));
        lone.nodes[0].1 = 0;
        assert_eq!((lone.errors(0), lone.doubt(0)), ((0, 0), None));
    }
}

#[test]
fn a_lone_node_accepts_a_jump_that_lasts_as_long_as_it_is_large() {
    let mut lone = Cluster::new(&[(0, 1)]);
    lone.nodes[0].1 = 600_000;
    lone.run(598_000);
    assert_eq!(lone.errors(0), (0, 600_000));
    lone.run(6_000);
    assert_eq!((lone.errors(0), lone.doubt(0)), ((600_000, 600_000), None));
}

#[test]
fn the_nights_and_weekends_of_a_lone_machine_do_not_add_up() {
    let mut lone = Cluster::new(&[(0, 1)]);
    for _ in 0..2 {
        for (off_hours, late_hours) in [(64, 64), (15, 0), (15, 0), (15, 0)] {
            lone.reboot(off_hours * HOUR);
            lone.run(9 * HOUR);
            assert_eq!(lone.errors(0), (-late_hours * HOUR, 0));
        }
    }
}

/// The uptime of a virtual machine stands still while its host sleeps. Each morning its clock overshoots, and is corrected.
#[test]
fn sleeps_do_not_add_up_on_a_machine_that_runs_less_than_one_of_them_waits() {
    let mut lone = Cluster::new(&[(0, 1)]);
    for day in 1..=10 {
        for step in [22 * HOUR + 30_000, -30_000] {
            lone.nodes[0].1 += step;
            lone.run(HOUR);
        }
        let (earliest, latest) = lone.errors(0);
        assert_eq!(latest - earliest, day.min(3) * 22 * HOUR);
    }
}

#[test]
fn a_night_is_accepted_without_the_jump_before_or_after_it() {
    for (first, second) in [(16 * HOUR, MONTH), (MONTH, 16 * HOUR)] {
        let mut lone = Cluster::new(&[(0, 1)]);
        for (step, hours) in [(first, 3), (second, 5)] {
            lone.nodes[0].1 += step;
            lone.run(hours * HOUR);
        }
        assert_eq!(lone.doubt(0), Some((Standing::Jumped, MONTH)));
    }
}

#[test]
fn a_gap_waits_a_quarter_of_its_size_within_limits() {
    for (size_ms, wait_ms) in [(HOUR, HOUR), (8 * HOUR, 4 * HOUR), (-MONTH, MONTH / 4), (100 * MONTH, MONTH)] {
        let mut gaps = gaps::Gaps::default();
        let due = [MONTH, wait_ms - 1, 1].map(|elapsed_ms| {
            gaps.observe(elapsed_ms, size_ms);
            gaps.take_due_ms()
        });
        assert_eq!(due, [0, 0, size_ms]);
    }
}

#[test]
fn a_contradicted_clock_does_not_wait_while_its_node_is_stopped() {
    let mut two = Cluster::new(&[(0, 1), (0, 2)]);
    two.nodes[0].1 = HOUR;
    two.run(4_000);
    two.elapsed_ms += MONTH;
    let guard = &two.nodes[0].0;
    let mut guard = ClockGuard::resumed(guard.saved().unwrap(), guard.gaps(), true, two.reading(0));
    guard.tick(two.reading(0));
    assert_eq!(guard.standing(two.reading(0)), Standing::Jumped);
}

#[test]
fn small_steps_add_up_to_a_jump() {
    let mut lone = Cluster::new(&[(0, 1)]);
    for _ in 0..1_000 {
        lone.nodes[0].1 += 5_000;
        lone.run(2_000);
    }
    assert!(lone.errors(0).0 < TOLERANCE_MS, "{:?}", lone.errors(0));
}

#[test]
fn a_majority_outvotes_a_wrong_clock_for_as_long_as_it_is_wrong() {
    for error in [60_000, -60_000] {
        let mut three = Cluster::new(&[(error, 1), (0, 2), (0, 3)]);
        three.run(600_000);
        assert_eq!((three.errors(0), three.doubt(0)), ((error.min(0), 0), Some((Standing::Disagrees, error))));
        assert_eq!((three.errors(1), three.doubt(1)), ((0, 0), None));
        three.nodes[0].1 = 0;
        assert_eq!((three.errors(0), three.doubt(0)), ((0, 0), None));
    }
}

#[test]
fn nodes_that_jump_together_do_not_confirm_each_other() {
    for machines in [[1, 1, 1], [1, 2, 3]] {
        let mut three = Cluster::new(&machines.map(|machine| (0, machine)));
        three.nodes.iter_mut().for_each(|node| node.1 = MONTH);
        three.run(600_000);
        assert_eq!((three.errors(2), three.doubt(2)), ((0, MONTH), Some((Standing::Jumped, MONTH))));
    }
}

#[test]
fn only_two_machines_can_confirm_how_long_they_were_off() {
    let mut separate = Cluster::new(&[(0, 1), (0, 2), (0, 3)]);
    let mut shared = Cluster::new(&[(0, 1), (0, 1), (0, 1)]);
    for cluster in [&mut separate, &mut shared] {
        cluster.reboot(MONTH);
        cluster.run(4_000);
    }
    assert_eq!((separate.errors(0), separate.doubt(0)), ((0, 0), None));
    assert_eq!((shared.errors(0), shared.doubt(0)), ((-MONTH, 0), Some((Standing::Rebooted, MONTH))));
    let now = shared.reading(0);
    shared.nodes[0].0.accept(now);
    shared.run(4_000);
    assert_eq!((shared.errors(1), shared.doubt(1)), ((0, 0), None));
}

#[test]
fn two_new_nodes_that_disagree_expire_nothing() {
    let mut two = Cluster::new(&[(0, 1), (MONTH, 2)]);
    two.run(600_000);
    assert_eq!(two.nodes[1].0.estimate().bounds(two.reading(1)).earliest, Timestamp(0));
    assert_eq!(two.doubt(1), Some((Standing::Disagrees, MONTH)));
}

#[test]
fn a_restart_in_the_same_boot_finds_a_jump_that_happened_meanwhile() {
    let saved = Cluster::new(&[(0, 1)]).nodes[0].0.saved().unwrap();
    for (error, doubt) in [(0, None), (MONTH, Some((Standing::Jumped, MONTH)))] {
        let now = Reading::new(Timestamp(START + 3_600_000 + error), 3_600_000);
        assert_eq!(ClockGuard::restored(saved, true, now).doubt(now), doubt);
    }
}

/// Found by seed 54382 of the simulator.
#[test]
fn the_wait_for_one_clock_does_not_count_for_another_after_a_restart() {
    let mut lone = Cluster::new(&[(0, 1)]);
    lone.nodes[0].1 = -MONTH;
    lone.run(600_000);
    for is_same_boot in [true, false] {
        lone.nodes[0].1 = 60_000;
        let saved = lone.nodes[0].0.saved().unwrap();
        assert_eq!(ClockGuard::restored(saved, is_same_boot, lone.reading(0)).saved().unwrap().held_ms, 0);
    }
    lone.nodes[0].1 = -MONTH;
    let saved = lone.nodes[0].0.saved().unwrap();
    // The wait begins at the second tick: at the first, the comparison from before the jump contradicts the clock.
    assert_eq!(ClockGuard::restored(saved, true, lone.reading(0)).saved().unwrap().held_ms, 596_000);
}

#[test]
fn extreme_values_do_not_overflow() {
    for a in [i64::MIN, -1, 0, i64::MAX] {
        for b in [i64::MIN, -1, 0, i64::MAX] {
            let now = Reading::new(Timestamp(a), b);
            let mut guard =
                ClockGuard::restored(SavedClock::new(Timestamp(b), Reading::new(Timestamp(b), a), b, false), true, now);
            let mut survey = ClockSurvey::default();
            survey.report(a, 1, NodeClock::new(Timestamp(a), Standing::Steady, 1));
            guard.compared(now, survey.report(a, 2, NodeClock::new(Timestamp(b), Standing::Steady, 2)));
            guard.tick(Reading::new(Timestamp(b), a));
            guard.doubt(now);
            assert!(guard.estimate().bounds(now).width_ms() >= 0);
        }
    }
}
