//! One step of the session: routes each call and each outcome to its handler, and runs the timers.

use thalweg_model::MonoTime;
use thalweg_proto::v1;
use thalweg_proto::v1::command::Kind;

use super::events::{Call, Effect, Event, Reply};
use super::{LiveGroups, ProposalId, Purpose, Session, Ticket, group};
use crate::registry::Machine;
use crate::registry::features::command;
use crate::registry::outcome::Outcome;

impl Session {
    /// Handles the events in order, and then the timers that are due. `machine` is the registries as applied so far.
    pub fn step(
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
                Event::ConnectionLost(registered) => self.connection_lost(registered),
                Event::ConnectionRefused(registered) => self.connection_refused(now, machine, registered, None, out),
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

    fn call(&mut self, now: MonoTime, machine: &Machine, ticket: Ticket, call: Call, out: &mut Vec<Effect>) {
        match call {
            Call::ReportUnreachable(request) => self.report_unreachable(now, machine, ticket, request, out),
            Call::RegisterBroker(request) => self.register_broker(now, machine, ticket, request, out),
            Call::BrokerHeartbeat(request) => {
                self.slow.heard(now, machine.state(), &request);
                self.broker_heartbeat(now, machine, ticket, &request, out);
            }
            Call::Heartbeat(request) => {
                for report in request.closed {
                    self.connection_closed(now, report);
                }
                let response = self.classic_heartbeats(now, machine, &request.members, out);
                out.push(Effect::Reply(ticket, Reply::Heartbeat(response)));
            }
            Call::StreamsHeartbeat(request) => self.streams_heartbeat(now, machine, ticket, *request, out),
            Call::ReportCreationFailure { group_id, failure } => {
                self.streams.note_creation_failure(&group_id, failure);
                out.push(Effect::Reply(ticket, Reply::ReportCreationFailure));
            }
            Call::ConsumerHeartbeats(members) => self.consumer_heartbeats(now, machine, ticket, members, out),
            Call::DescribeConsumers(request) => {
                let ids = request.group_ids.iter();
                let groups = ids.map(|id| self.describe_consumer_group(now, machine.state(), id)).collect();
                out.push(Effect::Reply(ticket, Reply::DescribeConsumers(v1::DescribeConsumersResponse { groups })));
            }
            Call::RebalanceConsumers(request) => self.rebalance_consumers(now, machine, ticket, &request, out),
            Call::ChangePause(request) => self.change_pause(machine.state(), ticket, request, out),
            Call::DescribePauses(request) => self.describe_pauses(now, machine, ticket, request, out),
            Call::ReportLoad(report) => out.push(Effect::Reply(ticket, self.report_load(now, &report))),
            Call::ReportBounds(mut report) => {
                self.confirm_cuts(machine.state(), std::mem::take(&mut report.cuts), out);
                out.push(Effect::Reply(ticket, Reply::ReportBounds(self.report_bounds(now, machine.state(), report))));
                self.review_starts(now, machine.state(), out);
            }
            Call::ReportReaders(reports) => {
                self.report_readers(now, machine.state(), reports, out);
                out.push(Effect::Reply(ticket, Reply::ReportReaders));
            }
            Call::ReportSizes(report) => {
                let totals = self.report_sizes(now, machine.state(), report, out);
                out.push(Effect::Reply(ticket, Reply::ReportSizes(totals)));
            }
            Call::Commit(request) => self.commit(now, machine.state(), ticket, request, out),
            Call::Delete(request) => self.delete_groups(now, machine.state(), ticket, request, out),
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
            Call::RaiseLevel { level, validate_only, has_coordinator_min_isr_1 } => {
                self.raise_level(machine, ticket, level, validate_only, has_coordinator_min_isr_1, out);
            }
            Call::Join { request, fresh_id } => {
                let call = group::GroupCall::Join { request: *request, fresh_id };
                self.group_call(now, machine, ticket, call, out);
            }
            Call::Transaction(action) => self.transaction_call(now, machine, ticket, action, out),
            Call::PollMarkers { broker, stream } => self.transactions.markers.poll(now, ticket, broker, stream, out),
            Call::ReportMarkers(report) => self.markers_reported(now, machine, ticket, &report, out),
            Call::FindEmptyTopics(topics) => {
                out.push(Effect::Reply(ticket, Reply::EmptyTopics(self.empty_topics(machine.state(), &topics))));
            }
            Call::FollowUndeletion { fenced_group_ids } => {
                self.follow_undeletion(now, machine.state(), &fenced_group_ids, out);
                out.push(Effect::Reply(ticket, Reply::FollowUndeletion));
            }
            Call::Sync(request) => self.group_call(now, machine, ticket, group::GroupCall::Sync(request), out),
            Call::Leave(request) => self.group_call(now, machine, ticket, group::GroupCall::Leave(request), out),
        }
    }

    fn withdraw(&mut self, now: MonoTime, ticket: Ticket) {
        self.gathered.remove(&ticket);
        self.groups.withdraw(now, ticket);
        self.consumers.withdraw(ticket);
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
        self.slow.settled(&purpose);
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
            Purpose::StreamsGroup(id) => self.streams_settled(now, machine.state(), &id, &outcome, out),
            Purpose::Pause(call) => self.pause_settled(now, machine, *call, outcome, out),
            Purpose::Part { call, position } => self.part_settled(call, position, outcome, out),
            Purpose::DeleteOffsets { call, refused } => self.offsets_deleted(call, refused, outcome, out),
            Purpose::PlanMoves => self.plan_moves_settled(outcome),
            Purpose::PlanEnd => self.plan_ended(),
            Purpose::RaiseLevel { ticket, level } => {
                self.level_raised(machine, ticket, level, outcome, feed_index, out);
            }
            Purpose::Transaction { transactional_id, call } => {
                self.transaction_settled(now, machine, &transactional_id, call, outcome, out);
            }
            Purpose::TransactionClock => self.transaction_clock_read(now, machine.state(), &outcome),
            Purpose::ShareHeartbeat(heartbeat) => out.push(self.shares.respond(now, machine, heartbeat, outcome)),
            Purpose::GraceExpiry => self.graces_expired(now, &outcome),
            Purpose::SlowMark | Purpose::Unwatched => {}
        }
    }

    fn tick(&mut self, now: MonoTime, machine: &Machine, out: &mut Vec<Effect>) {
        self.extend_for_outages(now, machine.state());
        self.fence_expired(now, machine, out);
        self.probe_silent(machine, out);
        self.tick_slow(now, machine.state(), out);
        self.tick_groups(now, machine, out);
        self.expire_share_members(now, machine.state(), out);
        self.tick_consumers(now, machine, out);
        self.tick_streams(now, machine, out);
        self.tick_plan(now, machine, out);
        self.tick_growth(now, machine, out);
        self.tick_limits(now, machine.state(), out);
        self.tick_restorable(now, machine.state(), out);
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

    pub(super) fn propose(&mut self, purpose: Purpose, kind: Kind, out: &mut Vec<Effect>) {
        let id = ProposalId(self.next_proposal);
        self.next_proposal += 1;
        self.proposals.insert(id, purpose);
        out.push(Effect::Propose(id, command(kind)));
    }
}
