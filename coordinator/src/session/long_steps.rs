//! Which steps of the session may take more than a few milliseconds. The shell keeps them from delaying Raft.

use prost::Message;
use thalweg_model::MonoTime;
use thalweg_proto::v1::transaction_command::Action;

use super::Session;
use super::events::{Call, Event};
use crate::registry::outcome::Outcome;
use crate::registry::state::State;

impl Session {
    pub(crate) fn may_take_long(&self, now: MonoTime, state: &State, events: &[Event]) -> bool {
        let walks = self.transactions.id_expiry.as_ref().map(|expiry| expiry.next_slice);
        now >= walks.into_iter().fold(self.expiry.next_slice.min(self.next_preferred), MonoTime::min)
            || self.plans_growth(now, state)
            || self.slow.walks_replicas(now, state)
            || events.iter().any(is_long)
    }
}

fn is_long(event: &Event) -> bool {
    match event {
        Event::Call(_, call) => request_bytes(call).is_none_or(|bytes| bytes > QUICK_BYTES_MAX),
        Event::Settled { outcome: Outcome::CheckedExpiry(_), .. } => true,
        Event::Settled { .. }
        | Event::Withdrawn(_)
        | Event::ConnectionLost(_)
        | Event::ConnectionRefused(_)
        | Event::Tick => false,
    }
}

/// `None` for a request that walks a whole group or registry, however small the request is.
fn request_bytes(call: &Call) -> Option<usize> {
    match call {
        Call::RegisterBroker(request) => Some(request.encoded_len()),
        Call::BrokerHeartbeat(request) => {
            let walks_replicas = request.want_shutdown
                || !request.offline_log_dirs.is_empty()
                || request.resources.is_some_and(|resources| resources.has_shortage);
            (!walks_replicas).then(|| request.encoded_len())
        }
        Call::Join { request, .. } => Some(request.encoded_len()),
        Call::Sync(request) => Some(request.encoded_len()),
        Call::Heartbeat(request) => Some(request.encoded_len()),
        Call::Leave(request) => Some(request.encoded_len()),
        // Estimated, because commits are frequent.
        Call::Commit(request) => Some(request.groups.iter().map(|group| group.offsets.len() * OFFSET_BYTES).sum()),
        Call::Delete(request) => Some(request.encoded_len()),
        Call::DeleteOffsets(request) => Some(request.encoded_len()),
        Call::ShareHeartbeat(request) => Some(request.encoded_len()),
        Call::ConsumerHeartbeats(members) => Some(members.iter().map(|one| HEADER_BYTES + one.encoded_len()).sum()),
        Call::StreamsHeartbeat(request) => Some(request.encoded_len()),
        Call::ReportCreationFailure { group_id, failure } => Some(group_id.len() + failure.encoded_len()),
        Call::ReportReaders(reports) => Some(reports.encoded_len()),
        Call::ReportLoad(report) => Some(report.encoded_len()),
        Call::ReportBounds(report) => Some(report.encoded_len()),
        // It can start a review of all limits.
        Call::ReportSizes(_) => None,
        Call::Transaction(action) => Some(Action::encoded_len(action)),
        Call::ReportMarkers(report) => Some(report.encoded_len()),
        Call::ReportUnreachable(_) | Call::DescribeLevels | Call::RaiseLevel { .. } | Call::PollMarkers { .. } => {
            Some(0)
        }
        Call::Describe(_)
        | Call::List(_)
        | Call::Explain(_)
        | Call::DescribeShareGroup(_)
        | Call::DescribeConsumers(_)
        | Call::ChangePause(_)
        | Call::DescribePauses(_)
        | Call::FindEmptyTopics(_)
        | Call::FollowUndeletion { .. }
        | Call::RebalanceConsumers(_) => None,
    }
}

const QUICK_BYTES_MAX: usize = 256 << 10;
/// The tag and length of an item in a list.
const HEADER_BYTES: usize = 2;
const OFFSET_BYTES: usize = 32;
