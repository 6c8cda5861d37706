use std::collections::BTreeSet;
use std::time::Duration;

use super::*;

const ORDERED: Rules = Rules { is_ordered: true, has_dead_letter_topic: true, ..RULES };
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;

/// A leader with its log. In the log, a letter is a key, `-` a record without a key, and `.` an offset without a record.
struct Leader {
    machine: SharePartition,
    log: Vec<u8>,
    stored: SharePartitionRecord,
    now_ms: u64,
}

impl Leader {
    fn new(log: &str, rules: Rules) -> Leader {
        let machine = SharePartition::new(Default::default(), NodeId(1), LeaderEpoch(0), Offset(0), rules, at(0, 0));
        Leader { stored: machine.snapshot(at(0, 0)), machine, log: log.into(), now_ms: 0 }
    }

    fn now(&self) -> Moment {
        at(self.now_ms, self.now_ms as i64)
    }

    fn store(&mut self) {
        self.stored = self.machine.snapshot(self.now());
        self.machine.written(Version(self.stored.version), self.now().mono);
    }

    fn fail_over(&mut self) {
        let (stored, end) = (self.stored.clone(), Offset(self.log.len() as i64));
        self.machine = SharePartition::new(stored, NodeId(1), LeaderEpoch(0), end, self.machine.rules, self.now());
    }

    /// Reads batches of 4. Stores the state only if the response has to wait for it.
    fn fetch(&mut self, member: &str, record_count: i64) -> Vec<i64> {
        let (now, member, end) = (self.now().mono, &Arc::from(member), self.log.len() as i64);
        let demand = &mut Demand { record_count, is_strict: true, is_first: true };
        let key = |offset: &Offset| self.log[offset.0 as usize];
        let records =
            |offsets: Range<Offset>| (offsets.start.0..offsets.end.0).map(Offset).filter(|at| key(at) != b'.');

        let acquired = if self.machine.rules.is_ordered {
            while let Some((first, _)) = self.machine.wanted_keys(record_count as usize).filter(|(at, _)| at.0 < end) {
                let offsets = first..Offset(end.min(first.0 / 4 * 4 + 4));
                let keyed =
                    records(offsets.clone()).map(|at| (at, (key(&at) != b'-').then(|| KeyHash::of(&[key(&at)]))));
                self.machine.add_keys(&KeyScan { records: keyed.collect(), offsets });
            }
            let (gone, records): (Vec<_>, _) =
                self.machine.choose(now, member, demand).into_iter().partition(|at| key(at) == b'.');
            // The read of one missing record shows all later gaps.
            let missing = (gone.first().map_or(end, |first| first.0)..end).map(Offset).filter(|at| key(at) == b'.');
            let gaps = missing.map(|at| at..at.plus(1)).collect();
            self.machine.acquire_found(now, member, &Found { records, gaps }, demand)
        } else {
            self.machine.admit_undelivered();
            let wanted = self.machine.wanted(Offset::ZERO, record_count).filter(|offsets| offsets.start.0 < end);
            let Some(offsets) = wanted.map(|offsets| offsets.start..offsets.end.min(Offset(end))) else {
                return Vec::new();
            };
            let scan = Scan { records: records(offsets.clone()).map(|at| at..at.plus(1)).collect(), offsets };
            self.machine.acquire(now, member, &scan, demand)
        };

        if !acquired.is_empty() && self.machine.delivery_barrier(now) > self.machine.durable_version() {
            self.store();
        }
        acquired.iter().flat_map(|one| one.offsets.start.0..one.offsets.end.0).collect()
    }

    /// Fetches until nothing is left for the member.
    fn fetch_all(&mut self, member: &str) -> Vec<i64> {
        Vec::from_iter((0..20).flat_map(|_| self.fetch(member, 99)))
    }

    fn ack(&mut self, member: &str, offset: i64, kind: i8) -> bool {
        let batch = AcknowledgementBatch { first_offset: offset, last_offset: offset, acknowledge_types: vec![kind] };
        let acks = Acknowledgements::parse(&[batch], false).unwrap();
        self.machine.acknowledge(self.now().mono, &member.into(), &acks).is_ok()
    }

    fn write_dead_letters(&mut self) -> Vec<i64> {
        let letters = Vec::from_iter(self.machine.dead_letters());
        self.machine.finish_dead_letters(&letters, true);
        letters.iter().map(|letter| letter.offset.0).collect()
    }

    /// Whether the next leader would skip the offset.
    fn is_stored_as_finished(&self, offset: i64) -> bool {
        let state = self.stored.state.as_ref().unwrap();
        let holds = |range: &ShareRange| {
            let position = offset - range.first_offset;
            (0..range.count.into()).contains(&position) && (position >= 64 || range.excluded_mask >> position & 1 == 0)
        };
        offset < state.end_offset
            && !state.ranges.iter().any(holds)
            && state.undelivered_offsets().all(|at| at != offset)
    }
}

#[test]
fn other_keys_pass_a_held_one_and_blocked_records_use_no_lock() {
    let leader = &mut Leader::new("aaaa.aab--ac", Rules { unfinished_count_max: 5, ..ORDERED });
    assert_eq!(leader.fetch_all("w"), [0, 7, 8, 9, 11]);
    assert_eq!(leader.machine.counts(Offset(12)), Counts { waiting: 6, in_flight: 5, ..Counts::default() });
    assert_eq!(leader.machine.blocked_count(), 6);
    assert!(!leader.ack("w", 1, ACCEPT));
    assert!(leader.ack("w", 0, ACCEPT));
    assert_eq!(leader.fetch_all("w"), [1]);
}

#[test]
fn a_key_waits_for_a_retry_delay_and_for_its_dead_letter_also_under_a_new_leader() {
    let leader = &mut Leader::new("aab", Rules { backoff: Backoff { first_ms: 500, ..RULES.backoff }, ..ORDERED });
    assert_eq!(leader.fetch_all("w"), [0, 2]);
    assert!(leader.ack("w", 0, RELEASE) && leader.ack("w", 2, ACCEPT));
    leader.store();
    leader.fail_over();
    assert_eq!(leader.fetch_all("w"), [0; 0]);

    leader.now_ms = 500;
    leader.machine.end_delays(leader.now().mono);
    assert_eq!(leader.fetch_all("w"), [0]);
    assert!(leader.ack("w", 0, REJECT));
    leader.store();
    // Compaction removes the record, so the new leader cannot know its key.
    leader.log[0] = b'.';
    leader.fail_over();
    assert_eq!(leader.fetch_all("w"), [0; 0]);
    assert_eq!(leader.write_dead_letters(), [0]);
    assert_eq!(leader.fetch_all("w"), [1]);
}

#[test]
fn at_the_limit_the_partition_follows_the_hot_key_and_names_its_offset() {
    let leader = &mut Leader::new(&format!("b{}c", "a".repeat(14)), ORDERED);
    assert_eq!(leader.fetch_all("w"), [0, 1]);
    assert_eq!(leader.machine.blocking_offset(Offset(16)), Some(Offset(1)));
    leader.store();
    let state = leader.stored.state.as_ref().unwrap();
    assert_eq!((state.end_offset, state.undelivered.len()), (0, 0), "nothing is finished, so nothing is listed");

    for (offset, next) in [(1, vec![2]), (2, vec![3, 15])] {
        assert!(leader.ack("w", offset, ACCEPT));
        assert_eq!(leader.fetch_all("w"), next);
    }
    assert_eq!(leader.machine.blocking_offset(Offset(16)), None);
}

#[test]
fn a_backlog_of_even_keys_is_reported_only_if_a_worker_starves() {
    let leader = &mut Leader::new(&"abcd".repeat(9), ORDERED);
    assert_eq!(leader.fetch_all("x"), [0, 1, 2, 3]);
    leader.machine.note_empty_fetch("x");
    assert_eq!((leader.fetch("y", 9).len(), leader.machine.blocking_offset(Offset(36))), (0, None));
    leader.machine.note_empty_fetch("y");
    assert!(leader.machine.blocking_offset(Offset(36)).is_some());
}

#[test]
fn blocked_records_that_compaction_removed_are_finished_together() {
    let leader = &mut Leader::new("aaaaaaaa", ORDERED);
    assert_eq!(leader.fetch_all("w"), [0]);
    leader.log[..7].fill(b'.');
    assert!(leader.ack("w", 0, ACCEPT));
    assert_eq!([leader.fetch("w", 9), leader.fetch("w", 9)], [vec![], vec![7]]);
}

#[test]
fn the_lock_limit_holds_after_ordering_is_turned_off() {
    let leader = &mut Leader::new("aaaaaaab", Rules { unfinished_count_max: 3, ..ORDERED });
    assert_eq!(leader.fetch_all("w"), [0, 7]);
    leader.machine.set_rules(Rules { is_ordered: false, ..leader.machine.rules });
    assert_eq!(leader.fetch_all("w"), [1]);
    assert!(leader.ack("w", 0, ACCEPT) && leader.ack("w", 7, ACCEPT));
    assert_eq!(leader.fetch_all("w"), [2, 3]);
}

#[test]
fn ready_keys_are_shared_out_and_a_hot_key_goes_alone() {
    let leader = &mut Leader::new("", Rules { undelivered_count_max: 99, unfinished_count_max: 99, ..ORDERED });
    // Two polls raise each worker's allowance to 4.
    leader.log.extend(b"---------");
    for _ in 0..2 {
        for (member, offsets) in MEMBERS.map(|member| (member, leader.fetch(member, 500))) {
            assert!(offsets.iter().all(|offset| leader.ack(member, *offset, ACCEPT)));
        }
    }

    leader.log.extend(b"bcdefghijaaaaaaa");
    assert_eq!(leader.fetch("x", 500), [9, 10, 11, 12]);
    assert_eq!(leader.fetch("y", 500), [13, 14, 15]);
    assert_eq!(leader.fetch("z", 500), [16, 17]);
    assert!(leader.ack("z", 16, ACCEPT) && leader.ack("z", 17, ACCEPT));
    assert_eq!(leader.fetch("x", 500), [0; 0], "the idle worker gets the last key");
    leader.log.extend(b"kl");
    assert_eq!(leader.fetch("z", 500), [18]);
    assert_eq!(leader.fetch("new", 500), [25], "a new worker starts with one record");
}

/// A backlog without keys, and a lock of 30 s.
fn backlog() -> Leader {
    let limits = Rules { undelivered_count_max: 999, unfinished_count_max: 999, ..ORDERED };
    Leader::new(&"-".repeat(3_000), Rules { lock_duration_ms: 30_000, ..limits })
}

/// Acknowledges each record as its job ends. Returns the number of records, none of whose locks may expire.
fn work(leader: &mut Leader, offsets: &[i64], job_ms: u64, kind: i8) -> usize {
    for offset in offsets {
        leader.now_ms += job_ms;
        assert_eq!(leader.machine.expire_locks(leader.now().mono), 0);
        assert!(leader.ack("w", *offset, kind));
    }
    offsets.len()
}

fn poll_sizes<const N: usize>(leader: &mut Leader, job_ms: u64, kind: i8) -> [usize; N] {
    std::array::from_fn(|_| {
        let offsets = leader.fetch("w", 500);
        work(leader, &offsets, job_ms, kind)
    })
}

#[test]
fn a_poll_follows_the_pace_of_its_worker() {
    let leader = &mut backlog();
    assert_eq!(poll_sizes(leader, 200, ACCEPT), [1, 2, 4, 8, 16, 25, 25]);
    assert_eq!(poll_sizes(leader, 1_000, ACCEPT), [25, 5, 5]);
    assert_eq!(poll_sizes(leader, 0, REJECT), [5, 5], "quick failures prove no pace");
    assert_eq!(poll_sizes(leader, 1, ACCEPT), [5, 10, 20, 40, 80, 160, 320, 500]);
}

#[test]
fn a_response_with_several_partitions_has_one_limit() {
    let leader = &mut backlog();
    poll_sizes::<6>(leader, 200, ACCEPT);
    for (member, count, left_count) in [("w", 10, 15), ("new", 1, 0)] {
        let (now, member) = (leader.now().mono, &Arc::from(member));
        let demand = &mut Demand { record_count: 500, is_strict: true, is_first: true };
        let records = leader.machine.choose(now, member, demand)[..count].to_vec();
        leader.machine.acquire_found(now, member, &Found { records, gaps: Vec::new() }, demand);
        assert_eq!(demand.record_count, left_count, "{member}");
    }
}

#[test]
fn no_lock_of_a_worker_that_fetches_ahead_expires() {
    for job_ms in [10, 200, 3_000, 14_000] {
        let leader = &mut backlog();
        let mut current = leader.fetch("w", 500);
        for _ in 0..20 {
            let ahead = leader.fetch("w", 500);
            work(leader, &current, job_ms, ACCEPT);
            current = ahead;
        }
        assert!(leader.machine.start_offset() >= Offset(10), "jobs of {job_ms} ms");
    }
}

#[test]
fn after_an_expired_lock_a_worker_gets_one_record_at_a_time_and_the_report_lasts_ten_minutes() {
    let leader = &mut backlog();
    poll_sizes::<3>(leader, 1, ACCEPT);
    assert_eq!(leader.fetch("w", 500).len(), 8);
    leader.now_ms += 20_000;
    leader.fetch("w", 0);
    leader.now_ms += 10_000;
    assert_eq!(leader.machine.expire_locks(leader.now().mono), 8);

    assert_eq!(leader.fetch_all("w"), [7]);
    assert_eq!(leader.machine.fetch_wait_max(leader.now().mono, "w"), Some(HOLDER_WAIT));
    let report = |ms| leader.machine.expired_locks(leader.now().mono.plus_ms(ms));
    assert_eq!([report(1_000), report(600_000)], [Some((8, Duration::from_secs(1))), None]);
}

#[test]
fn a_fetch_waits_briefly_while_its_member_holds_a_record_that_blocks_another() {
    let leader = &mut Leader::new("aba", ORDERED);
    assert_eq!([leader.fetch("x", 9), leader.fetch("y", 9)], [[0], [1]]);
    let wait = |member| leader.machine.fetch_wait_max(MonoTime::ZERO.plus_ms(400), member);
    assert_eq!([wait("x"), wait("y")], [Some(Duration::from_millis(100)), None]);
}

#[test]
fn retries_from_an_unordered_time_use_no_locks_while_they_are_blocked() {
    let leader = &mut Leader::new("aaab", Rules { unfinished_count_max: 3, ..RULES });
    assert_eq!(leader.fetch_all("w"), [0, 1, 2]);
    assert!(leader.ack("w", 1, RELEASE) && leader.ack("w", 2, RELEASE));
    leader.store();
    leader.machine.set_rules(Rules { unfinished_count_max: 2, ..ORDERED });
    leader.fail_over();
    assert_eq!(leader.fetch_all("w"), [0, 3]);
}

#[derive(Clone, Debug)]
enum Action {
    Fetch(usize, i64),
    /// A position among the held records, and the type.
    Acknowledge(usize, i8),
    Disconnect(usize),
    Wait(u64),
    Store,
    WriteDeadLetters,
    FailOver,
    Compact(usize),
    DeleteBelow(usize),
    SwitchOrdering,
}

fn any_action() -> impl Strategy<Value = Action> {
    prop_oneof![
        12 => (0..3usize, 1..6i64).prop_map(|(member, count)| Action::Fetch(member, count)),
        12 => (0..9usize, prop::sample::select(vec![ACCEPT, ACCEPT, RELEASE, REJECT])).prop_map(|(at, kind)| Action::Acknowledge(at, kind)),
        1 => (0..3usize).prop_map(Action::Disconnect),
        2 => (0..1_200u64).prop_map(Action::Wait),
        2 => Just(Action::Store),
        2 => Just(Action::WriteDeadLetters),
        2 => Just(Action::FailOver),
        1 => (0..60usize).prop_map(Action::Compact),
        1 => (0..12usize).prop_map(Action::DeleteBelow),
        1 => Just(Action::SwitchOrdering),
    ]
}

/// Knows the outcome of each record from the workers' side, without ranges or chains.
#[derive(Default)]
struct Model {
    held: Vec<(usize, i64)>,
    /// Accepted or written as a dead letter, although the leader may lose that.
    done: BTreeSet<i64>,
}

impl Model {
    fn apply(&mut self, leader: &mut Leader, action: &Action) {
        match *action {
            Action::Fetch(member, count) => {
                for offset in leader.fetch(MEMBERS[member], count) {
                    assert!(!leader.is_stored_as_finished(offset), "offset {offset} is delivered after its end");
                    if leader.machine.rules.is_ordered {
                        self.check_order(leader, offset);
                    }
                    self.held.retain(|(_, other)| *other != offset);
                    self.held.push((member, offset));
                }
            }
            Action::Acknowledge(position, kind) if !self.held.is_empty() => {
                let (member, offset) = self.held.remove(position % self.held.len());
                if leader.ack(MEMBERS[member], offset, kind) && kind == ACCEPT {
                    self.done.insert(offset);
                }
            }
            Action::Acknowledge(..) => {}
            Action::Disconnect(member) => leader.machine.release_member(leader.now().mono, MEMBERS[member]),
            Action::Wait(ms) => {
                leader.now_ms += ms;
                leader.machine.expire_locks(leader.now().mono);
                leader.machine.end_delays(leader.now().mono);
            }
            Action::Store => leader.store(),
            Action::WriteDeadLetters => self.done.extend(leader.write_dead_letters()),
            Action::FailOver => leader.fail_over(),
            Action::Compact(offset) => leader.log[offset] = b'.',
            Action::DeleteBelow(offset) => {
                leader.log[..offset].fill(b'.');
                leader.machine.skip_deleted(Offset(offset as i64));
            }
            Action::SwitchOrdering => {
                leader
                    .machine
                    .set_rules(Rules { is_ordered: !leader.machine.rules.is_ordered, ..leader.machine.rules });
            }
        }
    }

    fn check_order(&self, leader: &Leader, offset: i64) {
        let key = leader.log[offset as usize];
        for earlier in (0..offset).filter(|at| key != b'-' && leader.log[*at as usize] == key) {
            assert!(self.done.contains(&earlier), "offset {offset} overtakes {earlier}");
            assert!(
                leader.is_stored_as_finished(earlier),
                "offset {offset} is sent before the end of {earlier} is stored"
            );
        }
    }
}

const MEMBERS: [&str; 3] = ["x", "y", "z"];

proptest! {
    /// Goal: no record overtakes an earlier one with its key, and none is lost or left behind. Method: random histories
    /// beside a model, then one worker accepts all that it gets.
    #[test]
    fn keys_stay_in_order_and_every_record_is_finished(
        log in prop::collection::vec(prop::sample::select(b"aaaaabbcd.-".to_vec()), 60),
        lock_count in 2..20i64,
        delay_ms in prop::sample::select(vec![0, 300]),
        actions in prop::collection::vec(any_action(), 0..250),
    ) {
        let backoff = Backoff { first_ms: delay_ms, ..RULES.backoff };
        let rules = Rules { unfinished_count_max: lock_count, backoff, ..ORDERED };
        let (leader, mut model) = (&mut Leader::new(str::from_utf8(&log).unwrap(), rules), Model::default());
        for action in &actions {
            model.apply(leader, action);
        }

        leader.machine.set_rules(rules);
        model.held.clear();
        for _ in 0..200 {
            for action in [Action::Wait(2_000), Action::Store, Action::WriteDeadLetters, Action::Fetch(0, 5)] {
                model.apply(leader, &action);
            }
            while !model.held.is_empty() {
                model.apply(leader, &Action::Acknowledge(0, ACCEPT));
            }
        }
        prop_assert_eq!(leader.machine.start_offset(), Offset(60));
        prop_assert_eq!(leader.machine.keys.as_ref().map(KeyIndex::record_count), Some(0));
        let lost = (0..60).filter(|at| leader.log[*at as usize] != b'.' && !model.done.contains(at));
        prop_assert_eq!(Vec::from_iter(lost), [0; 0]);
    }
}
