//! A follower that is always later than its peers must get into its ISRs while a client writes without a break (invariant 58).

use std::collections::BTreeMap;

use thalweg_model::{Durability, NodeId};
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{AlterReassignmentsRequest, Reassignment};

use crate::checker::Violation;
use crate::coordinator::TOPIC;
use crate::message::{Body, Event, Node};
use crate::nemesis::Fault;
use crate::plan::{Acks, MS, Network, Plan};
use crate::rng::Rng;
use crate::world::{Phase, World};

/// Runs one seed and appends its events to `trace`.
///
/// # Errors
/// The first invariant that was violated.
pub fn run(seed: u64, trace: Option<&mut Vec<String>>) -> Result<(Delay, Absence), Violation> {
    let mut rng = Rng::new(seed).fork().fork().fork().fork();
    let delay = Delay::ALL[rng.index(Delay::ALL.len())];
    let absence = Absence::ALL[rng.index(Absence::ALL.len())];
    let (delay_ns, plan) = (rng.between(150, 700) * MS, draw_plan(delay, &mut rng));

    let mut world = World::with_plan(plan, rng, trace.is_some());
    world.trace(|_| format!("{delay:?} of {} ms, {absence:?}", delay_ns / MS));
    world.rejoin = Some(Rejoin { delay, delay_ns, absence, late: None, acked_at: BTreeMap::new() });
    let result = world.run();
    if let Some((trace, story)) = trace.zip(world.story) {
        trace.extend(story);
    }
    result.map(|()| (delay, absence))
}

pub struct Rejoin {
    delay: Delay,
    delay_ns: u64,
    absence: Absence,
    /// The late broker, and the time when it became so.
    late: Option<(usize, u64)>,
    /// By partition.
    acked_at: BTreeMap<usize, u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Delay {
    Syncs,
    /// The round trip of its fetches, with either durability.
    Link,
}

/// Why the late broker is outside the ISR.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Absence {
    Kill,
    CleanStop,
    Wipe,
    /// It is killed together with the leader of partition 0.
    NewLeader,
    /// A move gives it a replica of partition 0.
    Move,
}

impl Delay {
    pub const ALL: [Delay; 2] = [Delay::Syncs, Delay::Link];
}

impl Absence {
    pub const ALL: [Absence; 5] = [Absence::Kill, Absence::CleanStop, Absence::Wipe, Absence::NewLeader, Absence::Move];
}

impl Rejoin {
    pub fn received(&mut self, now: u64, body: &Body) {
        if let Body::ProduceAnswer { request, result: Ok(_) } = body {
            self.acked_at.insert(*request as usize, now);
        }
    }

    /// What the late broker's link adds to a message.
    pub fn link_delay(&self, from: Node, to: Node, body: &Body) -> u64 {
        let is_late = self.late.is_some_and(|(broker, _)| [from, to].contains(&Node(broker + 1)));
        let is_replication = matches!(body, Body::Fetch { .. } | Body::FetchAnswer { .. });
        if self.delay == Delay::Link && is_late && is_replication { self.delay_ns / 2 } else { 0 }
    }
}

impl World {
    /// Writes to every partition, and ends the faults once every replica is in sync.
    pub fn judge_rejoin(&mut self) {
        let (Phase::Faults { .. }, Some(rejoin)) = (self.phase, &self.rejoin) else { return };
        let Some((late, since)) = rejoin.late else {
            self.make_late();
            return self.after(0, Event::Rejoin);
        };

        let is_complete = |partition: &usize| {
            self.partition(*partition).is_some_and(|one| one.isr.len() == one.replicas.len() && !one.is_moving())
        };
        let incomplete = self.parts.live().find(|partition| !is_complete(partition));
        let is_stalled = |one: &usize| self.now > rejoin.acked_at.get(one).unwrap_or(&since) + ACK_GAP_MAX;
        if let Some(partition) = self.parts.live().find(is_stalled) {
            return self.checker.fail(58, format!("partition {partition} takes no writes"));
        } else if let Some(partition) = incomplete.filter(|_| self.now > since + BOUND) {
            let what = format!("partition {partition} lacks a replica: {:?}", self.partition(partition));
            return self.checker.fail(58, format!("{what}; broker {} is late", late + 1));
        } else if incomplete.is_none() && self.now > since + NOTICE_TIME {
            self.rejoin = None;
            return self.heal();
        }

        self.parts.live().for_each(|partition| self.write_as_judge(partition));
        self.after(WRITE_INTERVAL, Event::Rejoin);
    }

    fn make_late(&mut self) {
        let first = self.parts.live().next().and_then(|partition| self.partition(partition));
        let mut replicas = first.expect("the faults begin when the topic exists").replicas.clone();
        let Some(&Rejoin { delay, delay_ns, absence, .. }) = self.rejoin.as_ref() else { return };

        // The first replica leads, and one broker has none.
        if absence == Absence::Move {
            replicas[2] = (1..).map(NodeId).find(|id| !replicas.contains(id)).expect("ids do not run out");
        }
        let [leader, late] = [replicas[0], replicas[2]].map(|id| (id.0 - 1) as usize);
        match absence {
            Absence::Kill => self.strike(Fault::Kill, late),
            Absence::CleanStop => self.strike(Fault::CleanStop, late),
            Absence::Wipe => self.strike(Fault::Wipe, late),
            Absence::NewLeader => self.strike(Fault::Kill, late) && self.strike(Fault::Kill, leader),
            Absence::Move => {
                let replicas = replicas.iter().map(|id| id.0).collect();
                let partitions = vec![Reassignment { topic: TOPIC.to_owned(), partition: 0, replicas, cancel: false }];
                let request = AlterReassignmentsRequest { partitions, fixed_replication_factor: false };
                self.ask_coordinator(Kind::AlterReassignments(request))
            }
        };

        self.brokers[late].disk.slowness = if delay == Delay::Syncs { delay_ns } else { 0 };
        if let Some(rejoin) = &mut self.rejoin {
            rejoin.late = Some((late, self.now));
        }
    }
}

fn draw_plan(delay: Delay, rng: &mut Rng) -> Plan {
    let plan = Plan::draw(rng);
    let mut plan = Plan {
        broker_count: 4,
        replication_factor: 3,
        min_isr: 2,
        lag_max: rng.between(4_000, 10_000) * MS,
        fetch_timeout: 2_000 * MS,
        network: Network { loss_per_mille: 0, duplicate_per_mille: 0, slow_per_mille: 0, ..plan.network },
        // A repeated fetch that overtakes the next one stalls its follower, which a connection rules out.
        eager_reports: false,
        producers: vec![Acks::All],
        produce_pause: 500 * MS,
        fault_time: 2 * BOUND,
        ..plan
    };
    plan.faults.clear();
    plan.groups.sizes.clear();
    if delay == Delay::Syncs {
        (plan.durability, plan.flush_wait) = (Durability::Flushed, 0);
    }
    plan
}

/// Well below the least delay, so that the follower always lacks a committed record.
const WRITE_INTERVAL: u64 = 60 * MS;
/// By then the coordinators have removed the late broker from its ISRs, or have begun the move.
const NOTICE_TIME: u64 = 4_000 * MS;
/// The downtime, the catching up and a few attempts.
const BOUND: u64 = 45_000 * MS;
/// Above the longest downtime of two brokers.
const ACK_GAP_MAX: u64 = 12_000 * MS;
