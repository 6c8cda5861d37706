//! The leader's short-lived state: who has been heard from, who waits for a rebalance.
//!
//! Pure: events and the time go in, effects come out. Thrown away when leadership ends; a new leader rebuilds it from the
//! registries, with every timer in full. A heartbeat changes only this state, so it costs no Raft entry.

mod brokers;
mod commits;
mod consumer;
mod expiry;
mod group;
pub(crate) mod group_changes;
mod groups;
mod growth;
mod handover;
mod id_expiry;
mod journal;
mod levels;
mod listing;
mod long_steps;
mod markers;
mod plans;
mod progress;
mod shares;
mod streams;
mod subscription;
#[cfg(test)]
mod tests;
mod transactions;
mod walk;

use std::collections::BTreeMap;

use thalweg_model::{MonoTime, NodeId, Timestamp};
use thalweg_proto::v1;
use thalweg_proto::v1::Command;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::transaction_command::Action;

pub(crate) use self::listing::LiveGroups;
use crate::registry::context::{Context, Seed};
use crate::registry::{Machine, Outcome, features};
use crate::settings::CoordinatorSettings;

/// Names one call that waits for an answer. Chosen by the caller, never twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// Names one command on its way through Raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProposalId(pub u64);

/// What happens to the leader.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// A call that waits for [`Effect::Reply`] under the ticket.
    Call(Ticket, Call),
    /// Nobody waits for this call's answer any more. The member, if it is one, stays.
    Withdrawn(Ticket),
    /// The connection over which this life of a broker was heard last has ended.
    ConnectionLost(Life),
    /// The listener of this life of a broker refuses connections.
    ConnectionRefused(Life),
    /// A proposed command was applied, and brokers know of it at `feed_index`.
    Settled { proposal: ProposalId, outcome: Outcome, feed_index: u64 },
    /// Time has passed.
    Tick,
}

/// One registration of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Life {
    pub id: NodeId,
    pub epoch: i64,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Call {
    ReportUnreachable(v1::ReportUnreachableRequest),
    RegisterBroker(v1::RegisterBrokerRequest),
    BrokerHeartbeat(v1::BrokerHeartbeatRequest),
    /// `fresh_id` is random and used where the member needs an id.
    Join {
        request: v1::JoinRequest,
        fresh_id: String,
    },
    Sync(v1::SyncRequest),
    Heartbeat(v1::HeartbeatRequest),
    Leave(v1::LeaveRequest),
    Commit(v1::CommitRequest),
    Delete(v1::DeleteRequest),
    DeleteOffsets(v1::DeleteOffsetsRequest),
    Describe(v1::DescribeRequest),
    List(v1::ListRequest),
    Explain(v1::ExplainRequest),
    ShareHeartbeat(v1::ShareHeartbeatRequest),
    DescribeShareGroup(String),
    ConsumerHeartbeats(v1::ConsumerHeartbeats),
    DescribeConsumers(v1::DescribeConsumersRequest),
    RebalanceConsumers(v1::RebalanceConsumersRequest),
    ReportLoad(v1::LoadReport),
    /// Of brokers only.
    DescribeLevels,
    /// Every coordinator can do the level.
    RaiseLevel {
        level: u32,
        validate_only: bool,
    },
    /// A request of a producer or an operator.
    Transaction(Action),
    /// Waits for markers. `stream` comes from the previous reply; `None` starts a stream.
    PollMarkers {
        broker: NodeId,
        stream: Option<Ticket>,
    },
    ReportMarkers(v1::ReportMarkersRequest),
}

impl Call {
    /// Whether asking the next leader the same again has the effect that asking once has, also if the first call had it.
    ///
    /// Not so for the rest: a commit that comes late could undo a newer one, and what was removed already is not found.
    pub fn can_be_repeated(&self) -> bool {
        match self {
            Call::ReportUnreachable(_)
            | Call::RegisterBroker(_)
            | Call::BrokerHeartbeat(_)
            | Call::Join { .. }
            | Call::Sync(_)
            | Call::Heartbeat(_)
            | Call::Describe(_)
            | Call::List(_)
            | Call::Explain(_)
            | Call::DescribeLevels
            | Call::ShareHeartbeat(_)
            | Call::DescribeShareGroup(_)
            | Call::PollMarkers { .. }
            | Call::ReportMarkers(_)
            | Call::Transaction(Action::Add(_))
            | Call::RaiseLevel { .. } => true,
            Call::DescribeConsumers(_) | Call::ReportLoad(_) => true,
            // A repeated partial heartbeat could be fenced. After an error, the client sends a full one.
            Call::ConsumerHeartbeats(_) | Call::RebalanceConsumers(_) => false,
            Call::Leave(_) | Call::Commit(_) | Call::Delete(_) | Call::DeleteOffsets(_) | Call::Transaction(_) => false,
        }
    }

    /// Whether a lease is enough to answer it (REPLICATION R6): nothing that safety relies on is granted from sessions alone.
    ///
    /// A heartbeat's answer is only as good as the moment, and whatever the member does next is checked where it matters. A
    /// commit counts once it is in the log, where a leader of the past puts nothing; else it is only refused.
    pub fn needs_lease_only(&self) -> bool {
        match self {
            Call::Heartbeat(_) | Call::Commit(_) => true,
            Call::ShareHeartbeat(_) => true,
            Call::DescribeShareGroup(_) => false,
            // Partitions are granted only through the log (Q6).
            Call::ConsumerHeartbeats(_) | Call::ReportLoad(_) => true,
            Call::DescribeConsumers(_) | Call::RebalanceConsumers(_) => false,
            // Decisions go through the log, and partitions ignore an outdated transaction number or marker (T1, T3).
            Call::Transaction(_) | Call::PollMarkers { .. } | Call::ReportMarkers(_) => true,
            Call::ReportUnreachable(_)
            | Call::RegisterBroker(_)
            | Call::BrokerHeartbeat(_)
            | Call::Join { .. }
            | Call::Sync(_)
            | Call::Leave(_)
            | Call::Delete(_)
            | Call::DeleteOffsets(_)
            | Call::Describe(_)
            | Call::List(_)
            | Call::Explain(_)
            | Call::DescribeLevels
            | Call::RaiseLevel { .. } => false,
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    Reply(Ticket, Reply),
    /// Try to connect to the broker; tell as [`Event::ConnectionRefused`] if nobody listens there.
    Probe(Life, v1::Endpoint),
    /// Replicate this; tell the end as [`Event::Settled`].
    Propose(ProposalId, Command),
}

#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    ReportUnreachable(v1::ReportUnreachableResponse),
    RegisterBroker(v1::RegisterBrokerResponse),
    BrokerHeartbeat(v1::BrokerHeartbeatResponse),
    Join(v1::JoinResponse),
    Sync(v1::SyncResponse),
    Heartbeat(v1::HeartbeatResponse),
    Leave(v1::LeaveResponse),
    Commit(v1::CommitResponse),
    Delete(v1::DeleteResponse),
    DeleteOffsets(v1::DeleteOffsetsResponse),
    Describe(v1::DescribeResponse),
    List(v1::ListResponse),
    Explain(v1::ExplainResponse),
    ShareHeartbeat(v1::ShareHeartbeatResponse),
    DescribeShareGroup(v1::DescribedShareGroup),
    ConsumerHeartbeats(v1::ConsumerHeartbeatResults),
    DescribeConsumers(v1::DescribeConsumersResponse),
    RebalanceConsumers(v1::RebalanceConsumersResponse),
    ReportLoad,
    DescribeLevels(Vec<v1::NodeLevels>),
    RaiseLevel(v1::RaiseLevelResponse),
    Transaction(Outcome),
    /// The stream to poll next, and markers. `None`: the stream has ended.
    PollMarkers(Option<(Ticket, v1::MarkerBatch)>),
    ReportMarkers,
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
        suspect: Life,
        report: Ticket,
    },
    /// A group waits for it: its barrier closes, or its assignment is stored.
    Group(String),
    ConsumerGroup(String),
    StreamsGroup(String),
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
    ShareHeartbeat(shares::Heartbeat),
    Unwatched,
}

/// The leader's sessions. Lives as long as one leadership.
pub struct Session {
    settings: CoordinatorSettings,
    brokers: brokers::BrokerSessions,
    groups: groups::Groups,
    shares: shares::ShareSessions,
    consumers: consumer::Consumers,
    streams: streams::Streams,
    plan: plans::PlanRun,
    growth: growth::Growth,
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
            groups: groups::Groups::restore(machine.state(), now),
            shares: shares::ShareSessions::restore(machine.state(), now),
            consumers: consumer::Consumers::restore(machine.state(), now),
            streams: streams::Streams::restore(machine.state(), now),
            plan: plans::PlanRun::restore(machine, now),
            growth: growth::Growth::restore(&settings, now),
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

    /// Takes an event in. `machine` is the registries as applied so far, only to read.
    pub fn on(&mut self, now: MonoTime, machine: &Machine, event: Event, out: &mut Vec<Effect>) {
        self.on_all(now, machine, [event], out);
    }

    /// Takes events in that came together: what time alone brings about is looked at once, after them.
    pub fn on_all(
        &mut self,
        now: MonoTime,
        machine: &Machine,
        events: impl IntoIterator<Item = Event>,
        out: &mut Vec<Effect>,
    ) {
        for event in events {
            match event {
                Event::Call(ticket, call) => self.call(now, machine, ticket, call, out),
                Event::Withdrawn(ticket) => self.withdraw(now, ticket),
                Event::ConnectionLost(life) => self.connection_lost(life),
                Event::ConnectionRefused(life) => self.connection_refused(now, machine, life, None, out),
                Event::Settled { proposal, outcome, feed_index } => {
                    if let Some(purpose) = self.proposals.remove(&proposal) {
                        self.settled(now, machine, purpose, outcome, feed_index, out);
                    }
                }
                Event::Tick => {}
            }
        }
        self.tick(now, machine, out);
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

    fn call(&mut self, now: MonoTime, machine: &Machine, ticket: Ticket, call: Call, out: &mut Vec<Effect>) {
        match call {
            Call::ReportUnreachable(request) => self.report_unreachable(now, machine, ticket, request, out),
            Call::RegisterBroker(request) => self.register_broker(now, machine, ticket, request, out),
            Call::BrokerHeartbeat(request) => self.broker_heartbeat(now, machine, ticket, &request, out),
            Call::Heartbeat(request) => {
                let errors =
                    request.members.iter().map(|member| self.classic_heartbeat(now, machine, member)).collect();
                out.push(Effect::Reply(ticket, Reply::Heartbeat(v1::HeartbeatResponse { errors })));
            }
            Call::ConsumerHeartbeats(v1::ConsumerHeartbeats { streams: Some(request), .. }) => {
                self.streams_heartbeat(now, machine, ticket, *request, out);
            }
            Call::ConsumerHeartbeats(request) => self.consumer_heartbeats(now, machine, ticket, request, out),
            Call::DescribeConsumers(request) => {
                let ids = request.group_ids.iter();
                let groups = ids.map(|id| self.describe_consumer_group(now, machine.state(), id)).collect();
                out.push(Effect::Reply(ticket, Reply::DescribeConsumers(v1::DescribeConsumersResponse { groups })));
            }
            Call::RebalanceConsumers(request) => self.rebalance_consumers(now, machine, ticket, &request, out),
            Call::ReportLoad(report) => out.push(Effect::Reply(ticket, self.report_load(now, &report))),
            Call::Commit(request) => self.commit(now, machine.state(), ticket, request, out),
            Call::Delete(request) => self.delete_groups(machine.state(), ticket, request, out),
            Call::DeleteOffsets(request) => self.delete_offsets(machine.state(), ticket, request, out),
            Call::Describe(request) => {
                let groups = request.group_ids.iter().map(|id| self.describe_group(machine.state(), id)).collect();
                out.push(Effect::Reply(ticket, Reply::Describe(v1::DescribeResponse { groups })));
            }
            Call::List(request) => {
                let mut live = LiveGroups::default();
                while !live.read_slice(self) {}
                let answer = live.list(machine.state(), &request);
                out.push(Effect::Reply(ticket, Reply::List(answer)));
            }
            Call::Explain(request) => {
                let answer = self.explain(now, machine.state(), &request);
                out.push(Effect::Reply(ticket, Reply::Explain(answer)));
            }
            Call::ShareHeartbeat(request) => self.share_heartbeat(now, machine, ticket, request, out),
            Call::DescribeShareGroup(id) => {
                out.push(Effect::Reply(ticket, Reply::DescribeShareGroup(self.shares.describe(machine, &id))));
            }
            Call::DescribeLevels => {
                let answer = self.broker_levels(machine);
                out.push(Effect::Reply(ticket, Reply::DescribeLevels(answer)));
            }
            Call::RaiseLevel { level, validate_only } => self.raise_level(machine, ticket, level, validate_only, out),
            Call::Join { request, fresh_id } => {
                let call = group::GroupCall::Join { request, fresh_id };
                self.group_call(now, machine, ticket, call, out);
            }
            Call::Transaction(action) => self.transaction_call(now, machine, ticket, action, out),
            Call::PollMarkers { broker, stream } => self.transactions.markers.poll(now, ticket, broker, stream, out),
            Call::ReportMarkers(report) => self.markers_reported(now, machine, ticket, &report, out),
            Call::Sync(request) => self.group_call(now, machine, ticket, group::GroupCall::Sync(request), out),
            Call::Leave(request) => self.group_call(now, machine, ticket, group::GroupCall::Leave(request), out),
        }
    }

    fn withdraw(&mut self, now: MonoTime, ticket: Ticket) {
        self.gathered.remove(&ticket);
        self.groups.withdraw(now, ticket);
        self.transactions.withdraw(ticket);
    }

    fn settled(
        &mut self,
        now: MonoTime,
        machine: &Machine,
        purpose: Purpose,
        outcome: Outcome,
        feed_index: u64,
        out: &mut Vec<Effect>,
    ) {
        match purpose {
            Purpose::Register(ticket) => self.broker_registered(now, ticket, outcome, feed_index, out),
            Purpose::Broker { id, heartbeat } => {
                self.brokers.settled(machine, id, feed_index);
                self.answer_heartbeat(machine, id, heartbeat, feed_index, out);
            }
            Purpose::Fence(id) => self.brokers.settled(machine, id, feed_index),
            Purpose::Reported { suspect, report } => {
                self.brokers.settled(machine, suspect.id, feed_index);
                self.answer_report(machine, suspect, report, out);
            }
            Purpose::Group(id) => self.group_settled(now, machine, &id, &outcome, out),
            Purpose::ConsumerGroup(id) => self.consumers_settled(now, machine, &id, &outcome, out),
            Purpose::StreamsGroup(id) => self.streams_settled(now, machine.state(), id, &outcome, out),
            Purpose::Part { call, position } => self.part_settled(call, position, outcome, out),
            Purpose::DeleteOffsets { call, refused } => self.offsets_deleted(call, refused, outcome, out),
            Purpose::PlanMoves => self.plan_moves_settled(outcome),
            Purpose::PlanEnd => self.plan_ended(),
            Purpose::RaiseLevel { ticket, level } => {
                self.settle_common(machine, out);
                self.level_raised(machine, ticket, level, outcome, feed_index, out);
            }
            Purpose::Transaction { transactional_id, call } => {
                self.transaction_settled(now, machine, &transactional_id, call, outcome, out);
            }
            Purpose::TransactionClock => self.transaction_clock_read(now, machine.state(), &outcome),
            Purpose::ShareHeartbeat(heartbeat) => out.push(self.shares.respond(now, machine, heartbeat, outcome)),
            Purpose::Unwatched => {}
        }
    }

    fn tick(&mut self, now: MonoTime, machine: &Machine, out: &mut Vec<Effect>) {
        self.fence_expired(now, machine, out);
        self.probe_silent(machine, out);
        self.tick_groups(now, machine, out);
        self.expire_share_members(now, machine.state(), out);
        self.tick_consumers(now, machine, out);
        self.tick_streams(now, machine, out);
        self.tick_plan(now, machine, out);
        self.tick_growth(now, machine, out);
        self.tick_transactions(now, machine, out);
        self.tick_expiry(now, machine.state(), out);
        if now >= self.next_preferred {
            self.next_preferred = now.plus_ms(u64::from(self.settings.preferred_leader_interval_ms));
            if self.settings.preferred_leader_interval_ms < u32::MAX {
                self.elect_preferred(machine, out);
            }
        }
        let progress = machine.progress();
        if progress.checked_index > self.verified_index {
            self.verified_index = progress.checked_index;
            let verify = v1::VerifyHash { index: progress.checked_index, hash: progress.checked_hash.0 };
            self.propose(Purpose::Unwatched, Kind::VerifyHash(verify), out);
        }
    }

    /// To think a command through that is not proposed yet.
    fn context(&self, machine: &Machine) -> Context {
        Context {
            index: machine.progress().next_index,
            time: Timestamp(0),
            seed: Seed::new(0, 0),
            default_min_isr: self.settings.default_min_isr,
        }
    }

    fn propose(&mut self, purpose: Purpose, kind: Kind, out: &mut Vec<Effect>) {
        let id = ProposalId(self.next_proposal);
        self.next_proposal += 1;
        self.proposals.insert(id, purpose);
        out.push(Effect::Propose(id, command(kind)));
    }
}

/// A command at the level that it needs.
pub fn command(kind: Kind) -> Command {
    Command { level: features::level_of(&kind), kind: Some(kind) }
}
