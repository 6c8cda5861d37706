//! Gets evidence from the bucket and uploads lost records again, in the order of `broker/src/tier/secure.rs`.

use std::ops::Range;
use std::rc::Rc;

use thalweg_bucket::folder::Objects;
use thalweg_bucket::layout::rank;
use thalweg_bucket::survey::{self, LocalLog, Survey};
use thalweg_bucket::{BucketError, copies};
use thalweg_model::Offset;
use thalweg_proto::v1::{BucketHead, ObjectEntry, ObjectFooter, ObjectId};

use super::log::last_stable_offset;
use super::store::Stored;
use super::tasks::Node;

/// Each returns `None` if a request has failed.
impl Node {
    pub(super) async fn secure_whole_log(&self, head: &BucketHead) -> Option<bool> {
        let Range { start, end } = self.broker().log.offsets();
        let offsets = start.max(Offset(head.log_start_offset))..end.min(Offset(head.end_offset));
        if offsets.is_empty() { Some(true) } else { self.secure_all(head, offsets).await }
    }

    pub(super) async fn secure_all(&self, head: &BucketHead, offsets: Range<Offset>) -> Option<bool> {
        self.confirm_owner().await.ok()?;
        Some(self.secure(head, offsets.clone()).await? >= offsets.end)
    }

    /// The end of those of `offsets` that the bucket holds afterwards.
    pub(super) async fn secure(&self, head: &BucketHead, offsets: Range<Offset>) -> Option<Offset> {
        if self.is_listed(head, offsets.clone()).await? {
            return Some(offsets.end);
        }
        Some(self.repair(head, offsets.clone()).await?.held_end(offsets))
    }

    pub(super) async fn is_listed(&self, head: &BucketHead, offsets: Range<Offset>) -> Option<bool> {
        Some(survey::evidence(self, head, offsets).await.ok()?.is_some())
    }

    pub(super) async fn repair(&self, head: &BucketHead, offsets: Range<Offset>) -> Option<Survey> {
        let survey = self.survey(head).await?;
        let runs = self.runs_to_copy(&survey, offsets);
        if runs.is_empty() {
            return Some(survey);
        }
        let count = self.world().plan.object_records;
        for run in runs {
            for from in (run.start.0..run.end.0).step_by(count as usize).map(Offset) {
                self.copy(head, from..run.end.min(from.plus(count))).await?;
            }
        }
        self.survey(head).await
    }

    pub(super) async fn survey(&self, head: &BucketHead) -> Option<Survey> {
        let loss_epoch = self.broker().image.loss_epoch;
        Survey::take(self, head, loss_epoch).await.ok()
    }

    fn runs_to_copy(&self, survey: &Survey, offsets: Range<Offset>) -> Vec<Range<Offset>> {
        let broker = self.broker();
        let is_current = broker.serving.is_some() || broker.log.last_epoch() >= Some(broker.image.loss_epoch);
        let log = LocalLog {
            offsets: broker.log.start..last_stable_offset(broker.log.end()).max(broker.log.start),
            committed_end: if is_current { broker.replica.high_watermark() } else { Offset::ZERO },
            epoch_for: |offset| broker.log.epoch_for(offset),
        };
        survey.to_copy(&log, offsets)
    }

    async fn copy(&self, head: &BucketHead, offsets: Range<Offset>) -> Option<()> {
        self.confirm_owner().await.ok()?;
        self.trace(format_args!("copies {}..{}", offsets.start, offsets.end));
        let object = {
            let world = &mut *self.world();
            let broker = &world.clusters[self.cluster].brokers[self.id];
            let (data, now) = (broker.log.read(offsets)?, broker.time_bounds(world.time()).latest);
            world.counts.copies += 1;
            let random = world.rng.below(u32::MAX.into()) as u32;
            Rc::new(Stored::of(&copies::seal(head, data, ObjectFooter::default(), random, now)))
        };
        self.world().store.note_sealed(&object);
        self.ask(move |world| world.put(&object)).await.ok()
    }
}

impl Objects for Node {
    async fn list(
        &self,
        from: Option<ObjectId>,
        through: Option<ObjectId>,
    ) -> Result<Vec<(ObjectId, u64)>, BucketError> {
        let is_within = move |id| from.map(rank) <= Some(rank(id)) && through.is_none_or(|last| rank(id) <= rank(last));
        let listed = self.ask(move |world| {
            world
                .store
                .iter()
                .filter(|object| is_within(object.id))
                .map(|object| (object.id, object.size_bytes()))
                .collect()
        });
        listed.await.map_err(|_| UNAVAILABLE)
    }

    async fn footer(&self, entry: &ObjectEntry) -> Result<ObjectFooter, BucketError> {
        let entry = *entry;
        let found = self.ask(move |world| world.store.get(&entry).map(|object| object.footer.clone()));
        found.await.map_err(|_| UNAVAILABLE)?.ok_or(BucketError::Missing { key: String::new() })
    }

    async fn unlisted_footer(&self, id: ObjectId, _: u64) -> Result<ObjectFooter, BucketError> {
        self.footer(&ObjectEntry { id: Some(id), ..ObjectEntry::default() }).await
    }
}

const UNAVAILABLE: BucketError = BucketError::Unavailable(String::new());
