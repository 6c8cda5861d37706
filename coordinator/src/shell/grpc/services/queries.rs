//! How the services answer queries: from a view, off the runtime's thread, and within a limit on the response.

use prost::Message;
use thalweg_model::ErrorCode;
use thalweg_proto::v1::KafkaError;
use tonic::Status;

use super::Services;
use crate::registry::state::State;
use crate::registry::{Machine, error};
use crate::session::Session;
use crate::shell::raft::blocking::blocking;

impl Services {
    /// Runs `query` on a view that has every entry committed before the call.
    pub(super) async fn query<T>(&self, query: impl FnOnce(&Machine) -> T) -> Result<T, Status> {
        self.sized_query(|_| usize::MAX, query).await
    }

    /// As [`Services::query`], but a query that reads few rows runs at once. Consumers and brokers wait for such queries, which
    /// must not queue behind listings.
    pub(super) async fn sized_query<T>(
        &self,
        row_count: impl FnOnce(&State) -> usize,
        query: impl FnOnce(&Machine) -> T,
    ) -> Result<T, Status> {
        self.barrier().await?;
        {
            let machine = self.shared.machine();
            if row_count(machine.state()) <= QUICK_ROWS_MAX {
                return Ok(query(&machine));
            }
        }
        Ok(self.shared.queries.run(|| query(&self.shared.view())).await)
    }

    /// Describes groups from the session, a slice at a time. Once the response is full, the other groups get `refused`.
    pub(super) async fn describe_each<T: Message + 'static>(
        &self,
        ids: Vec<String>,
        describe: impl Fn(&Session, &State, &str) -> T + Copy + Send + 'static,
        refused: fn(String, KafkaError) -> T,
    ) -> Result<Vec<T>, Status> {
        self.barrier().await?;
        let (mut ids, mut groups, mut budget, mut slot) = (ids.into_iter(), Vec::new(), Budget::default(), None);
        while ids.len() > 0 && !budget.is_spent() {
            if slot.is_none() && !groups.is_empty() {
                slot = Some(self.shared.queries.slot().await);
            }
            let slice = self.sessions.read(move |session, machine| {
                let end = budget.bytes + SLICE_BYTES;
                while budget.bytes < end
                    && let Some(id) = ids.next()
                {
                    let group = describe(session, machine.state(), &id);
                    budget.take(&group);
                    groups.push(group);
                }
                (ids, groups, budget)
            });
            (ids, groups, budget) = slice.await.map_err(|cause| self.status(cause))?;
        }
        if ids.len() > 0 {
            blocking(|| groups.extend(ids.map(|id| refused(id, Budget::refusal()))));
        }
        Ok(groups)
    }
}

/// Counts the memory of a response, which a short request could otherwise inflate without limit.
#[derive(Default)]
pub(super) struct Budget {
    bytes: usize,
}

impl Budget {
    /// Counts a row. Returns whether it fits.
    pub(super) fn take<T: Message>(&mut self, row: &T) -> bool {
        self.bytes += size_of::<T>() + row.encoded_len();
        !self.is_spent()
    }

    pub(super) fn is_spent(&self) -> bool {
        self.bytes > RESPONSE_BYTES_MAX
    }

    pub(super) fn refusal() -> KafkaError {
        error(
            ErrorCode::InvalidRequest,
            format!("the response would exceed {} MiB; ask for less", RESPONSE_BYTES_MAX >> 20),
        )
    }
}

/// Read within about a millisecond.
pub(super) const QUICK_ROWS_MAX: usize = 2_000;
const SLICE_BYTES: usize = 256 << 10;
/// The last group may exceed it by its own size. Brokers accept 256 MiB.
const RESPONSE_BYTES_MAX: usize = 128 << 20;
