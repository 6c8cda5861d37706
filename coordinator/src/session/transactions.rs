//! The leader's part of transactions: timeouts, completion, expiry, and requests that wait for the previous transaction.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::{ErrorCode, MonoTime, mutant};
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::transaction_command::Action;
use thalweg_proto::v1::{
    ExpireTransactionalIds, GroupCommit, KafkaError, ReportMarkersRequest, StageOffsetsRequest, TransactionCommand,
    TransactionKey,
};

use super::events::{Effect, Reply};
use super::id_expiry::IdExpiry;
use super::markers::Markers;
use super::{Purpose, Session, Ticket};
use crate::registry::outcome::Outcome;
use crate::registry::state::State;
use crate::registry::transactions::{self, is_ending, is_open, key_of, must_wait};
use crate::registry::{Machine, error, limits};

#[derive(Default)]
pub(super) struct TransactionSessions {
    pub markers: Markers,
    /// Open and ending transactions, by transactional id.
    active: BTreeMap<String, Active>,
    timers: BTreeSet<(MonoTime, String)>,
    /// Unanswered requests.
    requests: BTreeMap<Ticket, Request>,
    /// Those of `requests` that wait for markers, by transactional id.
    waiting: BTreeMap<String, Vec<Ticket>>,
    next_retry: Option<MonoTime>,
    next_expiry: Option<MonoTime>,
    pub id_expiry: Option<IdExpiry>,
    has_read_clock: bool,
}

struct Active {
    key: TransactionKey,
    is_ending: bool,
    /// When to propose the timeout or the completion. `None` while markers are missing, and once it is proposed.
    timer: Option<MonoTime>,
}

struct Request {
    transactional_id: String,
    action: Action,
    waits_until: MonoTime,
    /// For each offset to stage, its error if it was left out of `action`.
    offset_errors: Vec<Option<KafkaError>>,
}

impl TransactionSessions {
    /// Transactions are taken over when the first command settles. Commands of an earlier session on this node may still be queued
    /// ahead of it.
    pub(super) fn restore(state: &State, now: MonoTime) -> TransactionSessions {
        let next_expiry = (state.transactions().id_count() > 0).then_some(now);
        TransactionSessions { next_expiry, ..TransactionSessions::default() }
    }

    pub(super) fn next_deadline(&self) -> Option<MonoTime> {
        let timer = self.timers.first().map(|(at, _)| *at);
        let slice = self.id_expiry.as_ref().map(|expiry| expiry.next_slice);
        [timer, slice, self.next_retry, self.next_expiry, self.markers.next_deadline()].into_iter().flatten().min()
    }

    pub(super) fn withdraw(&mut self, ticket: Ticket) {
        self.requests.remove(&ticket);
    }

    /// Brings the timer and markers of one id in line with the registry, which may be ahead of the settled proposals.
    fn follow(&mut self, now: MonoTime, state: &State, id: &str) {
        let record = state.transactions().by_id(id).filter(|record| is_open(record) || is_ending(record));
        let known = self.active.get(id).map(|active| (active.key, active.is_ending));
        if known == record.map(|record| (key_of(record), is_ending(record))) {
            return;
        }
        self.set_timer(id, None);
        if let Some(old) = self.active.remove(id) {
            self.markers.remove(old.key.producer_id);
        }
        let Some(record) = record else { return };
        self.active.insert(id.to_owned(), Active { key: key_of(record), is_ending: is_ending(record), timer: None });
        if is_open(record) {
            self.set_timer(id, Some(now.plus_ms(record.timeout_ms.unsigned_abs().into())));
            return;
        }
        self.markers.start(now, state, record);
        if self.markers.missing(key_of(record).producer_id).is_none() {
            self.set_timer(id, Some(now.plus_ms(COMPLETION_DELAY_MS)));
        }
    }

    /// Returns the previous value.
    fn set_timer(&mut self, id: &str, at: Option<MonoTime>) -> Option<MonoTime> {
        let old = std::mem::replace(&mut self.active.get_mut(id)?.timer, at);
        if let Some(old) = old {
            self.timers.remove(&(old, id.to_owned()));
        }
        self.timers.extend(at.map(|at| (at, id.to_owned())));
        old
    }

    fn answer(&mut self, ticket: Ticket, mut outcome: Outcome, out: &mut Vec<Effect>) {
        let Some(request) = self.requests.remove(&ticket) else { return };
        if let Outcome::Committed(result) = &mut outcome {
            let mut staged = std::mem::take(&mut result.errors).into_iter();
            result.errors.extend(request.offset_errors.into_iter().filter_map(|known| known.or_else(|| staged.next())));
        }
        out.push(Effect::Reply(ticket, Reply::Transaction(outcome)));
    }
}

impl Session {
    pub(super) fn transaction_call(
        &mut self,
        now: MonoTime,
        machine: &Machine,
        ticket: Ticket,
        mut action: Action,
        out: &mut Vec<Effect>,
    ) {
        let state = machine.state();
        let checked = match &mut action {
            Action::Stage(StageOffsetsRequest { producer: Some(producer), commit: Some(commit), .. }) => {
                self.restore_committer(commit);
                // The registry reports a fenced producer before a fenced member.
                let is_current = transactions::current(state, producer).is_ok();
                let member = if is_current { self.check_staging_member(state, commit) } else { Ok(()) };
                member.and_then(|()| limits::check_commit(state, commit)).map(|()| self.remove_refused(state, commit))
            }
            _ => Ok(Vec::new()),
        };
        let offset_errors = match checked {
            Ok(offset_errors) => offset_errors,
            Err(refused) => return out.push(Effect::Reply(ticket, Reply::Transaction(Outcome::Refused(refused)))),
        };
        let id = transactions::producer_of(&action).map(|producer| {
            transactions::select(state, producer).map_or(&producer.transactional_id, |record| &record.transactional_id)
        });
        let transactional_id = id.cloned().unwrap_or_default();
        let request = Request { transactional_id, action, waits_until: now.plus_ms(WAIT_MS), offset_errors };
        self.transactions.requests.insert(ticket, request);
        self.submit(now, machine, ticket, out);
    }

    pub(super) fn transaction_settled(
        &mut self,
        now: MonoTime,
        machine: &Machine,
        id: &str,
        call: Option<Ticket>,
        outcome: Outcome,
        out: &mut Vec<Effect>,
    ) {
        self.transactions.follow(now, machine.state(), id);
        let Some(ticket) = call else { return };
        let may_wait = self.transactions.requests.get(&ticket).is_some_and(|request| now < request.waits_until);
        if must_wait(&outcome) && may_wait {
            self.submit(now, machine, ticket, out);
        } else {
            self.record_progress(now, machine.state(), ticket, &outcome);
            self.transactions.answer(ticket, outcome, out);
        }
    }

    pub(super) fn markers_reported(
        &mut self,
        now: MonoTime,
        machine: &Machine,
        ticket: Ticket,
        report: &ReportMarkersRequest,
        out: &mut Vec<Effect>,
    ) {
        for marker in &report.written {
            self.kept_marker_reported(marker, out);
            if self.transactions.markers.written(marker) {
                self.markers_finished(now, machine, marker.producer_id, out);
            }
        }
        report.failed.iter().for_each(|marker| self.transactions.markers.failed(now, marker));
        out.push(Effect::Reply(ticket, Reply::ReportMarkers));
    }

    /// Starts the expiry of unused ids. The first reading also takes over open and ending transactions, with what is left of their
    /// timeouts.
    pub(super) fn transaction_clock_read(&mut self, now: MonoTime, state: &State, outcome: &Outcome) {
        let Outcome::CheckedExpiry(time) = *outcome else { return };
        let sessions = &mut self.transactions;
        if !std::mem::replace(&mut sessions.has_read_clock, true) && !mutant!("txn-failover") {
            for record in state.transactions().all().filter(|record| is_open(record) || is_ending(record)) {
                let id = &record.transactional_id;
                sessions.follow(now, state, id);
                let ends_at_ms =
                    record.latest.unwrap_or_default().started_at_ms.saturating_add(record.timeout_ms.into());
                let due = now.plus_ms(ends_at_ms.saturating_sub(time.0).max(0).unsigned_abs());
                let timer = sessions.active.get(id).and_then(|active| active.timer);
                sessions.set_timer(id, timer.map(|at| at.min(due)));
            }
        }
        sessions.id_expiry.get_or_insert_with(|| IdExpiry::new(now, time));
    }

    pub(super) fn tick_transactions(&mut self, now: MonoTime, machine: &Machine, out: &mut Vec<Effect>) {
        if self.transactions.next_retry.take_if(|at| now >= *at).is_some() {
            for producer_id in self.transactions.markers.reroute(now, machine.state()) {
                self.markers_finished(now, machine, producer_id, out);
            }
            for ticket in std::mem::take(&mut self.transactions.waiting).into_values().flatten() {
                self.submit(now, machine, ticket, out);
            }
        }
        while let Some((_, id)) = self.transactions.timers.first().filter(|(at, _)| now >= *at).cloned() {
            self.fire_timer(&id, out);
        }
        if self.transactions.next_expiry.take_if(|at| now >= *at).is_some() {
            self.propose(Purpose::TransactionClock, kind(Action::Expire(ExpireTransactionalIds::default())), out);
        }
        if let Some(mut expiry) = self.transactions.id_expiry.take_if(|expiry| now >= expiry.next_slice) {
            let producer_ids = expiry.step(now, machine.state());
            self.transactions.id_expiry = Some(expiry).filter(|expiry| !expiry.is_done());
            if !producer_ids.is_empty() {
                self.propose(Purpose::Unwatched, kind(Action::Expire(ExpireTransactionalIds { producer_ids })), out);
            }
        }
        let sessions = &mut self.transactions;
        sessions.markers.send(now, out);
        if !sessions.markers.is_empty() || !sessions.waiting.is_empty() {
            sessions.next_retry.get_or_insert(now.plus_ms(RETRY_INTERVAL_MS));
        }
        if machine.state().transactions().id_count() > 0 {
            sessions.next_expiry.get_or_insert(now.plus_ms(EXPIRY_INTERVAL_MS));
        }
    }

    /// Answers the request, proposes it, or lets it wait for the previous transaction's markers.
    fn submit(&mut self, now: MonoTime, machine: &Machine, ticket: Ticket, out: &mut Vec<Effect>) {
        let (state, context) = (machine.state(), self.context(machine));
        let sessions = &mut self.transactions;
        let Some(request) = sessions.requests.get(&ticket) else { return };
        let (id, action, waits_until) = (request.transactional_id.clone(), request.action.clone(), request.waits_until);
        sessions.follow(now, state, &id);
        let active = sessions.active.get(&id);
        if let Some(ending) = active.filter(|active| active.is_ending) {
            match sessions.markers.missing(ending.key.producer_id) {
                None => self.fire_timer(&id, out),
                Some(_) if !must_wait(&transactions::decide(state, &context, &action).0) => {}
                Some(_) if now < waits_until => return sessions.waiting.entry(id).or_default().push(ticket),
                Some((topic, partition)) => {
                    let topic = state.topic_name(topic).unwrap_or_default();
                    let message =
                        format!("the previous transaction waits for its marker on {topic}-{partition}; retry");
                    return sessions.answer(
                        ticket,
                        Outcome::Refused(error(ErrorCode::ConcurrentTransactions, message)),
                        out,
                    );
                }
            }
        } else if active.is_some()
            && matches!(&action, Action::Add(add) if add.verify_only || mutant!("txn-add-through-log"))
        {
            // This state may be outdated. That is safe for a successful verification, whose number the partition checks (T1), but
            // not for an add: the producer would write before the previous marker, and so into the previous transaction.
            let (outcome, records) = transactions::decide(state, &context, &action);
            if records.is_empty() && matches!(&outcome, Outcome::AddedToTransaction(added) if added.missing.is_empty())
            {
                return sessions.answer(ticket, outcome, out);
            }
        }
        self.propose(Purpose::Transaction { transactional_id: id, call: Some(ticket) }, kind(action), out);
    }

    fn markers_finished(&mut self, now: MonoTime, machine: &Machine, producer_id: i64, out: &mut Vec<Effect>) {
        let Some(record) = machine.state().transactions().by_producer(producer_id) else { return };
        self.transactions.set_timer(&record.transactional_id, Some(now.plus_ms(COMPLETION_DELAY_MS)));
        for ticket in self.transactions.waiting.remove(&record.transactional_id).unwrap_or_default() {
            self.submit(now, machine, ticket, out);
        }
    }

    /// Proposes the timeout or the completion, unless that was done.
    fn fire_timer(&mut self, id: &str, out: &mut Vec<Effect>) {
        if self.transactions.set_timer(id, None).is_some()
            && let Some(active) = self.transactions.active.get(id)
        {
            let action = if active.is_ending { Action::Complete(active.key) } else { Action::TimeOut(active.key) };
            self.propose(Purpose::Transaction { transactional_id: id.to_owned(), call: None }, kind(action), out);
        }
    }

    /// The session knows of members that left since the stored generation. A rebalance in progress is no error (KIP-447).
    fn check_staging_member(&self, state: &State, commit: &GroupCommit) -> Result<(), KafkaError> {
        if transactions::names_member(commit)
            && let Some(checked) = self.consumers.check_commit(state, commit)
        {
            return checked;
        }
        match self.groups.get(&commit.group_id) {
            Some(group) if transactions::names_member(commit) && (commit.generation_id >= 0 || group.has_members()) => {
                group.check(&commit.member_id, commit.instance_id.as_deref(), Some(commit.generation_id))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Staged offsets count as commits in a group's consumption rate and diagnosis.
    fn record_progress(&mut self, now: MonoTime, state: &State, ticket: Ticket, outcome: &Outcome) {
        let action = self.transactions.requests.get(&ticket).map(|request| &request.action);
        if let (Outcome::Committed(_), Some(Action::Stage(StageOffsetsRequest { commit: Some(commit), .. }))) =
            (outcome, action)
        {
            let commit = commit.clone();
            self.note_commit(now, state, &commit);
        }
    }
}

fn kind(action: Action) -> Kind {
    Kind::Transaction(TransactionCommand { action: Some(action) })
}

/// How long a request waits for the previous transaction's markers.
const WAIT_MS: u64 = 2_000;
/// A request that arrives within this time shares its Raft entry with the completion. No request waits for this timer.
const COMPLETION_DELAY_MS: u64 = 10;
const RETRY_INTERVAL_MS: u64 = 100;
const EXPIRY_INTERVAL_MS: u64 = 60_000;
