//! Drives the machine of one link. Every effect is a future of its own, so none waits for another.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use parking_lot::Mutex;
use thalweg_inspect::link::LinkedPartitionStatus;
use thalweg_model::ErrorCode;
use thalweg_proto::v1::link_change::Kind as Change;
use thalweg_proto::v1::linked_partition_report::Kind;
use thalweg_proto::v1::{ExpiredOffsets, LinkRecord, LinkedPartitionReport, LinkedPartitionReports};
use tokio::time::{MissedTickBehavior, interval, timeout};
use tracing::{debug, warn};

use super::assignments;
use super::local::LocalLogs;
use super::source::SourceReader;
use crate::cluster::link_client;
use crate::cluster::rpc::kafka_code;
use crate::link::Links;
use crate::machine::image::Image;
use crate::machine::link::copy::{Effect, Event, LinkCopy, News, Report, TICK};

pub(super) struct Copier {
    links: Arc<Links>,
    /// As it was when the task began.
    link: Arc<LinkRecord>,
    machine: Mutex<LinkCopy>,
    local: LocalLogs,
    source: SourceReader,
}

impl Copier {
    pub(super) fn new(links: Arc<Links>, link: Arc<LinkRecord>) -> Copier {
        let local = LocalLogs::new(Arc::clone(&links.manager));
        let source = SourceReader::new(Arc::clone(&links), Arc::clone(&link));
        Copier { links, link, machine: Mutex::new(LinkCopy::new(rand::random())), local, source }
    }

    pub(super) fn status(&self) -> Vec<LinkedPartitionStatus> {
        let committed = |key| self.local.partition(key).map(|local| local.log_start_offset()..local.high_watermark());
        self.machine.lock().status(self.links.manager.clock.mono(), committed)
    }

    pub(super) async fn run(&self) {
        let manager = &self.links.manager;
        let mut running = FuturesUnordered::new();
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut assigned_from, mut events, mut is_tick) = (None::<Arc<Image>>, Vec::new(), true);
        loop {
            // Before the events, so that no response is appended once this broker knows of a pause.
            let image = Arc::clone(&manager.image());
            let mut assigned = None;
            if !assigned_from.as_ref().is_some_and(|known| Arc::ptr_eq(known, &image)) {
                let Some(link) = image.link(&self.link.link_id).filter(|link| self.connects_alike(link)) else {
                    return;
                };
                assigned = Some(assignments::of(manager, &image, link));
                assigned_from = Some(Arc::clone(&image));
            }
            let (effects, is_empty) = {
                let (mut machine, now) = (self.machine.lock(), manager.clock.mono());
                if let Some(assigned) = assigned {
                    machine.assign(now, assigned);
                }
                events.drain(..).for_each(|event| machine.handle(now, event));
                if std::mem::take(&mut is_tick) {
                    machine.tick(now);
                }
                (machine.take_effects(now), machine.is_empty())
            };
            running.extend(effects.into_iter().map(|effect| self.start(effect)));
            if is_empty && running.is_empty() && image.unopened.partitions.is_empty() {
                self.source.disconnect();
                // A repaired log opens without a new index.
                let _ = timeout(IDLE_CHECK, manager.reached(image.index + 1)).await;
            }
            tokio::select! {
                biased;
                _ = ticks.tick() => is_tick = true,
                Some(event) = running.next() => events.push(event),
            }
            while let Some(Some(event)) = running.next().now_or_never() {
                events.push(event);
            }
        }
    }

    fn connects_alike(&self, link: &LinkRecord) -> bool {
        let known = &self.link;
        (&link.bootstrap, link.has_login, link.login_version)
            == (&known.bootstrap, known.has_login, known.login_version)
    }

    /// Work on a log reaches its writer before this returns, which keeps it in order.
    fn start(&self, effect: Effect) -> BoxFuture<'_, Event> {
        let (local, source) = (&self.local, &self.source);
        match effect {
            Effect::LookUp(topics) => source.look_up(topics).map(Event::LookedUp).boxed(),
            Effect::Fetch { broker, reads, may_wait } => {
                source.fetch(broker, reads, may_wait).map(move |answers| Event::Fetched(broker, answers)).boxed()
            }
            Effect::Inspect(ticket) => local.inspect(ticket).map(move |tail| Event::Inspected(ticket, tail)).boxed(),
            Effect::Append { ticket, response, write } => {
                let appended = local.commit(ticket, move |writer| writer.append_linked(ticket.epoch, &write));
                appended.map(move |outcome| Event::Appended { ticket, response, outcome }).boxed()
            }
            Effect::Compare { ticket, response, batch } => {
                local.compare(ticket, batch).map(move |agrees| Event::Compared { ticket, response, agrees }).boxed()
            }
            Effect::Trim(ticket, to) => local.trim(ticket, to).map(move |start| Event::Trimmed(ticket, start)).boxed(),
            Effect::Clear(ticket) => {
                let cleared = local.commit(ticket, move |writer| writer.clear_for_promotion(ticket.epoch));
                cleared.map(move |end| Event::Cleared(ticket, end)).boxed()
            }
            Effect::Report(reports) => self.report(reports).map(Event::Reported).boxed(),
        }
    }

    async fn report(&self, reports: Vec<Report>) -> bool {
        let (manager, link) = (&self.links.manager, &self.link.name);
        let now_ms = (manager.clock.mono().0 / 1_000_000).cast_signed();
        let encode = |Report { ticket, news }: &Report| LinkedPartitionReport {
            topic_id: Bytes::copy_from_slice(&ticket.key.0.0),
            partition: ticket.key.1.0,
            leader_epoch: ticket.epoch.0,
            kind: Some(match news {
                News::Failed(failure) => Kind::Failure(failure.clone()),
                News::Cleared(end) => Kind::ClearedEndOffset(end.0),
                News::Expired(all) => Kind::Expired(ExpiredOffsets { count: all.count, end_offset: all.end.0 }),
                News::Complete(at_ms) => Kind::CaughtUpMsAgo(now_ms.saturating_sub(*at_ms)),
            }),
        };
        let change = Change::Report(LinkedPartitionReports { reports: reports.iter().map(encode).collect() });
        let results = match link_client::change(manager, &self.link.link_id, change).await {
            Ok(results) => results.results,
            Err(error) => {
                debug!(link, error = error.message, "the reports on linked partitions are repeated");
                return false;
            }
        };
        let mut is_accepted = true;
        for (report, result) in reports.iter().zip(&results) {
            if kafka_code(Some(result)) != ErrorCode::None {
                is_accepted = false;
            } else if let (News::Failed(failure), Some(partition)) =
                (&report.news, self.local.partition(report.ticket.key))
            {
                warn!(link, tp = %partition.tp(), failure, "the partition is no longer copied");
            }
        }
        is_accepted
    }
}

const IDLE_CHECK: Duration = Duration::from_secs(1);
