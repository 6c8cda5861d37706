//! Puts the prompts of [`crate::machine::cluster::failovers`] into a fetch.

use std::collections::BTreeSet;

use thalweg_model::ErrorCode;

use crate::cluster::context::ClusterContext;
use crate::machine::api::fetch_session::Wanted;
use crate::machine::cluster::failovers::{PartitionId, Prompts};
use crate::partition::fetch::reader::Reader;

/// Lives for one request.
pub(super) struct Prompter<'a> {
    pub prompts: &'a mut Prompts,
    chosen: BTreeSet<PartitionId>,
}

impl<'a> Prompter<'a> {
    pub(super) fn new(prompts: &'a mut Prompts) -> Prompter<'a> {
        Prompter { prompts, chosen: BTreeSet::new() }
    }

    /// Fails the partitions that get a prompt. `wanted` are those of the reader.
    pub(super) fn apply(&mut self, wanted: &[Wanted], reader: &mut Reader<'_>) {
        if self.choose(wanted) {
            reader.refuse_partitions(ErrorCode::NotLeaderOrFollower, |wanted| self.has_chosen(wanted));
        }
    }

    /// Waits until one of the partitions gets a prompt.
    pub(super) async fn until_due(&mut self, cluster: &ClusterContext, wanted: &[Wanted]) {
        while !self.choose(wanted) {
            cluster.until_turn(self.prompts).await;
        }
    }

    pub(super) fn has_chosen(&self, wanted: &Wanted) -> bool {
        self.chosen.contains(&id_of(wanted))
    }

    /// Returns whether the request has any prompt.
    fn choose(&mut self, wanted: &[Wanted]) -> bool {
        self.chosen.extend(self.prompts.take(wanted.iter().map(id_of)));
        !self.chosen.is_empty()
    }
}

fn id_of(wanted: &Wanted) -> PartitionId {
    (wanted.topic_id, wanted.key.partition)
}
