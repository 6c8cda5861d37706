//! Seeded histories of clients that behave as Kafka Streams does.

use std::collections::BTreeSet;

use super::*;
use crate::registry::keys::{self, Op};

/// Whether it is active, the subtopology, and the partition.
type Task = (bool, String, i32);

#[derive(Default)]
struct Client {
    slot: usize,
    id: String,
    epoch: i32,
    told: BTreeSet<Task>,
    running: BTreeSet<Task>,
    must_report: bool,
    in_flight: Option<Ticket>,
}

struct World {
    leader: Leader,
    random: Seed,
    clients: Vec<Client>,
    /// Commands of deposed leaders that may still be applied.
    late: Vec<Command>,
    /// Each active task that ever ran, with the member id and epoch that its commits carried.
    commits: BTreeSet<(Task, String, i32)>,
    id_count: usize,
    fenced_commit_count: usize,
}

/// Goal: no task runs actively twice or twice in one process, a former owner cannot commit, and the group ends up balanced.
/// Method: random heartbeats, lost responses, restarts, expiries, slow Raft and failovers; then a calm period.
#[test]
fn no_task_is_ever_active_twice_and_the_group_settles() {
    let mut fenced_commit_count = 0;
    for seed in 0..60 {
        let mut world = World::new(seed);
        for step in 0..600 {
            world.step();
            world.check(&format!("seed {seed}, step {step}"));
        }
        world.settle();
        world.check(&format!("seed {seed}, settled"));
        let running = world.clients.iter().map(|client| client.running.iter().filter(|task| task.0).count());
        assert_eq!(running.collect::<Vec<_>>().iter().fold((0, 0), |(sum, max), n| (sum + n, max.max(*n))), (6, 2));
        assert_eq!(world.clients.iter().map(|client| client.running.len()).sum::<usize>(), 10, "seed {seed}");
        assert_eq!(world.leader.streams_group().state, "Stable", "seed {seed}");
        fenced_commit_count += world.fenced_commit_count;
    }
    assert!(fenced_commit_count > 1_000, "{fenced_commit_count}");
}

#[test]
fn the_store_holds_the_records_of_a_group_until_its_removal() {
    let mut world = World::new(0);
    world.settle();
    let state = world.leader.machine.state();
    let (mut copy, mut store) = (State::default(), BTreeSet::new());
    for record in state.records() {
        copy.replay(&record).unwrap();
        if matches!(
            thalweg_proto::extension::ExtendedRecord::of(record.kind.as_ref().unwrap()),
            Some(record_extension::Kind::Streams(_))
        ) {
            let [Op::Put { key, .. }] = &keys::ops(&record).unwrap()[..] else { panic!() };
            store.insert(key.clone());
        }
    }
    assert_eq!((&copy.streams, store.len()), (&state.streams, 2 + world.clients.len()));
    let removal = StreamsRecord { group_id: GROUP.into(), part: Some(streams_record::Part::Removed(true)) };
    let removal = Record { kind: Some(record_extension::Kind::Streams(removal).into_kind()) };
    let [Op::DeleteRange { from, to }] = &keys::ops(&removal).unwrap()[..] else { panic!() };
    assert!(store.iter().all(|key| from <= key && key < to));
}

impl World {
    fn new(seed: u64) -> World {
        let mut world = World {
            leader: start_ready(),
            random: Seed::new(seed, 3),
            clients: (0..5).map(|slot| Client { slot, ..Client::default() }).collect(),
            late: Vec::new(),
            commits: BTreeSet::new(),
            id_count: 0,
            fenced_commit_count: 0,
        };
        (0..5).for_each(|slot| world.restart(slot));
        world
    }

    fn step(&mut self) {
        let slot = self.random.below(self.clients.len());
        match self.random.below(100) {
            0..30 => self.send(slot),
            30..60 => self.receive(slot),
            60..76 => self.work(slot),
            76..79 => self.lose_response(slot),
            79 => self.restart(slot),
            80..82 => self.close(slot),
            82..84 => self.leader.hold = true,
            84..89 => self.leader.release(),
            89 => {
                let held = std::mem::take(&mut self.leader.held).into_iter();
                self.late =
                    held.filter_map(|one| if let Effect::Propose(_, one) = one { Some(one) } else { None }).collect();
                self.leader.fail_over();
                (0..self.clients.len()).for_each(|slot| self.lose_response(slot));
            }
            90 => std::mem::take(&mut self.late).iter().for_each(|command| drop(self.leader.apply(command))),
            _ => self.leader.pass_ms(self.random.below(1_200) as u64),
        }
        // A removed member runs on until it hears of it, and only the fence on commits stops it.
        let stored = self.leader.machine.state().streams.get(GROUP);
        for client in
            self.clients.iter_mut().filter(|one| stored.is_none_or(|group| !group.members.contains_key(&one.id)))
        {
            client.told.clear();
            client.running.clear();
        }
    }

    fn settle(&mut self) {
        self.leader.release();
        for _ in 0..40 {
            self.leader.pass_ms(1_000);
            for slot in 0..self.clients.len() {
                self.send(slot);
                self.receive(slot);
                self.work(slot);
            }
        }
    }

    fn heartbeat(&self, slot: usize, epoch: i32) -> StreamsHeartbeat {
        let client = &self.clients[slot];
        let sets = |is_active| {
            let set = |(_, id, partition): &Task| StreamsTaskSet {
                subtopology: id.clone(),
                partitions: vec![*partition],
                epochs: Vec::new(),
            };
            client.running.iter().filter(|task| task.0 == is_active).map(set).collect()
        };
        StreamsHeartbeat {
            instance_id: (slot == 0).then(|| "static".into()),
            process_id: Some(client.process().to_string()),
            owned: (client.must_report || epoch == 0)
                .then(|| StreamsTasks { active: sets(true), standby: sets(false) }),
            settings: Some(StreamsSettings { standby_count: 1, assignment_interval_ms: 300, ..settings() }),
            ..beat(&client.id, epoch)
        }
    }

    fn send(&mut self, slot: usize) {
        if self.clients[slot].in_flight.is_none() {
            let ticket = self.leader.call(call_of(self.heartbeat(slot, self.clients[slot].epoch)));
            (self.clients[slot].in_flight, self.clients[slot].must_report) = (Some(ticket), false);
        }
    }

    fn receive(&mut self, slot: usize) {
        let client = &mut self.clients[slot];
        let Some(ticket) = client.in_flight.take_if(|ticket| !self.leader.is_waiting(*ticket)) else { return };
        let result = result_of(self.leader.reply(ticket));
        match code(&result.error) {
            0 => client.epoch = result.member_epoch,
            15 | 111 => client.must_report = true,
            25 | 69 | 82 | 110 => *client = Client { slot, id: std::mem::take(&mut client.id), ..Client::default() },
            _ => panic!("{result:?}"),
        }
        if let Some(tasks) = result.assignment {
            let sets = tasks.active.iter().map(|set| (true, set)).chain(tasks.standby.iter().map(|set| (false, set)));
            let each = sets
                .flat_map(|(role, set)| set.partitions.iter().map(move |one| (role, set.subtopology.clone(), *one)));
            client.told = each.collect();
            // New tasks start at once, and revoked ones stop later.
            client.must_report |= !client.told.is_subset(&client.running);
            client.running.extend(client.told.iter().cloned());
        }
    }

    fn work(&mut self, slot: usize) {
        let client = &mut self.clients[slot];
        client.must_report |= client.running != client.told;
        client.running.clone_from(&client.told);
    }

    fn lose_response(&mut self, slot: usize) {
        self.clients[slot].must_report |= self.clients[slot].in_flight.take().is_some();
    }

    fn close(&mut self, slot: usize) {
        self.leader.call(call_of(self.heartbeat(slot, if slot == 0 { -2 } else { -1 })));
        self.restart(slot);
    }

    fn restart(&mut self, slot: usize) {
        self.id_count += 1;
        self.clients[slot] = Client { slot, id: format!("m{}", self.id_count), ..Client::default() };
    }

    fn check(&mut self, at: &str) {
        let (mut active, mut local) = (BTreeMap::new(), BTreeSet::new());
        let Some(stored) = self.leader.machine.state().streams.get(GROUP) else { return };
        for client in self.clients.iter().filter(|client| stored.members.contains_key(&client.id)) {
            for task in &client.running {
                assert!(local.insert((client.process(), &task.1, task.2)), "{at}: {task:?} twice in a process");
                if task.0 {
                    assert!(active.insert(task, client).is_none(), "{at}: {task:?} is active twice");
                    self.commits.insert((task.clone(), client.id.clone(), client.epoch));
                }
            }
        }
        let is_accepted = |(_, id, partition): &Task, member_id: &str, generation_id| {
            let topic = if id == "0" { "t" } else { "u" }.into();
            let offsets = vec![CommitOffset { topic, partition: *partition, ..Default::default() }];
            let commit = GroupCommit {
                group_id: GROUP.into(),
                member_id: member_id.into(),
                generation_id,
                offsets,
                instance_id: None,
            };
            crate::registry::offsets::check_committer(self.leader.machine.state(), &commit).is_ok()
        };
        // Former members are refused by id alone.
        self.commits
            .retain(|(_, id, _)| self.clients.iter().any(|one| one.id == *id) || stored.members.contains_key(id));
        for (task, id, epoch) in &self.commits {
            if active.get(task).is_some_and(|owner| owner.id != *id) {
                assert!(!is_accepted(task, id, *epoch), "{at}: {id} commits {task:?} of epoch {epoch}");
                self.fenced_commit_count += 1;
            }
        }
    }
}

impl Client {
    /// Two threads, two threads and one.
    fn process(&self) -> usize {
        self.slot / 2
    }
}
