//! The leader's short-lived state: the sessions of brokers and group members, and the rebalances in progress.
//!
//! Pure: events and the time go in, effects come out. Thrown away when leadership ends; a new leader rebuilds it from the
//! registries, with every timer in full. A heartbeat changes only this state, so it costs no Raft entry.

mod brokers;
mod commits;
mod consumer;
pub(crate) mod corrections;
mod diagnosis;
mod disconnects;
pub mod events;
mod expiry;
mod files;
mod group;
pub(crate) mod group_changes;
mod groups;
mod growth;
mod id_expiry;
mod journal;
mod levels;
mod limit_usage;
mod listing;
mod logs;
mod long_steps;
mod markers;
mod outages;
mod pauses;
mod plans;
mod progress;
mod reach;
mod reconciliation;
mod restorable;
mod shares;
mod slow;
mod starts;
mod step;
mod streams;
#[cfg(test)]
mod tests;
mod timeline;
mod transactions;
mod walk;
mod working_copies;

use std::collections::BTreeMap;

use thalweg_model::{MonoTime, NodeId, Timestamp};
use thalweg_proto::v1;

pub(crate) use self::diagnosis::Diagnoses;
pub(crate) use self::listing::LiveGroups;
pub(crate) use self::starts::find_starts;
use crate::registry::Machine;
use crate::registry::context::{Context, Seed};
use crate::registry::state::State;
use crate::registry::{file_defaults, subscription};
use crate::settings::CoordinatorSettings;

/// Identifies a call that waits for its response. The caller chooses it, and never reuses one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// Identifies a proposed command until its outcome is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProposalId(pub u64);

/// One registration of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BrokerRegistration {
    pub id: NodeId,
    pub epoch: i64,
}

/// Why a command was proposed.
#[derive(Clone, Debug, PartialEq)]
enum Purpose {
    Register(Ticket),
    /// The heartbeat is answered afterwards.
    Broker {
        id: NodeId,
        heartbeat: Ticket,
    },
    Fence(NodeId),
    /// The report is answered afterwards.
    Reported {
        suspect: BrokerRegistration,
        report: Ticket,
    },
    /// A group waits for it: its barrier closes, or its assignment is stored.
    Group(String),
    ConsumerGroup(String),
    StreamsGroup(String),
    Pause(Box<pauses::PauseCall>),
    /// Part `position` of a call on many groups.
    Part {
        call: Ticket,
        position: usize,
    },
    DeleteOffsets {
        call: Ticket,
        refused: Vec<v1::DeletedOffset>,
    },
    /// Moves of the plan begin.
    PlanMoves,
    PlanEnd,
    SlowMark,
    RaiseLevel {
        ticket: Ticket,
        level: u32,
    },
    Transaction {
        transactional_id: String,
        call: Option<Ticket>,
    },
    /// Reads the clock of the log, by which transactional ids expire.
    TransactionClock,
    GraceExpiry,
    ShareHeartbeat(shares::Heartbeat),
    Unwatched,
}

/// The leader's sessions. They last for one leadership.
pub struct Session {
    settings: CoordinatorSettings,
    brokers: brokers::BrokerSessions,
    files: files::HeardFiles,
    outages: outages::Outages,
    groups: groups::Groups,
    shares: shares::ShareSessions,
    consumers: consumer::Consumers,
    streams: streams::Streams,
    logs: logs::Logs,
    starts: starts::Starts,
    limit_usage: limit_usage::LimitUsage,
    plan: plans::PlanRun,
    growth: growth::Growth,
    graces: restorable::Graces,
    slow: slow::SlowWatch,
    transactions: transactions::TransactionSessions,
    proposals: BTreeMap<ProposalId, Purpose>,
    next_proposal: u64,
    gathered: BTreeMap<Ticket, commits::Gathered>,
    expiry: expiry::GroupExpiry,
    next_preferred: MonoTime,
    verified_index: u64,
}

impl Session {
    /// Starts from the registries, every timer in full.
    pub fn restore(settings: CoordinatorSettings, machine: &Machine, now: MonoTime) -> Session {
        Session {
            brokers: brokers::BrokerSessions::restore(machine, &settings, now),
            files: files::HeardFiles::default(),
            outages: outages::Outages::default(),
            groups: groups::Groups::restore(machine.state(), now),
            shares: shares::ShareSessions::restore(machine.state(), now),
            consumers: consumer::Consumers::restore(machine.state(), now),
            streams: streams::Streams::restore(machine.state(), now),
            logs: logs::Logs::default(),
            starts: starts::Starts::new(now),
            limit_usage: limit_usage::LimitUsage::default(),
            plan: plans::PlanRun::restore(machine, now),
            growth: growth::Growth::restore(&settings, now),
            graces: restorable::Graces::default(),
            slow: slow::SlowWatch::restore(machine.state(), now),
            transactions: transactions::TransactionSessions::restore(machine.state(), now),
            proposals: BTreeMap::new(),
            next_proposal: 0,
            gathered: BTreeMap::new(),
            expiry: expiry::GroupExpiry::after_interval(&settings, now),
            next_preferred: now.plus_ms(u64::from(settings.preferred_leader_interval_ms)),
            verified_index: machine.progress().checked_index,
            settings,
        }
    }

    /// When [`Event::Tick`] is due next.
    pub fn next_deadline(&self) -> MonoTime {
        let plan = self.plan.next_deadline();
        let brokers = self.brokers.next_deadline();
        let groups = self.groups.next_deadline();
        let growth = self.growth.next_deadline();
        [brokers, groups, plan, growth, self.transactions.next_deadline(), Some(self.next_preferred)]
            .into_iter()
            .flatten()
            .chain(self.shares.next_deadline())
            .chain(self.consumers.next_deadline())
            .chain(self.streams.next_deadline())
            .chain(self.limit_usage.next_deadline())
            .fold(self.expiry.next_slice, MonoTime::min)
    }

    /// Groups with members.
    pub fn group_count(&self) -> usize {
        self.consumers.count() + self.streams.count() + self.groups.count()
    }

    /// Rebalances completed under this leadership.
    pub fn rebalance_count(&self) -> u64 {
        self.groups.rebalance_count()
    }

    /// `None` unless an operator has set a limit.
    fn offsets_retention_ms(&self, state: &State) -> Option<i64> {
        file_defaults::offsets_retention_ms(state, self.settings.offsets_retention_ms)
    }

    /// The context for trying a command before it is proposed.
    fn context(&self, machine: &Machine) -> Context {
        Context {
            index: machine.progress().next_index,
            time: Timestamp(0),
            seed: Seed::new(0, 0),
            default_min_isr: self.settings.default_min_isr.unwrap_or(1),
        }
    }
}
