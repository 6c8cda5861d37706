//! A leader's jobs, in the order of `broker/src/tier/upload`: the steps of its [`Uploader`], sweeps, repairs and retention.

use std::cell::RefMut;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_broker::machine::tier::upload::retention::Expiry;
use thalweg_broker::machine::tier::upload::verification::LeaderLog;
use thalweg_broker::machine::tier::upload::{LocalExtent, Repaired, Situation, Step, StepError, Swept, Uploader};
use thalweg_bucket::garbage::{self, Standing};
use thalweg_bucket::object::{Attempt, ObjectData, holds_records};
use thalweg_bucket::{BucketError, manifest, sweep};
use thalweg_model::{LeaderEpoch, Offset, Timestamp};
use thalweg_proto::v1::head_change::Kind;
use thalweg_proto::v1::{BucketHead, HeadTrim, ObjectEntry, ObjectFooter, ObjectId};
use thalweg_wire::batch::without_records;

use super::checker::STABLE;
use super::log::{Log, RECORD_BYTES, bytes_between, last_stable_offset};
use super::store::Stored;
use super::tasks::{Node, Tasks};

/// Lasts for one leader epoch and owner number.
#[derive(Default)]
pub(super) struct Leadership {
    uploader: Uploader,
    /// Owns the jobs.
    term: Rc<()>,
    attempt_count: u64,
    is_stepping: bool,
    is_sweeping: bool,
    is_expiring: bool,
    is_repairing: bool,
    /// When the last upload was committed, and its last object.
    previous: Option<(u64, Rc<Stored>)>,
}

pub(super) fn start_jobs(node: &Node, tasks: &mut Tasks) {
    let world = &mut *node.world();
    let (now, time) = (world.now(), world.time());
    let broker = &mut world.clusters[node.cluster].brokers[node.id];
    let (image, log, high_watermark) = (&broker.image, &broker.log, broker.replica.high_watermark());
    if broker.replica.leader().is_none() || !(image.tier.is_enabled || image.head.is_some()) {
        broker.leadership = None;
        return;
    }
    let end = image.head.as_ref().map_or(log.start, |head| Offset(head.end_offset));
    let stable = last_stable_offset(high_watermark).max(log.start);
    let at = Situation {
        now,
        wall: Timestamp(time.0 + broker.clock_error_ms),
        head: image.head.as_ref(),
        may_write: image.owner > 0,
        owner: image.owner,
        is_serving: broker.serving.is_some(),
        is_adding: !image.partition.adding.is_empty(),
        tier: &image.tier,
        topic: &world.plan.topic,
        log: LocalExtent {
            start: log.start,
            last_stable_offset: stable,
            high_watermark,
            size_bytes: bytes_between(log.start, log.end()),
            stable_bytes: bytes_between(end, stable),
            is_inherited: log.epoch_for(end).is_some_and(|epoch| epoch < image.partition.leader_epoch),
            ..LocalExtent::default()
        },
        object_bytes: (world.plan.object_records * RECORD_BYTES) as u64,
        delete_delay: DELETE_DELAY,
    };
    let new = || Leadership { uploader: Uploader::new(world.rng.clone().jitter()), ..Leadership::default() };
    let leadership = broker.leadership.get_or_insert_with(new);
    leadership.uploader.observe(&at);
    if !leadership.is_stepping
        && let Some(step) = leadership.uploader.next(&at)
    {
        leadership.is_stepping = true;
        tasks.spawn(&leadership.term, node.clone().run_step(step, image.head.clone()));
    }
    if !leadership.is_sweeping
        && let Some(footer) = leadership.uploader.next_sweep(&at)
    {
        leadership.is_sweeping = true;
        tasks.spawn(&leadership.term, node.clone().run_sweep(footer));
    }
    if std::mem::take(&mut broker.is_suspect) {
        leadership.uploader.suspect();
    }
    if !leadership.is_repairing && leadership.uploader.next_repair(&at) {
        leadership.is_repairing = true;
        tasks.spawn(&leadership.term, node.clone().run_repair());
    }
    if !leadership.is_expiring && world.rng.chance(150) && leadership.uploader.may_expire(&at) {
        leadership.is_expiring = true;
        let node = node.clone();
        tasks.spawn(&leadership.term, async move {
            node.expire().await;
            node.leadership().is_expiring = false;
        });
    }
}

impl Node {
    async fn run_step(self, step: Step, head: Option<BucketHead>) {
        self.trace(format_args!("begins {step:?}"));
        let done = match (step, &head) {
            (Step::Verify, _) | (_, None) => self.verify().await.map(|()| None),
            (Step::Check, Some(head)) => self.check(head).await.map(|_| None),
            (Step::Skip(start), Some(head)) => self.skip(head, start).await,
            (Step::Append(_) | Step::Footer | Step::Mend | Step::Erase, Some(head)) => {
                self.upload(step, head, None).await.map(Some)
            }
            (Step::Trim(_) | Step::Replace, _) => unreachable!("the log is not compacted"),
        };
        self.trace(format_args!("ends {step:?}: {:?}", done.as_ref().map(drop)));
        let now = self.world().now();
        let mut leadership = self.leadership();
        leadership.is_stepping = false;
        match done {
            Ok(footer) => leadership.uploader.succeeded(step, footer.as_ref()),
            Err(error) => leadership.uploader.failed(step, error, head.map_or(0, |head| head.commit), now),
        }
    }

    async fn verify(&self) -> Result<(), StepError> {
        self.confirm_owner().await?;
        let (cluster, id) = (self.cluster, self.id);
        let found = self.ask(move |world| {
            let log = leader_log(&world.clusters[cluster].brokers[id].log);
            world.store.discover(|head| log.supersedes(head))
        });
        let (found, stale) = (found.await?, self.head());
        if stale.as_ref().is_some_and(|stale| !stale.is_unverified) {
            return Ok(());
        }
        let verified = {
            let broker = self.broker();
            leader_log(&broker.log).verified(stale.as_ref(), found.as_ref(), &broker.image.tier)
        };
        self.propose(Kind::Verified(verified.map_err(|_| StepError::Other)?)).await
    }

    async fn check(&self, decided: &BucketHead) -> Result<Standing, StepError> {
        self.confirm_owner().await?;
        let (listed, (owner, epoch)) = (self.ask(|world| world.store.list()).await?, self.term());
        match garbage::standing(&listed, &self.same_head(decided)?, owner, epoch) {
            Standing::Ahead => Err(StepError::Ahead),
            standing => Ok(standing),
        }
    }

    async fn skip(&self, decided: &BucketHead, start: Offset) -> Result<Option<BucketHead>, StepError> {
        let standing = self.check(decided).await?;
        let head = self.same_head(decided)?;
        if !holds_records(&head) {
            return self
                .propose(Kind::Trim(HeadTrim { log_start_offset: start.0, trimmed_bytes: 0 }))
                .await
                .map(|()| None);
        }
        let found = match standing {
            Standing::Uncommitted => self.ask(|world| world.store.discover_footer(|_| false)).await?,
            _ => None,
        };
        let (owner, _) = self.term();
        let may_take_over = |found: &BucketHead| leader_log(&self.broker().log).may_take_over(&head, found, owner);
        let found = found.filter(|footer| footer.head.as_ref().is_some_and(may_take_over));
        let footer = self.upload(Step::Skip(start), &head, found).await?;
        self.world().counts.skipped_uploads += 1;
        Ok(Some(footer))
    }

    /// Returns the head in the last object.
    async fn upload(
        &self,
        step: Step,
        decided: &BucketHead,
        taken_over: Option<ObjectFooter>,
    ) -> Result<BucketHead, StepError> {
        if step == Step::Erase {
            self.world().erasing(self.cluster, self.id, Offset(decided.end_offset));
        }
        let (committed_ms, known) = self.leadership().previous.take().unzip();
        if committed_ms.is_none() || self.broker().confirmed_ms <= committed_ms {
            self.confirm_owner().await?;
        }
        let known = known.filter(|_| self.world().rng.chance(900));
        let gap_end = if let (Step::Skip(start), None) = (step, &taken_over) { Some(start) } else { None };
        let mut attempt = self.begin_attempt(step, &self.same_head(decided)?, known, taken_over).await?;
        let until = if let Step::Append(until) = step { until } else { Offset::ZERO };
        let (mut is_stored, mut last) = (true, None);
        for _ in 0..PARTS_MAX {
            let object = Rc::new(match gap_end {
                Some(end) => self.seal_gap(&mut attempt, end)?,
                None => self.seal(&mut attempt, until)?,
            });
            self.world().store.note_sealed(&object);
            last = Some(Rc::clone(&object));
            // PUTs overlap, so a part may be stored although an earlier one has failed.
            is_stored &= self.ask(move |world| world.put(&object)).await.is_ok();
            if attempt.end_offset() >= until {
                break;
            }
        }
        if !is_stored || !step.is_allowed(&self.broker().image.tier) {
            return Err(StepError::Other);
        }
        let footer = attempt.head().clone();
        self.propose(Kind::Upload(attempt.into_proposal())).await?;
        self.world().counts.uploads += 1;
        let now_ms = self.world().now_ms;
        self.leadership().previous = Some(now_ms).zip(last);
        Ok(footer)
    }

    async fn begin_attempt(
        &self,
        step: Step,
        head: &BucketHead,
        known: Option<Rc<Stored>>,
        taken_over: Option<ObjectFooter>,
    ) -> Result<Attempt, StepError> {
        let (owner, leader_epoch) = self.term();
        self.leadership().attempt_count += 1;
        let id = ObjectId { owner, leader_epoch, attempt: self.leadership().attempt_count, ..ObjectId::default() };
        if let Some(found) = taken_over {
            return Attempt::take_over(head, found, id).ok_or(StepError::Other);
        }
        if step == Step::Erase {
            return Ok(Attempt::replace(head, Offset::ZERO, id));
        }
        if step == Step::Mend {
            return Ok(Attempt::mend(head, &self.survey(head).await.ok_or(StepError::Other)?, id));
        }
        let previous = match head.newest.filter(|newest| newest.end_offset == head.end_offset) {
            Some(newest) if newest.id == known.as_ref().map(|known| known.id) => {
                known.map(|known| known.footer.clone())
            }
            Some(newest) => match self.get(newest).await {
                Err(StepError::FooterLost) if !holds_records(head) => None,
                read => Some(read?.footer.clone()),
            },
            None => None,
        };
        Attempt::append(head, previous, id).ok_or(StepError::FooterLost)
    }

    fn seal(&self, attempt: &mut Attempt, until: Offset) -> Result<Stored, StepError> {
        let world = &mut *self.world();
        let (broker, from) = (&world.clusters[self.cluster].brokers[self.id], attempt.end_offset());
        let to = until.min(from.plus(world.plan.object_records));
        let data = broker.log.read(from..to).ok_or(StepError::Other)?;
        world.highest_uploader = world.highest_uploader.max(broker.serving.ok_or(StepError::Other)?);
        let object = attempt.seal(data, ObjectFooter::default(), broker.time_bounds(world.time()).latest);
        if to > from.max(last_stable_offset(broker.replica.high_watermark())) {
            world.fail(STABLE, format!("offsets {from} to {to} are uploaded within an open transaction"));
        }
        Ok(Stored::of(&object))
    }

    fn seal_gap(&self, attempt: &mut Attempt, end: Offset) -> Result<Stored, StepError> {
        let (world, from) = (&mut *self.world(), attempt.end_offset());
        world.skipping(self.cluster, self.id, from..end);
        let broker = &world.clusters[self.cluster].brokers[self.id];
        world.highest_uploader = world.highest_uploader.max(broker.serving.ok_or(StepError::Other)?);
        let batch = without_records(from, end.since(from) as i32 - 1, LeaderEpoch::NONE, Timestamp::NONE);
        let mut data = ObjectData::new(from);
        data.push(Bytes::copy_from_slice(&batch), true, |_| None).expect("one batch");
        Ok(Stored::of(&attempt.seal(data, ObjectFooter::default(), broker.time_bounds(world.time()).latest)))
    }

    async fn run_sweep(self, committed: Option<ObjectEntry>) {
        let (done, now) = (self.sweep(committed).await, self.world().now());
        let mut leadership = self.leadership();
        leadership.is_sweeping = false;
        match done {
            Ok(swept) => leadership.uploader.swept(swept, now, DELETE_DELAY),
            Err(error) => leadership.uploader.sweep_failed(error, now),
        }
    }

    async fn sweep(&self, committed: Option<ObjectEntry>) -> Result<Swept, StepError> {
        let evidence = self.world().evidence();
        let plan = sweep::plan(self, committed, None).await.map_err(|_| StepError::Other)?;
        let (head, (owner, epoch)) = (self.head().ok_or(StepError::Other)?, self.term());
        let standing = garbage::standing(&plan.listed, &head, owner, epoch);
        let swept = Swept { footer: None, standing, commit: head.commit };
        if standing == Standing::Ahead || (plan.listed.is_empty() && !holds_records(&head)) {
            return Ok(swept);
        }
        let footer = plan.footer.map_err(|error| match error {
            BucketError::Missing { .. } | BucketError::Corrupt { .. } => StepError::FooterLost,
            _ => StepError::Other,
        })?;
        self.broker().is_suspect |= plan.has_holes;
        if !plan.garbage.is_empty() {
            self.confirm_owner().await?;
            self.ask(move |world| world.delete(&plan.garbage, evidence)).await?;
        }
        Ok(Swept { footer, ..swept })
    }

    async fn run_repair(self) {
        let repair = async {
            self.confirm_owner().await.ok()?;
            let head = self.head()?;
            let end = Offset(head.end_offset);
            let survey = self.repair(&head, Offset(head.log_start_offset)..end).await?;
            let has_losses = !survey.holes(Offset(self.head()?.log_start_offset)..end).is_empty();
            let (needs_mending, object_count) = (survey.needs_mending(), survey.entries().len());
            Some(Repaired { commit: head.commit, needs_mending, has_losses, object_count })
        };
        let done = repair.await;
        self.trace(format_args!("ends a repair: {done:?}"));
        let now = self.world().now();
        let mut leadership = self.leadership();
        leadership.is_repairing = false;
        match done {
            Some(repaired) => leadership.uploader.repaired(repaired, now),
            None => leadership.uploader.repair_failed(now),
        }
    }

    async fn expire(&self) {
        let (time, topic) = {
            let world = self.world();
            (world.time(), Rc::clone(&world.plan.topic))
        };
        let (start, high_watermark, now) = {
            let broker = self.broker();
            (broker.log.start.0, broker.replica.high_watermark(), broker.time_bounds(time))
        };
        let missing = BucketHead { log_start_offset: start, end_offset: start, ..BucketHead::default() };
        let head = self.head().unwrap_or(missing);
        let end = Offset(head.end_offset);
        let mut expiry =
            Expiry::new(&head, bytes_between(end.max(Offset(start)), high_watermark), &topic, now, Offset::MAX);
        if !expiry.has_passed_bucket() {
            match self.get(head.newest.unwrap_or_default()).await {
                Ok(newest) => _ = manifest::entries(&newest.footer).all(|entry| expiry.object(entry)),
                Err(error) => self.broker().is_suspect |= error == StepError::FooterLost,
            }
        }
        expiry.segments(&self.broker().log.segments(), high_watermark);
        if let Some(trim) = expiry.trim().filter(|_| self.broker().serving.is_some()) {
            // The next check repeats a refused trim.
            let _ = self.propose(Kind::Trim(trim)).await;
        }
    }

    fn head(&self) -> Option<BucketHead> {
        self.broker().image.head.clone()
    }

    /// The present head, if only its log start differs from the one that a step was decided on.
    fn same_head(&self, decided: &BucketHead) -> Result<BucketHead, StepError> {
        let is_same = |head: &BucketHead| (head.commit, head.end_offset) == (decided.commit, decided.end_offset);
        self.head().filter(is_same).ok_or(StepError::Other)
    }

    /// The owner number and the leader epoch.
    fn term(&self) -> (u64, u32) {
        let broker = self.broker();
        (broker.image.owner, broker.image.partition.leader_epoch.0.unsigned_abs())
    }

    fn leadership(&self) -> RefMut<'_, Leadership> {
        RefMut::map(self.broker(), |broker| broker.leadership.as_mut().expect("a job ends with its leadership"))
    }
}

fn leader_log(log: &Log) -> LeaderLog<impl Fn(Offset) -> Option<LeaderEpoch>> {
    LeaderLog { start: log.start, end: log.end(), epoch_for: move |offset| log.epoch_for(offset), is_compacted: false }
}

pub(super) const DELETE_DELAY: Duration = Duration::from_millis(500);
const PARTS_MAX: u32 = 3;
