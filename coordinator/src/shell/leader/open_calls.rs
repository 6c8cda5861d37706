//! The calls that the session has not answered yet, and the checks of their stamps (REPLICATION B11).

use std::collections::{BTreeMap, BTreeSet};

use thalweg_proto::stamp::Stamp;
use thalweg_proto::v1::transaction_command::Action;
use tokio::sync::oneshot;

use super::{Answer, Asked, CallError};
use crate::error::ProposeError;
use crate::registry::stamps::Standing;
use crate::session::Ticket;
use crate::session::events::{Call, Event};

#[derive(Default)]
pub(super) struct OpenCalls {
    replies: BTreeMap<Ticket, (Option<Stamp>, oneshot::Sender<Answer>)>,
    /// Contains every stamp in `replies`, and about one for each broker.
    stamps: BTreeSet<Stamp>,
}

impl OpenCalls {
    pub(super) fn count(&self) -> usize {
        self.replies.len()
    }

    pub(super) fn remove(&mut self, ticket: Ticket) -> Option<oneshot::Sender<Answer>> {
        self.replies.remove(&ticket).map(|(_, reply)| reply)
    }

    /// Turns a call into events for the session, unless its stamp is refused.
    pub(super) fn open(&mut self, asked: Asked, standing_of: impl Fn(Stamp) -> Standing, events: &mut Vec<Event>) {
        let Asked { ticket, call, stamp, reply } = asked;
        if let Some(stamp) = stamp {
            let standing = standing_of(stamp);
            if !standing.admits(stamp) || (standing.is_fenced && needs_live_broker(&call)) {
                return drop(reply.send(Err(CallError::Fenced(standing))));
            }
        }
        // The producer may have retried elsewhere and begun its next transaction.
        if reply.is_closed() && matches!(call, Call::Transaction(_)) {
            return;
        }

        events.push(Event::Call(ticket, call));
        // A withdrawal travels on another channel and may have overtaken its call.
        if reply.is_closed() {
            events.push(Event::Withdrawn(ticket));
        } else {
            self.stamps.extend(stamp);
            self.replies.insert(ticket, (stamp, reply));
        }
    }

    /// Withdraws the calls whose broker was fenced while they waited. That precedes `events`, which could let them go on.
    pub(super) fn withdraw_outdated(&mut self, standing_of: impl Fn(Stamp) -> Standing, events: &mut Vec<Event>) {
        let count = self.stamps.len();
        self.stamps.retain(|stamp| standing_of(*stamp).admits(*stamp));
        if self.stamps.len() == count {
            return;
        }

        let later = std::mem::take(events);
        for (ticket, (stamp, reply)) in std::mem::take(&mut self.replies) {
            if stamp.is_none_or(|stamp| self.stamps.contains(&stamp)) {
                self.replies.insert(ticket, (stamp, reply));
            } else {
                // Its command may have been proposed before the fencing.
                drop(reply.send(Err(CallError::Failed(ProposeError::Unknown))));
                events.push(Event::Withdrawn(ticket));
            }
        }
        events.extend(later);
    }
}

/// A fenced broker that pauses is not fenced again, so it forwards nothing that could tear a transaction or undo a commit.
fn needs_live_broker(call: &Call) -> bool {
    matches!(
        call,
        Call::Commit(_) | Call::Transaction(Action::Init(_) | Action::Add(_) | Action::Stage(_) | Action::End(_))
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIVE: Standing = Standing { fencing_index: Some(10), is_fenced: false };

    /// The ticket is the broker's id.
    fn asked(broker_id: u8, action: Action) -> (Asked, oneshot::Receiver<Answer>) {
        let (reply, answer) = oneshot::channel();
        let stamp = Some(Stamp { broker_id: broker_id.into(), fencing_index: 10 });
        (Asked { ticket: Ticket(broker_id.into()), call: Call::Transaction(action), stamp, reply }, answer)
    }

    #[test]
    fn a_waiting_call_is_withdrawn_before_the_first_event_after_its_brokers_fencing() {
        let mut calls = OpenCalls::default();
        let mut answers = [1, 2].map(|id| {
            let (asked, answer) = asked(id, Action::Init(Default::default()));
            calls.open(asked, |_| LIVE, &mut Vec::new());
            answer
        });

        let (fenced, mut events) = (Standing { fencing_index: Some(11), is_fenced: true }, vec![Event::Tick]);
        calls.withdraw_outdated(|stamp| if stamp.broker_id == 2 { fenced } else { LIVE }, &mut events);

        assert_eq!((events, calls.count()), (vec![Event::Withdrawn(Ticket(2)), Event::Tick], 1));
        assert!(matches!(answers[1].try_recv(), Ok(Err(CallError::Failed(ProposeError::Unknown)))));
    }

    #[test]
    fn a_fenced_broker_forwards_an_operators_abort_and_no_producers_commit() {
        for (action, event_count) in [(Action::Abort(Default::default()), 1), (Action::End(Default::default()), 0)] {
            let ((asked, _answer), mut events) = (asked(1, action), Vec::new());
            OpenCalls::default().open(asked, |_| Standing { is_fenced: true, ..LIVE }, &mut events);
            assert_eq!(events.len(), event_count);
        }
    }
}
