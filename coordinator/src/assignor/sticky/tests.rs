use super::*;
use crate::registry::context::Seed;

/// One member for each process, and one stateful subtopology.
fn problem(process_count: usize, task_count: i32, standby_count: usize) -> Problem {
    Problem {
        members: (0..process_count).collect(),
        processes: vec![Vec::new(); process_count],
        tasks: (0..task_count).map(|partition| Task { partition, is_stateful: true, ..Task::default() }).collect(),
        standby_count,
    }
}

/// Makes the result the present placement. Returns how many active tasks left a member.
fn run(problem: &mut Problem) -> usize {
    let mut moved_count = 0;
    for (at, placement) in assign(problem).into_iter().enumerate() {
        let before = std::mem::replace(&mut problem.tasks[at].present, placement.clone());
        moved_count += usize::from(before.active.is_some() && before.active != placement.active);
    }
    moved_count
}

fn spread(problem: &Problem, counts: impl Fn(&Task) -> bool) -> usize {
    let mut totals = vec![0; problem.members.len()];
    problem.tasks.iter().filter(|task| counts(task)).for_each(|task| totals[task.present.active.unwrap()] += 1);
    totals.iter().max().unwrap() - totals.iter().min().unwrap()
}

#[test]
fn any_start_gives_even_counts_one_copy_per_process_and_no_further_moves() {
    for seed in 0..2_000 {
        let mut random = Seed::new(seed, 1);
        let process_count = 1 + random.below(5);
        let mut problem = problem(process_count, random.below(30) as i32, random.below(3));
        problem.members.extend((0..random.below(6)).map(|_| random.below(process_count)));
        problem.processes.fill_with(|| vec![random.below(4).checked_sub(1)]);
        let member_count = problem.members.len();
        for task in &mut problem.tasks {
            task.is_stateful = random.below(3) > 0;
            task.present.active = random.below(member_count + 1).checked_sub(1);
            task.present.standbys = (0..random.below(3)).map(|_| random.below(member_count)).collect();
            task.warm = (0..random.below(2)).map(|_| random.below(member_count)).collect();
        }
        run(&mut problem);
        assert!(spread(&problem, |_| true) <= 1 && spread(&problem, |task| task.is_stateful) <= 1, "seed {seed}");
        for task in &problem.tasks {
            let wanted = if task.is_stateful { problem.standby_count.min(process_count - 1) } else { 0 };
            let processes = BTreeSet::from_iter(Copies::of(&problem, &task.present).processes);
            assert_eq!((task.present.standbys.len(), processes.len()), (wanted, wanted + 1), "seed {seed}");
        }
        assert_eq!(run(&mut problem), 0, "seed {seed}");
    }
}

#[test]
fn a_join_moves_only_the_new_members_share() {
    for (count, task_count) in [(1, 7), (3, 2), (4, 23), (500, 10_000)] {
        let mut problem = problem(count, task_count, 1);
        run(&mut problem);
        problem.members.push(count);
        problem.processes.push(Vec::new());
        assert_eq!(run(&mut problem), task_count as usize / (count + 1));
    }
}

#[test]
fn a_task_without_an_owner_goes_to_its_standby_or_else_to_its_local_state() {
    let mut problem = problem(3, 3, 0);
    problem.tasks[0].present.standbys = vec![2];
    problem.tasks[0].warm = vec![0];
    problem.tasks[2].warm = vec![2, 1, 0];
    let owners: Vec<_> = assign(&problem).iter().map(|placement| placement.active.unwrap()).collect();
    assert_eq!(owners, [2, 0, 1]);
}

#[test]
fn a_standby_leaves_the_rack_of_its_active_task() {
    let mut problem = problem(4, 12, 1);
    run(&mut problem);
    problem.processes = [0, 0, 0, 1].map(|rack| vec![Some(rack)]).to_vec();
    run(&mut problem);
    for Task { present, .. } in &problem.tasks {
        assert_ne!(problem.processes[present.active.unwrap()], problem.processes[present.standbys[0]]);
    }
}

#[test]
fn fewer_tasks_than_threads_are_spread_over_the_processes() {
    let problem = Problem { members: vec![0, 0, 0, 0, 1, 1, 1, 1], ..problem(2, 4, 0) };
    assert_eq!(assign(&problem).iter().filter(|placement| placement.active < Some(4)).count(), 2);
}

#[test]
fn the_search_for_a_standby_finds_the_best_member_without_visiting_every_host() {
    let mut random = Seed::new(1, 1);
    let mut problem = problem(400, 0, 0);
    for (host, values) in problem.processes.iter_mut().enumerate() {
        let (zone, shelf) = (usize::from(host % 10 == 0), random.below(40).checked_sub(1));
        *values = vec![Some(zone), shelf, Some(host)];
    }
    let mut loads = Loads::new(&problem);
    for _ in 0..500 {
        let standbys = (0..random.below(3)).map(|_| random.below(400)).collect();
        let copies = Copies::of(&problem, &Placement { active: Some(random.below(400)), standbys });
        let allowed = loads.all.iter().filter(|entry| copies.allows(entry.member));
        let best = allowed.min_by_key(|entry| copies.shared_tags(entry.member)).unwrap().member;
        assert_eq!(copies.best(&loads), Some(best));
        assert!(copies.candidates(&loads).count() < 20);
        loads.add(best);
    }
}
