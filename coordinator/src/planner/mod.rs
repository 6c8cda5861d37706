//! Computes the moves of drains, and of manual and automatic plans. It does no I/O, and equal inputs give equal moves.
//!
//! First come the `required` moves: off leaving brokers, up to the replication factor, over the racks, and off full disks.
//! Balancing then lowers the ranks of a `cost::Cost` in order, and never raises a rank for the sake of a later one:
//! 1. each topic's replicas, then its leaders, to within one of a broker's share (`counts`);
//! 2. traffic in and out (`weights`);
//! 3. each topic's replicas and leaders, exactly;
//! 4. bytes;
//! 5. all replicas, then all leaders.
//!
//! It repeats until a whole round changes nothing. Whether a round finds a move depends only on the placement and the room on
//! the disks, so a second plan is empty unless the first one frees room. Last, the `successors` are spread.

pub(crate) mod automatic;
mod cluster;
pub mod coordinators;
mod cost;
mod counts;
mod draft;
pub(crate) mod drains;
pub(crate) mod inventory;
mod plan;
mod ranking;
pub(crate) mod reachability;
pub(crate) mod removal;
mod required;
pub(crate) mod retirement;
mod successors;
mod weights;

pub use cluster::{Broker, Cluster, Flow, Partition};
use cost::Measure;
use counts::Scope;
use draft::Draft;
pub use plan::{Move, Plan, Reason, Stuck};
use weights::{Balancer, Means};

/// The optional goals. Every plan also empties leaving brokers and restores the replication factor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Goals {
    pub racks: bool,
    /// Of each topic, and in all.
    pub replicas: bool,
    pub bytes: bool,
    pub traffic: bool,
    /// Of each topic, and in all.
    pub leaders: bool,
}

impl Goals {
    pub const ALL: Goals = Goals { racks: true, replicas: true, bytes: true, traffic: true, leaders: true };
    /// Only the required moves.
    pub const NONE: Goals = Goals { racks: false, replicas: false, bytes: false, traffic: false, leaders: false };
}

/// The moves that bring the cluster nearest to the goals.
pub fn compute(cluster: &Cluster, goals: Goals) -> Plan {
    let mut draft = Draft::new(cluster, goals);
    let stuck = required::complete(&mut draft);
    if goals.racks {
        required::spread_over_racks(&mut draft);
    }
    required::relieve_disks(&mut draft);

    // From here on, moves stay among the open brokers, so the means do not change.
    draft.set_bands(Draft::is_open);
    balance(&mut draft, goals);
    successors::spread(&mut draft, goals.leaders);
    Plan { moves: draft.into_moves(), stuck }
}

fn balance(draft: &mut Draft<'_>, goals: Goals) {
    let mut leads = Balancer::new(Measure::Out, Means::Lead);
    let [mut incoming, mut outgoing, mut bytes] =
        [Measure::In, Measure::Out, Measure::Bytes].map(|measure| Balancer::new(measure, Means::Copy));
    let even_out = |draft: &mut Draft<'_>, scope: Scope| {
        while goals.replicas && counts::replicas(draft, scope) {}
        while goals.leaders && counts::leaders(draft, scope) {}
    };
    loop {
        let before = draft.change_count();
        (0..draft.topic_count()).for_each(|topic| even_out(draft, Scope::TopicLimits(topic)));
        // Nothing is copied for traffic while a change of leader helps.
        while goals.traffic && (leads.pass(draft) || incoming.pass(draft) || outgoing.pass(draft)) {}
        (0..draft.topic_count()).for_each(|topic| even_out(draft, Scope::Topic(topic)));
        while goals.bytes && bytes.pass(draft) {}
        even_out(draft, Scope::All);
        if draft.change_count() == before {
            return;
        }
    }
}
