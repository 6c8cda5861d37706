//! Passes an entry's outcomes from the state machine to its proposer.
//!
//! openraft's response cannot hold them, because its type is released and has a closed enum. Only a program that writes to Raft
//! without the proposer gets its outcomes in that response.

use std::collections::BTreeMap;
use std::sync::MutexGuard;

use thalweg_world::sync::Mutex;

use super::types::{Answers, Commands};

pub type RaftResponse = crate::compat::types::Answers;

/// The entries that a proposer of this node waits for, with their outcomes once they are applied.
#[derive(Default)]
pub(crate) struct Responses(Mutex<BTreeMap<EntryKey, Option<Answers>>>);

/// An entry's random seed. Unlike its index, it is known before the entry is written.
type EntryKey = (u64, u64);

impl Responses {
    /// [`Responses::take`] must follow, also if the write fails.
    pub(super) fn expect(&self, entry: &Commands) {
        self.entries().insert(key(entry), None);
    }

    pub(super) fn deliver(&self, entry: Option<&Commands>, answers: Answers) -> RaftResponse {
        let (mut entries, feed_index) = (self.entries(), answers.feed_index);
        let Some(slot) = entry.and_then(|entry| entries.get_mut(&key(entry))) else {
            return RaftResponse { outcomes: answers.outcomes.into_iter().map(Into::into).collect(), feed_index };
        };
        *slot = Some(answers);
        RaftResponse::default()
    }

    pub(super) fn take(&self, entry: &Commands) -> Option<Answers> {
        self.entries().remove(&key(entry)).flatten()
    }

    fn entries(&self) -> MutexGuard<'_, BTreeMap<EntryKey, Option<Answers>>> {
        self.0.lock()
    }
}

fn key(entry: &Commands) -> EntryKey {
    (entry.decoded().seed_high, entry.decoded().seed_low)
}

#[cfg(test)]
mod tests {
    use thalweg_proto::metadata::CommandBatch;

    use super::*;
    use crate::registry::{self, outcome::Outcome};

    #[test]
    fn an_entry_that_no_proposer_expects_gets_the_released_response() {
        let [own, other] = [1, 2].map(|seed_low| Commands::encode(CommandBatch { seed_low, ..Default::default() }, 0));
        let answers = |feed_index| Answers { outcomes: vec![Outcome::Refused(Default::default())], feed_index };
        let responses = Responses::default();
        responses.expect(&own);
        responses.deliver(Some(&own), answers(7));
        let released = RaftResponse { outcomes: vec![registry::Outcome::Refused(Default::default())], feed_index: 8 };
        assert_eq!(responses.deliver(Some(&other), answers(8)), released);
        assert_eq!([&other, &own, &own].map(|entry| responses.take(entry)), [None, Some(answers(7)), None]);
    }
}
