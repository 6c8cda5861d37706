//! The coordinator's side of the brokers' leases (REPLICATION B2, B4, B5).
//!
//! Each heartbeat extends its broker's lease, counted from its receipt. When a lease ends, the coordinator fences the
//! broker, and other replicas take over its partitions. The broker counts a shorter time from when it sent the
//! heartbeat, so its own lease has ended by then.
//!
//! Leases exist only in the leading coordinator's memory. A new leader cannot know when its predecessor last renewed
//! them, so it gives every unfenced broker a full lease.

use std::collections::BTreeMap;
use std::ops::Range;

use thalweg_model::{ErrorCode, MonoTime, NodeId};
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{
    BeginShutdown, BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerRecord, FenceBroker, MarkSynced,
    RegisterBroker, RegisterBrokerRequest, RegisterBrokerResponse, ReportResources, ReportUnreachableRequest,
    ReportUnreachableResponse, TakeOffline, UnfenceBroker,
};

use super::events::{Effect, Reply};
use super::reach::ReachReport;
use super::{BrokerRegistration, Purpose, Session, Ticket};
use crate::registry::brokers::{is_same_storage, needs};
use crate::registry::offline::has_any;
use crate::registry::outcome::Outcome;
use crate::registry::state::State;
use crate::registry::{Machine, durability, error, limits, ok, resources};
use crate::settings::CoordinatorSettings;

/// One session for each broker that may lead or wants to.
pub(super) struct BrokerSessions(BTreeMap<NodeId, BrokerSession>);

struct BrokerSession {
    /// The end of the lease; the broker is fenced then.
    deadline: MonoTime,
    /// The highest metadata index that the broker has reported.
    metadata_index: u64,
    /// The metadata index that covers the broker's registration and its last fencing. It is unfenced only when it has
    /// reached this index.
    ///
    /// Otherwise: 1. broker 1 is fenced, and broker 2 takes over its partition; 2. broker 1 gets a new lease before it
    /// learns of that; 3. it acts as the leader again, and acknowledges `acks=1` records that are lost.
    needed_index: u64,
    /// The metadata index that covers the broker's shutdown and its handovers. `None` while a partition needs it.
    shutdown_index: Option<u64>,
    /// As of its last request to stop.
    has_uncopied_records: bool,
    /// A command that fences, unfences or stops this broker is waiting for Raft.
    is_settling: bool,
    /// The time of the last heartbeat, or of the start of the session.
    heard_at: MonoTime,
    hearing: Hearing,
    reach: ReachReport,
}

/// Whether there is an open connection over which the broker was heard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Hearing {
    Open,
    /// The connection has closed, or this leader has not heard from the broker yet. Its listener is due for a probe.
    Lost,
    /// Like `Lost`, but the probe has been started.
    Probed,
}

impl BrokerSession {
    fn new(needed_index: u64, heard_at: MonoTime, deadline: MonoTime) -> BrokerSession {
        BrokerSession {
            deadline,
            metadata_index: 0,
            needed_index,
            shutdown_index: None,
            has_uncopied_records: false,
            is_settling: false,
            heard_at,
            hearing: Hearing::Open,
            reach: ReachReport::default(),
        }
    }
}

impl BrokerSessions {
    pub(super) fn restore(machine: &Machine, settings: &CoordinatorSettings, now: MonoTime) -> BrokerSessions {
        let deadline = now.plus_ms(u64::from(settings.broker_lease_ms));
        let live = machine.state().brokers().filter(|(_, broker)| !broker.fenced);
        let sessions = live.map(|(id, broker)| {
            let mut session = BrokerSession::new(registered_at(machine, broker), now, deadline);
            session.hearing = Hearing::Lost;
            session.shutdown_index = broker.shutting_down.then(|| machine.feed_index());
            (id, session)
        });
        BrokerSessions(sessions.collect())
    }

    pub(super) fn next_deadline(&self) -> Option<MonoTime> {
        self.0.values().filter(|session| !session.is_settling).map(|session| session.deadline).min()
    }

    /// For each broker, from its last heartbeat to the end of its lease.
    pub(super) fn leases(&self) -> impl Iterator<Item = (NodeId, Range<MonoTime>)> {
        self.0.iter().map(|(id, session)| (*id, session.heard_at..session.deadline))
    }

    pub(super) fn reach(&self, id: NodeId) -> Option<&ReachReport> {
        self.0.get(&id).map(|session| &session.reach)
    }

    /// A command about the broker was applied, and brokers know of it at `feed_index`.
    pub(super) fn settled(&mut self, machine: &Machine, id: NodeId, feed_index: u64) {
        if let Some(session) = self.0.get_mut(&id) {
            session.is_settling = false;
            if machine.state().broker(id).is_some_and(|stored| stored.fenced) {
                session.needed_index = session.needed_index.max(feed_index);
            }
        }
    }
}

impl Session {
    pub(super) fn register_broker(
        &mut self,
        now: MonoTime,
        machine: &Machine,
        ticket: Ticket,
        request: RegisterBrokerRequest,
        out: &mut Vec<Effect>,
    ) {
        if let Err(refused) = limits::check_room_for_broker(machine.state(), &request) {
            return self.broker_registered(now, ticket, Outcome::Refused(refused), 0, out);
        }

        let id = NodeId(request.broker_id);
        let live = self.brokers.0.get(&id).filter(|session| session.deadline > now);
        if let Some(stored) = machine.state().broker(id).filter(|stored| !stored.fenced)
            && let Some(session) = live
            && !(stored.incarnation == request.incarnation && is_same_storage(stored, &request))
            && (session.hearing == Hearing::Open || !took_over(stored, &request))
        {
            let message = format!(
                "broker {id} is alive in another process; stop that one, or give this one an id and log directories of its \
                 own: a copy of another broker's directories is no broker of its own"
            );
            let answer = RegisterBrokerResponse {
                error: Some(error(ErrorCode::DuplicateBrokerRegistration, message)),
                broker_id: -1,
                broker_epoch: -1,
                ..RegisterBrokerResponse::default()
            };
            out.push(Effect::Reply(ticket, Reply::RegisterBroker(answer)));
            return;
        }

        let file_defaults = thalweg_model::file_defaults::checked(&request.file_defaults);
        let command = RegisterBroker { request: Some(RegisterBrokerRequest { file_defaults, ..request }) };
        self.propose(Purpose::Register(ticket), Kind::RegisterBroker(command), out);
    }

    pub(super) fn broker_registered(
        &mut self,
        now: MonoTime,
        ticket: Ticket,
        outcome: Outcome,
        feed_index: u64,
        out: &mut Vec<Effect>,
    ) {
        let answer = match outcome {
            Outcome::Registered(mut answer) => {
                if answer.broker_id >= 0 {
                    answer.index = feed_index;
                    let deadline = now.plus_ms(u64::from(self.settings.broker_lease_ms));
                    self.brokers.0.insert(NodeId(answer.broker_id), BrokerSession::new(feed_index, now, deadline));
                }
                answer
            }
            other => RegisterBrokerResponse {
                error: Some(refusal(other)),
                broker_id: -1,
                broker_epoch: -1,
                ..RegisterBrokerResponse::default()
            },
        };
        out.push(Effect::Reply(ticket, Reply::RegisterBroker(answer)));
    }

    pub(super) fn broker_heartbeat(
        &mut self,
        now: MonoTime,
        machine: &Machine,
        ticket: Ticket,
        request: &BrokerHeartbeatRequest,
        out: &mut Vec<Effect>,
    ) {
        let id = NodeId(request.broker_id);
        let stored = match current(machine.state(), request) {
            Ok(stored) => stored,
            Err(refused) => {
                let answer = BrokerHeartbeatResponse {
                    error: Some(refused),
                    fenced: true,
                    ..BrokerHeartbeatResponse::default()
                };
                out.push(Effect::Reply(ticket, Reply::BrokerHeartbeat(answer)));
                return;
            }
        };

        self.files.hear(request);
        let lease = u64::from(self.settings.broker_lease_ms);
        // Without a session, the index of the last fencing is unknown. The current index is certain to cover it.
        let needed_index = if stored.fenced { machine.feed_index() } else { registered_at(machine, stored) };
        let new = || BrokerSession::new(needed_index, now, now);
        let session = self.brokers.0.entry(id).or_insert_with(new);
        session.deadline = now.plus_ms(lease);
        session.heard_at = now;
        session.hearing = Hearing::Open;
        if request.want_shutdown {
            session.has_uncopied_records = request.has_uncopied_records;
        }
        session.reach = ReachReport::new(machine.state(), request);
        session.metadata_index = request.metadata_index.max(session.metadata_index);
        if session.is_settling {
            self.answer_heartbeat(machine, id, ticket, machine.feed_index(), out);
            return;
        }

        let (broker_id, broker_epoch) = (stored.id, stored.epoch);
        let is_current = session.metadata_index >= session.needed_index;
        let is_settling = session.is_settling;
        if let Some(offline) = offline(request, stored).filter(|_| !is_settling)
            && has_any(machine.state(), &self.context(machine), &offline)
        {
            self.propose(Purpose::Unwatched, Kind::TakeOffline(offline), out);
        }
        if request.synced && durability::is_awaited(machine.state(), stored, request.metadata_index) {
            let index = request.metadata_index;
            self.propose(Purpose::Unwatched, Kind::MarkSynced(MarkSynced { broker_id, broker_epoch, index }), out);
        }
        // Coordinators of release 0.7.0 would store another record.
        let access = request.access.map(|all| thalweg_proto::v1::BrokerAccess {
            is_private: false,
            lacks_node_choice: false,
            opens_without_acls: false,
            ..all
        });
        let (resources, stalled_replicas) = (request.resources, request.stalled_replicas.clone());
        let report = ReportResources { broker_id, broker_epoch, resources, stalled_replicas, access };
        if resources::has_effect(machine.state(), &self.context(machine), &report) {
            self.propose(Purpose::Unwatched, Kind::ReportResources(report), out);
        }
        self.replace_unreached(machine, id, out);

        let wanted = if request.want_shutdown && !stored.shutting_down {
            Some(Kind::BeginShutdown(BeginShutdown { broker_id, broker_epoch }))
        } else if request.want_fence && !stored.fenced {
            // Also during a stop: a broker that has failed cannot complete its handovers.
            Some(Kind::FenceBroker(FenceBroker { broker_id, broker_epoch }))
        } else if request.want_shutdown || stored.shutting_down {
            None
        } else if !request.want_fence && stored.fenced && is_current {
            Some(Kind::UnfenceBroker(UnfenceBroker { broker_id, broker_epoch }))
        } else {
            None
        };
        match wanted {
            Some(kind) => {
                if let Some(session) = self.brokers.0.get_mut(&id) {
                    session.is_settling = true;
                }
                self.propose(Purpose::Broker { id, heartbeat: ticket }, kind, out);
            }
            None => self.answer_heartbeat(machine, id, ticket, machine.feed_index(), out),
        }
    }

    pub(super) fn answer_heartbeat(
        &mut self,
        machine: &Machine,
        id: NodeId,
        ticket: Ticket,
        feed_index: u64,
        out: &mut Vec<Effect>,
    ) {
        let stored = machine.state().broker(id);
        if stored.is_some_and(|stored| stored.shutting_down) {
            let is_needed = self.is_needed(machine, id);
            if let Some(session) = self.brokers.0.get_mut(&id) {
                // This index covers the broker's last handover.
                match is_needed {
                    true => session.shutdown_index = None,
                    false => drop(session.shutdown_index.get_or_insert(feed_index.max(machine.feed_index()))),
                }
            }
        }

        let may_shut_down = self.may_shut_down(machine, id);
        let answer = BrokerHeartbeatResponse {
            error: Some(ok()),
            fenced: stored.is_none_or(|stored| stored.fenced),
            may_shut_down,
            lease_ms: self.settings.broker_lease_ms,
            feed_index: machine.feed_index(),
        };
        out.push(Effect::Reply(ticket, Reply::BrokerHeartbeat(answer)));
        // The broker stops now, so there is no reason to wait for the end of its lease.
        if may_shut_down && let Some(stored) = stored.filter(|stored| !stored.fenced) {
            self.fence(id, stored, out);
        }
    }

    fn fence(&mut self, id: NodeId, stored: &BrokerRecord, out: &mut Vec<Effect>) {
        if let Some(session) = self.brokers.0.get_mut(&id) {
            session.is_settling = true;
        }
        self.propose(Purpose::Fence(id), fencing(stored), out);
    }

    /// Whether no partition needs the broker, and every live broker knows the new leaders (REPLICATION 3.4, controlled
    /// shutdown).
    ///
    /// The answer is no while a partition would lose its leader or fall below min ISR, and another replica may still
    /// catch up. The broker decides how long it waits for a yes.
    fn may_shut_down(&self, machine: &Machine, id: NodeId) -> bool {
        let state = machine.state();
        let decided = self.brokers.0.get(&id).and_then(|session| session.shutdown_index);
        let Some(index) = decided.filter(|_| state.broker(id).is_some_and(|stored| stored.shutting_down)) else {
            return false;
        };
        let others_know = state
            .brokers()
            .filter(|(other, broker)| *other != id && !broker.fenced)
            .all(|(other, _)| self.brokers.0.get(&other).is_some_and(|session| session.metadata_index >= index));

        // Brokers that stop together have no successors, so they stay until they have copied each other's records (H6).
        let is_live = |other: NodeId| state.broker(other).is_some_and(|broker| !broker.fenced);
        let is_copying = self.brokers.0.iter().any(|(other, session)| session.has_uncopied_records && is_live(*other));
        others_know && !is_copying && !self.is_needed(machine, id)
    }

    fn is_needed(&self, machine: &Machine, id: NodeId) -> bool {
        let (state, context) = (machine.state(), self.context(machine));
        state.partitions_on(id).any(|(topic, _, partition)| needs(state, &context, topic, partition, id))
    }

    pub(super) fn connection_lost(&mut self, registered: BrokerRegistration) {
        if let Some(session) = self.brokers.0.get_mut(&registered.id) {
            session.hearing = Hearing::Lost;
        }
    }

    /// Probes the listener of each broker whose connection was lost, once for each loss.
    pub(super) fn probe_silent(&mut self, machine: &Machine, out: &mut Vec<Effect>) {
        for (id, session) in self.brokers.0.iter_mut().filter(|(_, session)| session.hearing == Hearing::Lost) {
            session.hearing = Hearing::Probed;
            let stored = machine.state().broker(*id).filter(|stored| !stored.fenced);
            if let Some((stored, endpoint)) = stored.and_then(|stored| Some((stored, stored.endpoints.first()?))) {
                out.push(Effect::Probe(BrokerRegistration { id: *id, epoch: stored.epoch }, endpoint.clone()));
            }
        }
    }

    /// Fences a broker whose listener refuses connections, if its own connection has closed or its heartbeats are
    /// overdue (B5).
    ///
    /// This moves a killed broker's partitions without waiting for its lease. A wrong verdict loses no committed
    /// record, because those depend on epochs and not on the lease.
    pub(super) fn connection_refused(
        &mut self,
        now: MonoTime,
        machine: &Machine,
        suspect: BrokerRegistration,
        report: Option<Ticket>,
        out: &mut Vec<Effect>,
    ) {
        let overdue = 3 * u64::from(self.settings.broker_heartbeat_interval_ms);
        let stored =
            machine.state().broker(suspect.id).filter(|stored| stored.epoch == suspect.epoch && !stored.fenced);
        let session = self.brokers.0.get_mut(&suspect.id).filter(|session| {
            !session.is_settling && (session.hearing != Hearing::Open || session.heard_at.plus_ms(overdue) <= now)
        });

        match (stored, session, report) {
            (Some(stored), Some(session), None) => {
                session.is_settling = true;
                self.propose(Purpose::Fence(suspect.id), fencing(stored), out);
            }
            (Some(stored), Some(session), Some(report)) => {
                session.is_settling = true;
                self.propose(Purpose::Reported { suspect, report }, fencing(stored), out);
            }
            (_, _, Some(report)) => self.answer_report(machine, suspect, report, out),
            (_, _, None) => {}
        }
    }

    pub(super) fn report_unreachable(
        &mut self,
        now: MonoTime,
        machine: &Machine,
        ticket: Ticket,
        request: ReportUnreachableRequest,
        out: &mut Vec<Effect>,
    ) {
        let reporter = NodeId(request.broker_id);
        if machine.state().broker(reporter).is_none_or(|stored| stored.epoch != request.broker_epoch) {
            let message = format!("broker {reporter} is not registered at epoch {}", request.broker_epoch);
            let refused = Some(error(ErrorCode::StaleBrokerEpoch, message));
            let answer = ReportUnreachableResponse { error: refused, fenced: false };
            out.push(Effect::Reply(ticket, Reply::ReportUnreachable(answer)));
            return;
        }
        let suspect = BrokerRegistration { id: NodeId(request.suspect_id), epoch: request.suspect_epoch };
        self.connection_refused(now, machine, suspect, Some(ticket), out);
    }

    pub(super) fn answer_report(
        &self,
        machine: &Machine,
        suspect: BrokerRegistration,
        report: Ticket,
        out: &mut Vec<Effect>,
    ) {
        let stored = machine.state().broker(suspect.id);
        let fenced = stored.is_none_or(|stored| stored.fenced || stored.epoch != suspect.epoch);
        let answer = ReportUnreachableResponse { error: Some(ok()), fenced };
        out.push(Effect::Reply(report, Reply::ReportUnreachable(answer)));
    }

    /// Fences brokers whose lease ran out.
    pub(super) fn fence_expired(&mut self, now: MonoTime, machine: &Machine, out: &mut Vec<Effect>) {
        let is_due = |session: &BrokerSession| !session.is_settling && session.deadline <= now;
        let expired: Vec<NodeId> =
            self.brokers.0.iter().filter(|(_, session)| is_due(session)).map(|(id, _)| *id).collect();
        for id in expired {
            match machine.state().broker(id).filter(|stored| !stored.fenced) {
                Some(stored) => self.fence(id, stored, out),
                None => drop(self.brokers.0.remove(&id)),
            }
        }
    }
}

fn fencing(stored: &BrokerRecord) -> Kind {
    Kind::FenceBroker(FenceBroker { broker_id: stored.id, broker_epoch: stored.epoch })
}

/// The command that takes the replicas in the broker's failed directories offline.
fn offline(request: &BrokerHeartbeatRequest, stored: &BrokerRecord) -> Option<TakeOffline> {
    let gone = &request.offline_log_dirs;
    let all = !gone.is_empty() && stored.log_dir_ids.iter().all(|id| gone.contains(id));
    (all || !request.offline_replicas.is_empty()).then(|| TakeOffline {
        broker_id: stored.id,
        broker_epoch: stored.epoch,
        all,
        topics: request.offline_replicas.clone(),
    })
}

/// Whether the request comes from a later incarnation that holds all the directories of the registered one.
///
/// A process locks its directories, so the earlier process has ended, and a killed broker can return without waiting
/// for its lease. Copies of the directories pass this test too. The caller therefore also requires that the earlier
/// process's connection has closed.
fn took_over(stored: &BrokerRecord, request: &RegisterBrokerRequest) -> bool {
    let holds = |id: &bytes::Bytes| request.log_dirs.iter().any(|dir| dir.dir_id == *id);
    request.incarnation > stored.incarnation && !stored.log_dir_ids.is_empty() && stored.log_dir_ids.iter().all(holds)
}

/// The metadata index that covers the registration. A broker epoch is the index of the entry that assigned it.
fn registered_at(machine: &Machine, broker: &BrokerRecord) -> u64 {
    u64::try_from(broker.epoch).unwrap_or(0).min(machine.feed_index())
}

fn current<'a>(
    state: &'a State,
    request: &BrokerHeartbeatRequest,
) -> Result<&'a BrokerRecord, thalweg_proto::v1::KafkaError> {
    let id = request.broker_id;
    let Some(stored) = state.broker(NodeId(id)) else {
        return Err(error(ErrorCode::BrokerIdNotRegistered, format!("broker {id} is not registered")));
    };
    if stored.epoch != request.broker_epoch {
        let message = format!("broker {id} is at epoch {}, not {}; register again", stored.epoch, request.broker_epoch);
        return Err(error(ErrorCode::StaleBrokerEpoch, message));
    }
    Ok(stored)
}

pub(super) fn refusal(outcome: Outcome) -> thalweg_proto::v1::KafkaError {
    match outcome {
        Outcome::Refused(refused) => refused,
        _ => error(ErrorCode::UnknownServerError, "the coordinator's answer does not fit the question"),
    }
}
