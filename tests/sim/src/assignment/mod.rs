//! Simulates one consumer group (KIP-848) on the production registry, session and assignors (invariants 24, 25 and 59).
//!
//! The checks look at what the clients consume, not at the coordinator's tables.

mod classic;
mod client;
mod coordinator;
mod operator;
pub mod streams;

use std::collections::{BTreeMap, BTreeSet};

use thalweg_coordinator::session::events::{Call, Event};
use thalweg_proto::v1::{self, CommitOffset, GroupCommit};

use crate::checker::Violation;
use crate::rng::Rng;
use classic::Assignor;
use client::Client;
use coordinator::Coordinator;
use operator::{Operator, SEEK};

/// A topic's number and a partition. A topic that is created again gets a new number with the same [`slot`].
type Tp = (usize, i32);

/// Runs one seed and appends its events to `trace`. Returns how often a partition changed its consumer.
///
/// # Errors
/// The first invariant that was violated.
pub fn run(seed: u64, trace: Option<&mut Vec<String>>) -> Result<i64, Violation> {
    Scenario { deletes_topics: seed.is_multiple_of(4), ..Scenario::new(seed, trace) }.run()
}

/// As [`run`], with mostly classic members, and an operator who changes who assigns their partitions, and pauses them.
///
/// # Errors
/// The first invariant that was violated.
pub fn run_with_operator(seed: u64, trace: Option<&mut Vec<String>>) -> Result<i64, Violation> {
    let mut scenario = Scenario::new(seed, trace);
    scenario.classic_per_mille = [300, 900, 1_000, 1_000][scenario.rng.index(4)];
    scenario.own_assignor_per_mille = [0, 0, 200][scenario.rng.index(3)];
    scenario.coordinator.settings.assigns_classic = scenario.rng.chance(500);
    scenario.coordinator.has_operator = true;
    scenario.run()
}

struct Scenario<'a> {
    rng: Rng,
    classic_per_mille: u32,
    /// Of the classic members, if there is an operator.
    own_assignor_per_mille: u32,
    operator: Operator,
    loss_per_mille: u32,
    deletes_topics: bool,
    coordinator: Coordinator,
    clients: Vec<Client>,
    /// Each partition's latest consumer, and how many it has had.
    owners: BTreeMap<Tp, (String, i64)>,
    /// Commits that were valid once. The offset is the partition's number of consumers at that time.
    old_commits: Vec<GroupCommit>,
    trace: Option<&'a mut Vec<String>>,
}

impl<'a> Scenario<'a> {
    fn new(seed: u64, trace: Option<&'a mut Vec<String>>) -> Scenario<'a> {
        let mut rng = Rng::new(seed).fork();
        Scenario {
            coordinator: Coordinator::new(&mut rng),
            classic_per_mille: [0, 0, 400, 750][rng.index(4)],
            loss_per_mille: [10, 50, 200][rng.index(3)],
            own_assignor_per_mille: 0,
            operator: Operator::default(),
            deletes_topics: false,
            clients: Vec::new(),
            owners: BTreeMap::new(),
            old_commits: Vec::new(),
            trace,
            rng,
        }
    }

    fn run(mut self) -> Result<i64, Violation> {
        while self.coordinator.now_ms < END_MS && !self.is_quiet() {
            self.step()?;
        }
        self.check_settled()?;
        Ok(self.owners.values().map(|(_, count)| count).sum())
    }

    fn step(&mut self) -> Result<(), Violation> {
        self.coordinator.now_ms += STEP_MS;
        self.coordinator.notify(Event::Tick);
        let is_faulty = self.coordinator.now_ms < FAULTS_END_MS;
        if is_faulty && self.rng.chance(120) {
            self.fault();
        }
        if is_faulty && self.deletes_topics && self.rng.chance(50) {
            self.replace_topic();
        }
        if is_faulty && self.rng.chance(200) {
            let groups = self.rng.pick(&self.old_commits).cloned().into_iter().collect();
            self.coordinator.call(Call::Commit(v1::CommitRequest { groups }));
        }
        while self.rng.chance(if is_faulty { 450 } else { 700 }) {
            for stored in self.coordinator.advance() {
                let tp = (self.coordinator.topics[position(&stored.topic)], stored.partition);
                if stored.metadata == SEEK {
                    self.note_seek(tp)?;
                }
                // The coordinator gets commits by topic name, so it cannot fence those for a deleted topic.
                if stored.metadata == tp.0.to_string() && stored.offset != self.owners[&tp].1 {
                    return Err(violation(
                        25,
                        format!("a commit for {tp:?} was stored after {} took it over", self.owners[&tp].0),
                    ));
                }
            }
        }
        for client in &mut self.clients {
            let loss_per_mille = if is_faulty { self.loss_per_mille } else { 0 };
            let reply = client.step(&mut self.coordinator, &mut self.rng, loss_per_mille);
            if let Some((trace, reply)) = self.trace.as_mut().zip(reply) {
                trace.push(format!(
                    "{} {} consumes {:?} after {reply:?}",
                    self.coordinator.now_ms, client.id, client.consuming
                ));
            }
        }
        if self.coordinator.has_operator
            && let Some(event) = self.operator.step(&mut self.coordinator, &self.clients, &mut self.rng)
            && let Some(trace) = &mut self.trace
        {
            trace.push(format!("{} {event}", self.coordinator.now_ms));
        }
        self.check_owners()
    }

    /// The operator counts as the partition's next consumer, so that no earlier commit may follow.
    fn note_seek(&mut self, tp: Tp) -> Result<(), Violation> {
        let has_lease = |client: &&Client| client.lease_end_ms.is_some_and(|end_ms| end_ms > self.coordinator.now_ms);
        if let Some(client) = self.clients.iter().filter(has_lease).find(|client| client.consuming.contains(&tp)) {
            return Err(violation(59, format!("the offset of {tp:?} was set while {} consumed it", client.id)));
        }
        let (owner, count) = self.owners.entry(tp).or_default();
        (*owner, *count) = ("the operator".to_owned(), *count + 1);
        self.operator.moved.extend(self.operator.released.get(&tp));
        Ok(())
    }

    fn fault(&mut self) {
        let (rng, coordinator) = (&mut self.rng, &mut self.coordinator);
        let at = rng.index(self.clients.len());
        let name = match rng.below(14) {
            0..4 if self.clients.len() < CLIENTS_MAX => {
                let mut client = Client::new(rng.chance(self.classic_per_mille), rng);
                if let Some(classic) = client.classic.as_mut().filter(|_| coordinator.has_operator)
                    && !rng.chance(self.own_assignor_per_mille)
                {
                    classic.assignor = [Assignor::Cooperative, Assignor::Eager][rng.index(2)];
                }
                self.clients.push(client);
                "start"
            }
            4..7 if at < self.clients.len() => {
                self.clients.swap_remove(at).stop(coordinator, rng.chance(700));
                "stop"
            }
            7 if at < self.clients.len() => {
                self.clients[at].paused_until_ms = coordinator.now_ms + rng.below(2 * SESSION_MS);
                "pause"
            }
            8 if at < self.clients.len() => {
                self.clients[at].resubscribe(rng);
                "subscription change"
            }
            9 if rng.chance(400) => {
                coordinator.grow(rng.index(TOPICS.len()));
                "new partition"
            }
            10 => {
                coordinator.shift_load(rng);
                "load change"
            }
            11.. => {
                coordinator.fail_over(rng);
                "failover"
            }
            _ => return,
        };
        if let Some(trace) = &mut self.trace {
            trace.push(format!("{} {name}", coordinator.now_ms));
        }
    }

    /// Deletes a topic, creates it if it is missing, or both.
    fn replace_topic(&mut self) {
        let (topic, deletes, creates) = (self.rng.index(TOPICS.len()), self.rng.chance(600), self.rng.chance(700));
        if deletes {
            self.coordinator.delete(topic);
        }
        if creates {
            self.coordinator.create(&[topic], self.rng.between(1, 4) as i32);
        }
        if let Some(trace) = &mut self.trace {
            trace.push(format!(
                "{} topic {}: deletes {deletes}, creates {creates}",
                self.coordinator.now_ms, TOPICS[topic]
            ));
        }
    }

    fn check_owners(&mut self) -> Result<(), Violation> {
        let (mut consumers, existing) = (BTreeMap::new(), BTreeSet::from_iter(self.coordinator.partitions()));
        for client in &self.clients {
            if let Some(code) = client.fenced_with {
                return Err(violation(24, format!("{} got {code:?} within its session", client.id)));
            }
            for tp in client.consuming.intersection(&existing) {
                if let Some(other) = consumers.insert(tp, &client.id) {
                    return Err(violation(24, format!("{other} and {} both consume {tp:?}", client.id)));
                }
                if self.operator.released.contains(tp) {
                    return Err(violation(59, format!("{} consumes {tp:?}, which is paused and released", client.id)));
                }
                let (owner, count) = self.owners.entry(*tp).or_default();
                if *owner != client.id {
                    (*owner, *count) = (client.id.clone(), *count + 1);
                }
                if (client.classic.is_none() || self.coordinator.has_operator) && self.rng.chance(10) {
                    let offset = CommitOffset {
                        topic: TOPICS[slot(tp)].to_owned(),
                        metadata: tp.0.to_string(),
                        partition: tp.1,
                        offset: *count,
                        ..Default::default()
                    };
                    self.old_commits.push(GroupCommit {
                        group_id: GROUP.to_owned(),
                        member_id: client.id.clone(),
                        generation_id: client.epoch,
                        offsets: vec![offset],
                        ..Default::default()
                    });
                }
            }
        }
        Ok(())
    }

    fn is_quiet(&self) -> bool {
        self.coordinator.is_quiet(self.clients.iter().map(|client| client.paused_until_ms))
    }

    fn check_settled(&mut self) -> Result<(), Violation> {
        let members = || self.clients.iter().filter(|client| !client.is_refused);
        let subscribed =
            self.coordinator.partitions().filter(|tp| members().any(|client| client.topics.contains(&slot(tp))));
        let subscribed = subscribed.filter(|tp| !self.operator.is_paused(tp));
        let consumed = members().flat_map(|client| {
            let by_name = |tp: &Tp| (self.coordinator.topics[slot(tp)], tp.1);
            let subscribed = client.consuming.iter().filter(|tp| client.topics.contains(&slot(tp)));
            subscribed.map(move |tp| if client.classic.is_some() { by_name(tp) } else { *tp })
        });
        let (subscribed, consumed): (BTreeSet<Tp>, BTreeSet<Tp>) = (subscribed.collect(), consumed.collect());
        if consumed != subscribed {
            return Err(violation(21, format!("the group consumes {consumed:?} of {subscribed:?}")));
        }
        if !self.is_quiet() {
            return Err(violation(21, "the group still writes Raft entries".to_owned()));
        }
        if self.operator.has_holders {
            return Err(violation(21, "members still hold paused partitions".to_owned()));
        }
        let is_kept = self.operator.pause.is_some()
            || (self.coordinator.settings.assigns_classic && !members().any(Client::has_own_assignor));
        let group_type =
            if !is_kept && members().all(|client| client.classic.is_some()) { "classic" } else { "consumer" };
        if members().count() > 0 && !self.coordinator.is_stable(group_type) {
            return Err(violation(21, format!("the group is not a stable {group_type} group")));
        }
        Ok(())
    }
}

/// The position of the topic's name in [`TOPICS`].
fn slot(tp: &Tp) -> usize {
    tp.0 % TOPICS.len()
}

fn position(topic: &str) -> usize {
    TOPICS.iter().position(|name| *name == topic).expect("the scenario has no other topics")
}

fn violation(invariant: u8, message: String) -> Violation {
    Violation { invariant, message: format!("assignment: {message}") }
}

const GROUP: &str = "g";
const TOPICS: [&str; 2] = ["a", "b"];
const CLIENTS_MAX: usize = 5;
const STEP_MS: u64 = 10;
const SESSION_MS: u64 = 800;
/// Longer than a run, so that only its session can remove a member.
const REBALANCE_TIMEOUT_MS: u16 = 60_000;
const FAULTS_END_MS: u64 = 6_000;
const END_MS: u64 = 20_000;
