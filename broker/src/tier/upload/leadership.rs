//! Drives the [`Uploader`] of one partition: starts its jobs, takes their results and publishes its status.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use thalweg_bucket::garbage::Standing;
use thalweg_bucket::sweep::Trail;
use thalweg_model::{MonoTime, Offset, Timestamp};
use thalweg_proto::v1::BucketHead;
use tokio_util::task::AbortOnDropHandle;
use tracing::{debug, error};

use super::backlog::Backlog;
use super::expire::{self, Expired, Oldest};
use super::repair::{self, Loss};
use super::term::{Failure, Term};
use super::{copy, rewind, sweep, verify};
use crate::config::keys;
use crate::machine::image::{Image, PartitionImage};
use crate::machine::tier::upload::repairs::whole_sweep_interval;
use crate::machine::tier::upload::retention::CopyLag;
use crate::machine::tier::upload::{LocalExtent, Repaired, Situation, Step, StepError, Swept, Uploader};
use crate::partition::manager::ReplicaManager;
use crate::partition::tier::state::{Activity, Tier};

/// The broker's side of a [`Situation`].
pub(super) struct Settings {
    now: MonoTime,
    wall: Timestamp,
    may_lead: bool,
    object_bytes: u64,
    delete_delay: Duration,
    retention_interval: Duration,
}

/// At most one job of each kind runs at a time.
pub(super) struct Leadership {
    pub term: Arc<Term>,
    uploader: Uploader,
    step: Job<Option<BucketHead>>,
    /// The last step, and the commit number of the head that it was decided on.
    decided: (Step, u64),
    measurement: Job<Backlog>,
    backlog: Option<Backlog>,
    expiry: Job<Expired>,
    expired_at: Option<MonoTime>,
    oldest: Option<Oldest>,
    sweep: Job<(Swept, Option<Trail>)>,
    trail: Option<Trail>,
    /// When a sweep last began without a trail.
    swept_whole_at: MonoTime,
    repair: Job<(Repaired, Option<Loss>)>,
    loss: Option<Loss>,
    /// When to look for the losses that an earlier leader may have reported.
    first_check_at: Option<MonoTime>,
    delete_delay: Duration,
}

struct Job<T> {
    running: Option<AbortOnDropHandle<Result<T, Failure>>>,
    /// Why the last run failed.
    problem: Option<String>,
}

impl Settings {
    pub(super) fn of(manager: &ReplicaManager) -> Settings {
        Settings {
            now: manager.clock.mono(),
            wall: manager.clock.wall(),
            may_lead: manager.may_lead(),
            object_bytes: super::object_bytes(manager),
            delete_delay: super::delete_delay(manager),
            retention_interval: manager.config.properties.read(keys::LOG_RETENTION_CHECK_INTERVAL_MS),
        }
    }
}

impl Leadership {
    pub(super) fn new(term: Term) -> Leadership {
        Leadership {
            first_check_at: Some(term.manager.clock.mono().plus(FIRST_CHECK_DELAY)),
            term: Arc::new(term),
            uploader: Uploader::new(rand::random()),
            step: Job::IDLE,
            decided: (Step::Check, 0),
            measurement: Job::IDLE,
            backlog: None,
            expiry: Job::IDLE,
            expired_at: None,
            oldest: None,
            sweep: Job::IDLE,
            trail: None,
            swept_whole_at: MonoTime::ZERO,
            repair: Job::IDLE,
            loss: None,
            delete_delay: Duration::ZERO,
        }
    }

    /// Why a job failed in its last run.
    pub(super) fn problem(&self) -> Option<&str> {
        [&self.step.problem, &self.repair.problem, &self.expiry.problem, &self.sweep.problem]
            .into_iter()
            .find_map(Option::as_deref)
    }

    pub(super) fn collect_jobs(&mut self) {
        let (term, (step, commit)) = (&self.term, self.decided);
        let now = || term.manager.clock.mono();
        match self.step.take() {
            Some(Ok(footer)) => {
                self.step.problem = None;
                self.uploader.succeeded(step, footer.as_ref());
                if step == Step::Mend {
                    (self.oldest, self.trail) = (None, None);
                    term.manager.tier_cache.forget(term.partition.bucket_folder());
                }
            }
            Some(Err(failure)) => {
                self.step.fail(term, &failure);
                self.uploader.failed(step, failure.kind(), commit, now());
                if failure.kind() == StepError::FooterLost {
                    term.raise_alarm();
                }
            }
            None => {}
        }
        if let Some(Ok(backlog)) = self.measurement.take() {
            self.backlog = Some(backlog);
        }
        match self.expiry.take() {
            Some(Ok(Expired { oldest, lag_end, failure })) => {
                self.oldest = oldest;
                self.uploader.lag_passed(lag_end);
                if matches!(failure, Some(Failure::FooterLost(_))) {
                    self.uploader.suspect();
                }
                match failure {
                    Some(failure) => self.expiry.fail(term, &failure),
                    None => self.expiry.problem = None,
                }
            }
            Some(Err(failure)) => self.expiry.fail(term, &failure),
            None => {}
        }
        self.collect_sweep();
        self.collect_repair();
    }

    fn collect_repair(&mut self) {
        let term = &self.term;
        match self.repair.take() {
            Some(Ok((repaired, loss))) => {
                if let (None, Some(Loss { description, .. })) = (&self.loss, &loss) {
                    error!(tp = %term.partition.tp(), description, "the bucket has lost objects");
                }
                if !repaired.needs_mending {
                    // A lost footer no longer stops them, and any other cause is reported again.
                    (self.sweep.problem, self.expiry.problem) = (None, None);
                }
                (self.repair.problem, self.loss) = (None, loss);
                self.uploader.repaired(repaired, term.manager.clock.mono());
            }
            Some(Err(failure)) => {
                self.repair.fail(term, &failure);
                self.uploader.repair_failed(term.manager.clock.mono());
            }
            None => {}
        }
    }

    fn collect_sweep(&mut self) {
        let term = &self.term;
        let now = || term.manager.clock.mono();
        match self.sweep.take() {
            Some(Ok((swept, trail))) => {
                self.trail = trail;
                match swept.standing {
                    Standing::Ahead => self.sweep.fail(term, &Failure::Ahead),
                    Standing::Level | Standing::Uncommitted => self.sweep.problem = None,
                }
                self.uploader.swept(swept, now(), self.delete_delay);
            }
            Some(Err(failure)) => {
                self.sweep.fail(term, &failure);
                self.uploader.sweep_failed(failure.kind(), now());
            }
            None => {}
        }
    }

    /// `registration` is from `image`.
    pub(super) fn start_jobs(
        &mut self,
        image: &Image,
        registration: &PartitionImage,
        tier: &Tier,
        settings: &Settings,
    ) {
        let term = Arc::clone(&self.term);
        let (partition, topic) = (&term.partition, term.partition.config());
        let head = image.head(partition.topic_id, partition.index);
        let end = head.map_or_else(|| partition.view().log_start_offset(), |head| Offset(head.end_offset));
        let mut log = extent(&term, end);
        self.backlog = self.backlog.filter(|backlog| backlog.from == end && tier.config.is_enabled);
        log.stable_bytes = self.backlog.map_or(0, |backlog| backlog.stable_bytes);
        let at = Situation {
            now: settings.now,
            wall: settings.wall,
            head: head.map(Arc::as_ref),
            may_write: settings.may_lead && term.owner > 0 && !image.bucket.is_read_only,
            owner: term.owner,
            is_serving: settings.may_lead && partition.leader_epoch() == Some(term.epoch),
            is_adding: !registration.adding.is_empty(),
            tier: &tier.config,
            topic: &topic,
            log,
            object_bytes: settings.object_bytes,
            delete_delay: settings.delete_delay,
        };
        self.delete_delay = settings.delete_delay;
        self.uploader.space_wanted(std::mem::take(&mut tier.status().wanted_end));
        self.uploader.purge_wanted(tier.status().purges.open());
        self.uploader.observe(&at);
        if self.step.running.is_none()
            && let Some(step) = self.uploader.next(&at)
        {
            self.decided = (step, head.map_or(0, |head| head.commit));
            self.step.start(carry_out(Arc::clone(&term), step, head.cloned(), settings.object_bytes));
        }
        let is_outdated = self.backlog.is_none_or(|backlog| backlog.is_outdated(log, at.object_bytes, at.now));
        if self.measurement.running.is_none() && tier.config.is_enabled && log.high_watermark > end && is_outdated {
            self.measurement.start(Backlog::measure(Arc::clone(&term), end, log));
        }
        term.forget_idle_upload(at.now, Duration::from_millis(tier.config.upload_interval_ms.unsigned_abs()));
        self.start_sweep(&at);
        self.start_repair(tier, &at);
        if !image.bucket.is_read_only {
            self.start_expiry(&at, settings.retention_interval);
        }
        self.publish(tier, &at);
    }

    fn start_sweep(&mut self, at: &Situation) {
        if self.sweep.running.is_none()
            && let Some(footer) = self.uploader.next_sweep(at)
        {
            let elapsed = at.now.since(self.swept_whole_at);
            self.trail.take_if(|trail| elapsed >= whole_sweep_interval(at.delete_delay, trail.page_count));
            if self.trail.is_none() {
                self.swept_whole_at = at.now;
            }
            let wait =
                if self.uploader.is_sweep_awaited() { Duration::ZERO } else { sweep::sharing_wait(at.delete_delay) };
            self.sweep.start(sweep::run(Arc::clone(&self.term), footer, self.trail.clone(), wait));
        }
    }

    fn start_repair(&mut self, tier: &Tier, at: &Situation) {
        let is_first = self.first_check_at.take_if(|due| at.now >= *due).is_some();
        if std::mem::take(&mut tier.status().is_suspect) || is_first {
            self.uploader.suspect();
        }
        let kept = at.head.map_or(0..0, |head| head.log_start_offset..head.end_offset);
        if self.loss.take_if(|loss| !kept.contains(&(loss.first_end.0 - 1))).is_some() {
            self.uploader.loss_deleted();
        }
        if self.repair.running.is_none() && self.uploader.next_repair(at) {
            self.repair.start(repair::run(Arc::clone(&self.term)));
        }
    }

    fn start_expiry(&mut self, at: &Situation, interval: Duration) {
        let may_expire = self.uploader.may_expire(at);
        let lag = CopyLag::of(at.tier, at.topic).filter(|_| at.is_serving && at.tier.is_enabled);
        if !may_expire && lag.is_none() {
            self.expiry.problem = None;
            return;
        }
        if at.head.is_none() {
            // A trim would create the head, and the bucket would no longer be searched for one (S10).
            self.expired_at.get_or_insert(at.now);
        }
        if self.expiry.running.is_none() && self.expired_at.is_none_or(|last| at.now.since(last) >= interval) {
            self.expired_at = Some(at.now);
            self.expiry.start(expire::run(Arc::clone(&self.term), may_expire, lag, self.oldest.clone()));
        }
    }

    fn publish(&mut self, tier: &Tier, at: &Situation) {
        if self.step.running.is_none() && self.uploader.is_idle(at) {
            self.step.problem = None;
        }
        let mut status = tier.status();
        if self.backlog.is_some() || self.measurement.running.is_none() {
            status.pending_bytes = self.backlog.map_or(0, |backlog| backlog.committed_bytes);
        }
        status.purges.finish(self.uploader.purged());
        let waited_ms = self.uploader.waited(at).map(|waited| i64::try_from(waited.as_millis()).unwrap_or(i64::MAX));
        status.pending_since = waited_ms.map(|waited_ms| Timestamp(at.wall.0.saturating_sub(waited_ms)));
        let deletion = self.expiry.problem.as_ref().or(self.sweep.problem.as_ref());
        let upload = self.step.problem.as_ref().or(self.repair.problem.as_ref());
        let loss = self.loss.as_ref().map(|loss| &loss.description);
        for (activity, problem) in [(Activity::Upload, upload), (Activity::Deletion, deletion), (Activity::Check, loss)]
        {
            match problem {
                Some(problem) => status.problems.insert(activity, problem.clone()),
                None => status.problems.remove(&activity),
            };
        }
    }
}

impl Drop for Leadership {
    fn drop(&mut self) {
        let Some(tier) = self.term.partition.tier.load() else { return };
        let mut status = tier.status();
        (status.pending_bytes, status.pending_since) = (0, None);
        status
            .problems
            .retain(|activity, _| !matches!(activity, Activity::Upload | Activity::Deletion | Activity::Check));
        status.is_suspect |= self.loss.is_some() || self.repair.running.is_some();
    }
}

impl<T: Send + 'static> Job<T> {
    const IDLE: Job<T> = Job { running: None, problem: None };

    fn start(&mut self, job: impl Future<Output = Result<T, Failure>> + Send + 'static) {
        self.running = Some(AbortOnDropHandle::new(tokio::spawn(job)));
    }

    /// The result, once the job has finished.
    fn take(&mut self) -> Option<Result<T, Failure>> {
        let running = self.running.as_mut().filter(|running| running.is_finished())?;
        let joined = tokio::task::unconstrained(running).now_or_never()?;
        self.running = None;
        Some(joined.unwrap_or_else(|error| Err(Failure::Other(error.to_string()))))
    }

    fn fail(&mut self, term: &Term, failure: &Failure) {
        debug!(tp = %term.partition.tp(), error = %failure, "a job of tiered storage did not finish");
        if !matches!(failure, Failure::Interrupted) {
            self.problem = Some(failure.to_string());
        }
    }
}

fn extent(term: &Term, uploaded_end: Offset) -> LocalExtent {
    let (partition, view) = (&term.partition, term.partition.view());
    let high_watermark = partition.high_watermark();
    LocalExtent {
        start: view.log_start_offset(),
        last_stable_offset: high_watermark.min(view.last_stable_offset()),
        high_watermark,
        removed_offset: partition.compaction.mark().removed_offset,
        cleaned_offset: view.cleaned_offset(),
        size_bytes: view.size_bytes(),
        stable_bytes: 0,
        is_inherited: view.epoch_for(uploaded_end).is_some_and(|epoch| epoch < term.epoch),
    }
}

/// Returns the head in the last object, if the step committed objects.
async fn carry_out(
    term: Arc<Term>,
    step: Step,
    head: Option<Arc<BucketHead>>,
    object_bytes: u64,
) -> Result<Option<BucketHead>, Failure> {
    let done = match (step, head) {
        (Step::Verify, Some(head)) if head.rewind_end_offset.is_some() => rewind::run(&term, &head).await,
        (Step::Verify, _) | (_, None) => verify::verify(&term).await,
        (Step::Check, Some(head)) => verify::check(&term, &head).await.map(drop),
        (Step::Skip(start), Some(head)) => return verify::skip(&term, &head, start).await,
        (Step::Trim(start), Some(_)) => expire::trim_to(&term, start).await,
        (Step::Append(_) | Step::Replace | Step::Footer | Step::Mend | Step::Erase, Some(head)) => {
            return copy::upload(&term, step, &head, None, object_bytes).await.map(Some);
        }
    };
    done.map(|()| None)
}

/// The short leaderships of a rolling restart cost no requests.
const FIRST_CHECK_DELAY: Duration = Duration::from_secs(60);
