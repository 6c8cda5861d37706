//! Measures how long each replica takes to count the records that this broker appends as a leader (REPLICATION D1).
//!
//! A sample times all replicas on the same records, so a large batch or a pause of the leader delays them alike. It counts only once
//! it is complete: a replica that has stopped is a matter for fencing and for L5.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_model::{BrokerEpoch, MonoTime, NodeId, Offset, PartitionEpoch};
use thalweg_proto::v1::CopyTime;

/// Takes the samples of one partition, one at a time.
#[derive(Debug, Default)]
pub(crate) struct Sampler {
    began: MonoTime,
    /// The log end that the replicas must count. `None` between samples.
    goal: Option<(PartitionEpoch, Offset)>,
    times_ms: Vec<(NodeId, Option<u32>)>,
    /// When each follower had the records, synced or not.
    receipts_ms: BTreeMap<NodeId, u32>,
}

impl Sampler {
    /// Begins a sample if one is due.
    pub(crate) fn appended(
        &mut self,
        now: MonoTime,
        epoch: PartitionEpoch,
        log_end_offset: Offset,
        replicas: impl Iterator<Item = NodeId>,
    ) {
        if now.since(self.began) < if self.is_running() { SAMPLE_TIMEOUT } else { SAMPLE_INTERVAL } {
            return;
        }

        self.began = now;
        self.receipts_ms.clear();
        self.times_ms.clear();
        self.times_ms.extend(replicas.map(|id| (id, None)));
        self.goal = (self.times_ms.len() > 1).then_some((epoch, log_end_offset));
    }

    pub(crate) fn is_running(&self) -> bool {
        self.goal.is_some()
    }

    pub(crate) fn note_receipts(&mut self, now: MonoTime, log_end_of: impl Fn(NodeId) -> Option<Offset>) {
        let Some((_, offset)) = self.goal else { return };
        let elapsed_ms = self.elapsed_ms(now);
        for (id, _) in self.times_ms.iter().filter(|(id, _)| log_end_of(*id) >= Some(offset)) {
            self.receipts_ms.entry(*id).or_insert(elapsed_ms);
        }
    }

    pub(crate) fn receipts_ms(&self) -> &BTreeMap<NodeId, u32> {
        &self.receipts_ms
    }

    /// Stops waiting for marked brokers that are far behind. Without samples, they would pass for recovered.
    pub(crate) fn limit_wait(&mut self, now: MonoTime, is_marked: impl Fn(NodeId) -> bool) {
        let is_overdue = self.elapsed_ms(now) >= MARKED_TIME_MS_MAX;
        for (_, time_ms) in self.times_ms.iter_mut().filter(|(id, _)| is_overdue && is_marked(*id)) {
            time_ms.get_or_insert(MARKED_TIME_MS_MAX);
        }
    }

    /// Returns each replica's time in ms when the last one has counted the records. A change of the partition drops the sample.
    pub(crate) fn progressed(
        &mut self,
        now: MonoTime,
        epoch: PartitionEpoch,
        counted: impl Fn(NodeId) -> Option<Offset>,
    ) -> Option<Vec<(NodeId, u32)>> {
        self.goal.take_if(|(began_in, _)| *began_in != epoch);
        let (_, offset) = self.goal?;
        let elapsed_ms = self.elapsed_ms(now);
        for (_, time_ms) in self.times_ms.iter_mut().filter(|(id, _)| counted(*id) >= Some(offset)) {
            time_ms.get_or_insert(elapsed_ms);
        }

        self.goal.take_if(|_| self.times_ms.iter().all(|(_, time_ms)| time_ms.is_some()))?;
        self.times_ms.iter().map(|(id, time_ms)| Some((*id, (*time_ms)?))).collect()
    }

    fn elapsed_ms(&self, now: MonoTime) -> u32 {
        u32::try_from(now.since(self.began).as_millis()).unwrap_or(u32::MAX)
    }
}

/// Sums up the samples of all partitions for the heartbeats.
#[derive(Debug, Default)]
pub(crate) struct CopyTimes {
    reported_at: MonoTime,
    by_broker: BTreeMap<NodeId, Times>,
    /// The excluded broker that a leader last found too far behind, and when.
    lagging: Option<(NodeId, MonoTime)>,
}

#[derive(Debug, Default)]
struct Times {
    /// `None` until the first report.
    epoch: Option<BrokerEpoch>,
    own: Distribution,
    /// Of the slowest other replica in each sample.
    peers: Distribution,
}

#[derive(Debug, Default)]
struct Distribution {
    /// Since the last report.
    counts_by_ms: BTreeMap<u32, u32>,
    /// The quickest receipt in all reports. It leaves out the sync, or a disk that was slow from the start would pass for distance.
    best_ms: Option<u32>,
}

impl CopyTimes {
    /// The time of a lone follower is left out unless it is marked already, because the leader's own link may be the cause.
    ///
    /// A marked peer would hide a second slow broker. It is left out too, unless that makes an unmarked follower a lone one.
    pub(crate) fn record(
        &mut self,
        leader: NodeId,
        is_marked: impl Fn(NodeId) -> bool,
        sample: &[(NodeId, u32)],
        receipts_ms: &BTreeMap<NodeId, u32>,
    ) {
        let receipt_ms =
            |id: NodeId, time_ms: u32| if id == leader { 0 } else { receipts_ms.get(&id).copied().unwrap_or(time_ms) };
        let peer_count_min = |id: NodeId| if id == leader || is_marked(id) { 1 } else { 2 };
        for (id, time_ms) in sample.iter().filter(|(id, _)| sample.len() > peer_count_min(*id)) {
            let others = sample.iter().filter(|(other, _)| other != id);
            let needs_marked = others.clone().filter(|(other, _)| !is_marked(*other)).count() < peer_count_min(*id);
            let others = others.filter(|(other, _)| needs_marked || !is_marked(*other));
            let peers_receipt_ms = others.clone().map(|(other, time_ms)| receipt_ms(*other, *time_ms)).max();

            let times = self.by_broker.entry(*id).or_default();
            times.own.add(*time_ms, receipt_ms(*id, *time_ms));
            times.peers.add(others.map(|(_, time_ms)| *time_ms).max().unwrap_or(0), peers_receipt_ms.unwrap_or(0));
        }
    }

    /// Leaders repeat this with each tick, until the broker is recalled.
    pub(crate) fn note_lagging(&mut self, now: MonoTime, id: NodeId) {
        self.lagging = Some((id, now));
    }

    /// The ids of the excluded brokers that are too far behind this one (D7).
    pub(crate) fn lagging_brokers(&self, now: MonoTime) -> Vec<i32> {
        Vec::from_iter(self.lagging.filter(|(_, at)| now.since(*at) <= LAGGING_LIFETIME).map(|(id, _)| id.0))
    }

    /// Takes the samples since the last report, if one is due. Forgets a broker that has registered again, since it may have moved.
    pub(crate) fn report(&mut self, now: MonoTime, epoch_of: impl Fn(NodeId) -> Option<BrokerEpoch>) -> Vec<CopyTime> {
        if now.since(self.reported_at) < REPORT_INTERVAL_MIN {
            return Vec::new();
        }
        self.reported_at = now;
        self.by_broker
            .retain(|id, times| epoch_of(*id).is_some_and(|epoch| *times.epoch.get_or_insert(epoch) == epoch));

        let reports = self.by_broker.iter_mut().filter_map(|(id, times)| {
            Some(CopyTime {
                broker_id: id.0,
                sample_count: times.own.count(),
                median_ms: times.own.take_median_ms()?,
                best_ms: times.own.best_ms?,
                peers_median_ms: times.peers.take_median_ms()?,
                peers_best_ms: times.peers.best_ms?,
            })
        });
        reports.collect()
    }
}

impl Distribution {
    fn add(&mut self, time_ms: u32, receipt_ms: u32) {
        *self.counts_by_ms.entry(time_ms).or_default() += 1;
        self.best_ms = Some(self.best_ms.map_or(receipt_ms, |best_ms| best_ms.min(receipt_ms)));
    }

    fn count(&self) -> u32 {
        self.counts_by_ms.values().sum()
    }

    fn take_median_ms(&mut self) -> Option<u32> {
        let (half, mut seen) = (self.count().div_ceil(2), 0);
        std::mem::take(&mut self.counts_by_ms).into_iter().find_map(|(time_ms, count)| {
            seen += count;
            (seen >= half).then_some(time_ms)
        })
    }
}

const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Short enough for the next report to reach the coordinators before the last one expires.
const MARKED_TIME_MS_MAX: u32 = 5_000;
const LAGGING_LIFETIME: Duration = Duration::from_secs(5);
/// The coordinators count reports, so frequent heartbeats must not hasten their verdict.
const REPORT_INTERVAL_MIN: Duration = Duration::from_millis(1_500);

#[cfg(test)]
mod tests {
    use super::*;

    const IDS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

    fn at(ms: u64) -> MonoTime {
        MonoTime::ZERO.plus_ms(60_000 + ms)
    }

    fn sample(times_ms: &[u32]) -> Vec<(NodeId, u32)> {
        IDS.into_iter().zip(times_ms.iter().copied()).collect()
    }

    #[test]
    fn a_sample_ends_with_its_last_replica_unless_the_partition_has_changed() {
        for (last_epoch, expected) in [(0, Some(sample(&[5, 5, 400]))), (1, None)] {
            let mut sampler = Sampler::default();
            sampler.appended(at(0), PartitionEpoch(0), Offset(7), IDS.into_iter());
            assert_eq!(sampler.progressed(at(5), PartitionEpoch(0), |id| Some(Offset(9 - i64::from(id.0)))), None);
            sampler.appended(at(300), PartitionEpoch(0), Offset(20), IDS.into_iter());

            assert_eq!(sampler.progressed(at(400), PartitionEpoch(last_epoch), |_| Some(Offset(8))), expected);
            assert!(!sampler.is_running());
        }
    }

    #[test]
    fn a_replica_that_is_far_behind_gets_a_time_only_while_it_is_marked() {
        for (marked, last) in [(None, None), (Some(IDS[2]), Some(sample(&[5, 5, 5_000])))] {
            let mut sampler = Sampler::default();
            sampler.appended(at(0), PartitionEpoch(0), Offset(7), IDS.into_iter());

            let samples = [5, 4_900, 5_100].map(|ms| {
                sampler.limit_wait(at(ms), |id| marked == Some(id));
                sampler.progressed(at(ms), PartitionEpoch(0), |id| Some(Offset(9 - i64::from(id.0))))
            });
            assert_eq!(samples, [None, None, last]);
        }
    }

    #[test]
    fn a_report_has_the_medians_of_its_period_and_the_best_times_of_the_registration() {
        let mut times = CopyTimes::default();
        let mut third = |ms, epoch, samples: &[&[u32]]| {
            samples.iter().for_each(|times_ms| times.record(IDS[0], |_| false, &sample(times_ms), &BTreeMap::new()));
            let report = times.report(at(ms), |_| Some(BrokerEpoch(epoch)));
            report.get(2).map(|time| [time.median_ms, time.best_ms, time.peers_median_ms, time.peers_best_ms])
        };

        assert_eq!(third(0, 1, &[&[1, 2, 3], &[5, 4, 6], &[9, 9, 900]]), Some([6, 3, 5, 2]));
        assert_eq!(third(100, 1, &[&[7, 8, 400]]), None, "no report is due");
        assert_eq!(third(2_000, 1, &[]), Some([400, 3, 8, 2]));
        assert_eq!(third(4_000, 2, &[]), None);
        assert_eq!(third(6_000, 2, &[&[7, 8, 400]]), Some([400, 400, 8, 8]));
    }

    #[test]
    fn the_best_time_leaves_out_the_sync() {
        let (mut sampler, mut times) = (Sampler::default(), CopyTimes::default());
        sampler.appended(at(0), PartitionEpoch(0), Offset(7), IDS.into_iter());
        sampler.note_receipts(at(2), |id| Some(Offset(9 - i64::from(id.0))));
        sampler.note_receipts(at(6), |_| Some(Offset(7)));
        times.record(IDS[0], |_| false, &sample(&[20, 20, 400]), sampler.receipts_ms());

        let third = times.report(at(400), |_| Some(BrokerEpoch(1)))[2];
        assert_eq!([third.median_ms, third.best_ms, third.peers_best_ms], [400, 6, 2]);
    }

    #[test]
    fn a_marked_peer_is_left_out_unless_a_follower_would_be_alone() {
        let mut times = CopyTimes::default();
        times.record(IDS[0], |id| id == IDS[2], &sample(&[300, 2, 400]), &BTreeMap::new());

        let report = times.report(at(0), |_| Some(BrokerEpoch(1)));
        assert_eq!(Vec::from_iter(report.iter().map(|time| time.peers_median_ms)), [2, 400, 300]);
    }

    #[test]
    fn a_lone_follower_is_reported_only_while_it_is_marked() {
        for (marked, count) in [(None, 1), (Some(IDS[1]), 2)] {
            let mut times = CopyTimes::default();
            times.record(IDS[0], |id| marked == Some(id), &sample(&[1, 400]), &BTreeMap::new());
            assert_eq!(times.report(at(0), |_| Some(BrokerEpoch(1))).len(), count);
        }
    }
}
