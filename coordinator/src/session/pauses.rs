//! An operator's requests to pause and resume a group, and the description of a pause.
//!
//! The registries store the pause. `consumer::target` and `shares` leave its partitions out of the assignment.

use thalweg_model::MonoTime;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{
    ChangePause, ChangePauseRequest, ChangePauseResponse, ConsumerSettings, DescribePausesRequest,
    DescribePausesResponse, DescribedPause, GroupEvent, KafkaError, PauseHolder, SelectedTopic,
};

use super::brokers::refusal;
use super::events::{Effect, Reply};
use super::timeline::{PAUSED, RESUMED};
use super::{Purpose, Session, Ticket};
use crate::registry::outcome::Outcome;
use crate::registry::pauses::table::listed;
use crate::registry::state::State;
use crate::registry::{Machine, limits, ok, pauses};

/// A change of a pause that is being stored.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct PauseCall {
    ticket: Ticket,
    group_id: String,
    event_kind: &'static str,
    user: String,
    settings: Option<ConsumerSettings>,
    version_before: Option<u64>,
}

impl Session {
    pub(super) fn change_pause(
        &mut self,
        state: &State,
        ticket: Ticket,
        request: ChangePauseRequest,
        out: &mut Vec<Effect>,
    ) {
        let mut change = request.change.unwrap_or_default();
        change.subscribed_topics = self.subscribed_topics(state, &change.group_id);
        let response = match self.check_pause(state, &change) {
            Err(refused) => ChangePauseResponse { error: Some(refused), without_offset: Vec::new() },
            Ok(without_offset) if request.dry_run || !without_offset.is_empty() => {
                ChangePauseResponse { error: Some(ok()), without_offset }
            }
            Ok(_) => {
                let call = PauseCall {
                    ticket,
                    group_id: change.group_id.clone(),
                    event_kind: if change.is_resume { RESUMED } else { PAUSED },
                    user: change.user.clone(),
                    settings: request.settings,
                    version_before: state.pauses.version(&change.group_id),
                };
                return self.propose(Purpose::Pause(Box::new(call)), Kind::ChangePause(change), out);
            }
        };
        out.push(Effect::Reply(ticket, Reply::ChangePause(response)));
    }

    /// Returns the partitions that would be paused or resumed without an offset.
    fn check_pause(&self, state: &State, change: &ChangePause) -> Result<Vec<SelectedTopic>, KafkaError> {
        limits::check(&Kind::ChangePause(change.clone()))?;
        pauses::check(state, change)?;
        let id = &change.group_id;
        if let Some(obstacle) = self.obstacle(state, id).filter(|_| !change.is_resume) {
            return Err(pauses::cannot_pause(id, &obstacle));
        }
        let mut missing = pauses::unread(state, change);
        for given in change.first_offsets.iter().filter(|given| given.offset >= 0) {
            missing.remove(&(given.topic.as_str(), given.partition));
        }
        Ok(listed(missing))
    }

    pub(super) fn pause_settled(
        &mut self,
        now: MonoTime,
        machine: &Machine,
        call: PauseCall,
        outcome: Outcome,
        out: &mut Vec<Effect>,
    ) {
        let PauseCall { ticket, group_id: id, event_kind, user, settings, version_before } = call;
        let result = if outcome == Outcome::Done { ok() } else { refusal(outcome) };
        if machine.state().pauses.version(&id) != version_before {
            let details = GroupEvent { reason: user, ..GroupEvent::default() };
            self.groups.journals_mut().events.record(now, &id, event_kind, None, details);
            self.reassign(now, machine, &id, settings, out);
        }
        let response = ChangePauseResponse { error: Some(result), without_offset: Vec::new() };
        out.push(Effect::Reply(ticket, Reply::ChangePause(response)));
    }

    pub(super) fn describe_pauses(
        &mut self,
        now: MonoTime,
        machine: &Machine,
        ticket: Ticket,
        request: DescribePausesRequest,
        out: &mut Vec<Effect>,
    ) {
        let state = machine.state();
        let id = request.group_id;
        self.refresh_consumers(now, state, &id);
        if let Err(refused) = pauses::check_exists(state, &id)
            && self.groups.get(&id).is_none()
            && self.consumers.state_name(&id).is_none()
        {
            return out.push(Effect::Reply(ticket, refused_description(refused)));
        }

        let mut described = DescribedPause {
            group_id: id.clone(),
            pause: state.pauses.get(&id).cloned(),
            obstacle: self.obstacle(state, &id).unwrap_or_default(),
            wants_coordinator: request.settings.is_some_and(|settings| settings.assigns_classic),
            ..DescribedPause::default()
        };
        if let Some(pause) = &described.pause {
            let subscribed = self.subscribed_topics(state, &id);
            described.without_offset = listed(pauses::without_offset(state, &id, &pause.topics, &subscribed));
            described.holders = self.holders(machine, &id);
        }
        self.describe_form(state, &mut described);
        let reply = Reply::DescribePauses(DescribePausesResponse { error: Some(ok()), group: Some(described) });
        // A release counts once it is stored, because only then do the registries accept a new offset.
        self.consumers.reply_when_stored(&id, ticket, reply, refused_description, out);
    }

    fn holders(&mut self, machine: &Machine, id: &str) -> Vec<PauseHolder> {
        let state = machine.state();
        if let Some(holders) = self.consumers.holders(state, id) {
            return holders;
        }
        let members = match self.groups.get(id) {
            Some(classic) => classic.membership().members.into_iter().map(|member| member.who).collect(),
            None => self.shares.holders(machine, id),
        };
        members.iter().map(|who| PauseHolder { member: Some(who.abridged()), topics: Vec::new() }).collect()
    }

    /// Those that exist, sorted.
    fn subscribed_topics(&self, state: &State, id: &str) -> Vec<String> {
        let live = self.consumers.subscribed_topics(id).or_else(|| self.groups.get(id)?.subscribed_topics());
        let mut names = live.unwrap_or_default();
        let workers = state.shares.group(id).into_iter().flat_map(|group| group.members.values());
        names.extend(workers.flat_map(|member| &member.topics).map(String::as_str));
        names.into_iter().filter(|name| state.topic(name).is_some()).map(str::to_owned).collect()
    }
}

fn refused_description(cause: KafkaError) -> Reply {
    Reply::DescribePauses(DescribePausesResponse { error: Some(cause), group: None })
}
