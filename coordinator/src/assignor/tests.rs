use super::*;
use crate::registry::context::Seed;

/// Every member subscribes to every topic.
fn problem(member_count: usize, topic_sizes: &[i32]) -> Problem {
    let topics = topic_sizes.iter().enumerate();
    let partitions = topics
        .flat_map(|(topic, size)| (0..*size).map(move |index| Partition { topic, index, ..Partition::default() }));
    Problem {
        members: vec![Member::default(); member_count],
        audiences: vec![vec![0]],
        partitions: partitions.collect(),
    }
}

/// Makes the result the present assignment. Returns how many partitions left an owner.
fn run(problem: &mut Problem, assign: fn(&Problem) -> Owners) -> usize {
    let mut moved_count = 0;
    for (at, owner) in assign(problem).into_iter().enumerate() {
        assert!(problem.subscribes(problem.members[owner.unwrap()], problem.partitions[at].audience));
        let before = std::mem::replace(&mut problem.partitions[at].owner, owner);
        moved_count += usize::from(before.is_some() && before != owner);
    }
    moved_count
}

fn spread(problem: &Problem) -> u32 {
    let counts = problem.totals(&problem.owners());
    counts.iter().max().unwrap().0 - counts.iter().min().unwrap().0
}

/// The largest difference between two members in the partitions of one topic.
fn topic_spread(problem: &Problem) -> usize {
    let of_topic = |topic: &[Partition]| {
        let mut counts = vec![0; problem.members.len()];
        topic.iter().for_each(|one| counts[one.owner.unwrap()] += 1);
        counts.iter().max().unwrap() - counts.iter().min().unwrap()
    };
    problem.partitions.chunk_by(|a, b| a.topic == b.topic).map(of_topic).max().unwrap()
}

fn leave(problem: &mut Problem, member: usize) {
    problem.members.remove(member);
    for one in &mut problem.partitions {
        one.owner = one.owner.filter(|owner| *owner != member).map(|owner| owner - usize::from(owner > member));
    }
}

fn random_sizes(seed: &mut Seed) -> Vec<i32> {
    (0..2 + seed.below(12)).map(|_| [1, 1, 2, 3, 6, 7, 12, 30][seed.below(8)]).collect()
}

#[test]
fn a_second_member_gets_half_of_the_large_topic() {
    let mut problem = problem(1, &[6, 1, 1, 1, 1, 1, 1]);
    run(&mut problem, uniform::assign);
    problem.members.push(Member::default());
    assert_eq!(run(&mut problem, uniform::assign), 6);
    assert_eq!((spread(&problem), topic_spread(&problem)), (0, 1));
}

/// Goal: each topic stays even, at the price of few moves. Method: random joins, departures and new topics. The moves are
/// compared with those that the totals alone need.
#[test]
fn uniform_keeps_each_topic_even_with_few_extra_moves() {
    let (mut seed, mut needed_count, mut extra_count) = (Seed::new(7, 8), 0, 0);
    for _ in 0..100 {
        let mut problem = problem(1 + seed.below(4), &random_sizes(&mut seed));
        run(&mut problem, uniform::assign);
        for _ in 0..20 {
            let before = problem.owners();
            match seed.below(8) {
                0 => {
                    let topic = problem.partitions.last().unwrap().topic + 1;
                    let added =
                        (0..=seed.below(12) as i32).map(|index| Partition { topic, index, ..Default::default() });
                    problem.partitions.extend(added);
                }
                1..=3 if problem.members.len() > 1 => {
                    let member = seed.below(problem.members.len());
                    leave(&mut problem, member);
                }
                _ => problem.members.extend(vec![Member::default(); 1 + seed.below(2)]),
            }
            let mut merged = problem.clone();
            merged.partitions.iter_mut().for_each(|one| one.topic = 0);
            let unowned_count = problem.partitions.iter().filter(|one| one.owner.is_none()).count();
            let least_count = run(&mut merged, uniform::assign);
            needed_count += unowned_count + least_count;
            extra_count += run(&mut problem, uniform::assign) - least_count;
            assert!(spread(&problem) <= 1 && topic_spread(&problem) <= 1, "{before:?} {problem:?}");
            assert_eq!(run(&mut problem, uniform::assign), 0);
        }
    }
    assert!(extra_count * 100 < needed_count * 5, "{extra_count} beyond {needed_count}");
}

/// Goal: an assignment of an earlier release or of a classic assignor becomes even. Method: members own whole topics.
#[test]
fn uniform_spreads_topics_that_were_piled_up() {
    let mut seed = Seed::new(9, 10);
    let small = (0..100).map(|_| (2 + seed.below(6), random_sizes(&mut seed)));
    for (member_count, sizes) in small.chain([(2, vec![2; 5_000]), (1_000, vec![10; 1_000]), (100, vec![200; 100])]) {
        let mut problem = problem(member_count, &sizes);
        problem.partitions.iter_mut().for_each(|one| one.owner = Some(one.topic * member_count / sizes.len()));
        run(&mut problem, uniform::assign);
        assert!(spread(&problem) <= 1 && topic_spread(&problem) <= 1, "{member_count} members");
        assert_eq!(run(&mut problem, uniform::assign), 0);
    }
}

/// Goal: the goals do not undo each other's moves, which would move partitions at every change of the group.
#[test]
fn uniform_settles_with_racks_or_different_subscriptions() {
    let mut seed = Seed::new(11, 12);
    for round in 0..300 {
        let (has_racks, subscription_count) = [(true, 1), (false, 3)][round % 2];
        let sizes = random_sizes(&mut seed);
        let mut problem = problem(0, &sizes);
        let audience = |topic: usize| {
            (0..subscription_count).filter(|one| *one == topic % subscription_count || seed.below(2) == 0).collect()
        };
        problem.audiences = (0..sizes.len()).map(audience).collect();
        for one in &mut problem.partitions {
            (one.audience, one.racks) = (one.topic, 1 + seed.below(7) as Racks);
        }
        for member in 0..8 {
            let rack = Racks::from(has_racks) << seed.below(3);
            problem.members.push(Member { subscription: member % subscription_count, rack });
            if problem.members.len() >= subscription_count {
                run(&mut problem, uniform::assign);
                assert!(subscription_count > 1 || spread(&problem) <= 1);
                assert_eq!(run(&mut problem, uniform::assign), 0, "round {round}, member {member}");
            }
        }
    }
}

#[test]
fn a_join_moves_only_the_new_members_share() {
    for assign in [uniform::assign, range::assign, load::assign] {
        for (member_count, size) in [(1, 7), (3, 2), (4, 23), (1_000, 10_000)] {
            let mut problem = problem(member_count, &[size]);
            run(&mut problem, assign);
            problem.members.push(Member::default());
            assert_eq!(run(&mut problem, assign), size as usize / (member_count + 1));
            assert!(spread(&problem) <= 1);
            problem.members.pop();
            problem.partitions.iter_mut().for_each(|one| one.owner = one.owner.filter(|owner| *owner < member_count));
            assert_eq!(run(&mut problem, assign), 0);
            assert!(spread(&problem) <= 1);
        }
    }
}

#[test]
fn with_different_subscriptions_no_single_move_would_be_more_even() {
    let mut seed = Seed::new(1, 2);
    for _ in 0..200 {
        let mut problem = problem(0, &[9, 1, 20, 4]);
        problem.members = (0..6).map(|member| Member { subscription: member % 4, rack: 0 }).collect();
        problem.audiences =
            (0..4).map(|topic| (0..4).filter(|one| *one == topic || seed.below(2) == 0).collect()).collect();
        for partition in &mut problem.partitions {
            (partition.audience, partition.owner) = (partition.topic, Some(partition.topic));
            partition.load = seed.below(4) as u64 * 1_000;
        }
        run(&mut problem.clone(), range::assign);
        run(&mut problem.clone(), load::assign);
        run(&mut problem, uniform::assign);
        let totals = problem.totals(&problem.owners());
        for partition in &problem.partitions {
            let mut others = problem
                .members
                .iter()
                .zip(&totals)
                .filter(|(member, _)| problem.subscribes(**member, partition.audience));
            assert!(others.all(|(_, total)| total.0 + 1 >= totals[partition.owner.unwrap()].0));
        }
    }
}

#[test]
fn members_read_within_their_racks_when_the_counts_allow_it() {
    for assign in [uniform::assign, range::assign] {
        for replica_racks in [[1, 2, 4], [3, 6, 5]] {
            let mut problem = problem(0, &[36]);
            problem.partitions.iter_mut().for_each(|one| one.racks = replica_racks[one.index as usize / 12]);
            for rack in [1, 1, 2, 4, 2, 4] {
                problem.members.push(Member { subscription: 0, rack });
                run(&mut problem, assign);
                assert!(spread(&problem) <= 1);
                assert_eq!(run(&mut problem, assign), 0);
            }
            assert!(problem.partitions.iter().all(|one| problem.members[one.owner.unwrap()].rack & one.racks != 0));
        }
    }
}

#[test]
fn range_keeps_equal_partition_numbers_together() {
    let mut problem = problem(2, &[7, 7, 3]);
    run(&mut problem, uniform::assign);
    for _ in 0..7 {
        run(&mut problem, range::assign);
        assert_eq!(problem.owners()[..7], problem.owners()[7..14]);
        problem.members.push(Member::default());
    }
}

/// The least possible highest load below `bound`, by exhaustive search.
fn optimum(loads: &[u64], members: &mut [u64], mut bound: u64) -> u64 {
    let Some((load, rest)) = loads.split_first() else { return bound.min(*members.iter().max().unwrap()) };
    for at in 0..members.len() {
        if members[at] + load < bound && !members[..at].contains(&members[at]) {
            members[at] += load;
            bound = optimum(rest, members, bound);
            members[at] -= load;
        }
    }
    bound
}

#[test]
fn load_ends_within_15_percent_of_the_optimum() {
    let mut seed = Seed::new(3, 4);
    for _ in 0..300 {
        let mut problem = problem(2 + seed.below(3), &[5 + seed.below(7) as i32]);
        run(&mut problem, uniform::assign);
        problem.partitions.iter_mut().for_each(|one| one.load = 1_000_000 / (1 + seed.below(12) as u64));
        let owners = load::improve(&problem, 10).unwrap_or_else(|| problem.owners());
        let loads: Vec<u64> = problem.partitions.iter().map(|one| one.load).collect();
        let best = optimum(&loads, &mut vec![0; problem.members.len()], u64::MAX);
        assert!(problem.highest_load(&owners) * 100 <= best * 115, "{loads:?} {owners:?}");
    }
}

#[test]
fn load_ignores_noise_and_moves_little_for_a_join() {
    let mut seed = Seed::new(5, 6);
    let mut problem = problem(200, &[2_000]);
    run(&mut problem, uniform::assign);
    problem.partitions.iter_mut().for_each(|one| one.load = 1_000_000 / (10 + seed.below(200) as u64));
    assert!(load::improve(&problem, 10).is_some());
    run(&mut problem, load::assign);
    let total: u64 = problem.partitions.iter().map(|one| one.load).sum();
    assert!(problem.highest_load(&problem.owners()) * 200 < total * 105 / 100);
    problem.partitions.iter_mut().for_each(|one| one.load = one.load * (96 + seed.below(9) as u64) / 100);
    assert_eq!(load::improve(&problem, 10), None);
    problem.members.push(Member::default());
    let moved_count = run(&mut problem, load::assign);
    assert!((1..100).contains(&moved_count), "{moved_count}");
}
