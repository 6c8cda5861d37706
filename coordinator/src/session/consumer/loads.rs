//! The partition traffic that brokers last reported.

use std::collections::BTreeMap;

use thalweg_model::MonoTime;
use thalweg_proto::v1::LoadReport;

use super::member::Tp;
use crate::registry::state::topic_id;

/// By broker id: when the report expires, and its rates.
#[derive(Default)]
pub(super) struct Loads(BTreeMap<i32, (MonoTime, BTreeMap<Tp, u64>)>);

impl Loads {
    pub(super) fn report(&mut self, now: MonoTime, report: &LoadReport) {
        self.0.retain(|_, (expiry, _)| *expiry > now);
        let rates = report.partitions.iter();
        let rates =
            rates.filter_map(|one| Some(((topic_id(&one.topic_id).ok()?, one.partition), one.load.min(LOAD_MAX))));
        self.0.insert(report.broker_id, (now.plus_ms(REPORT_LIFETIME_MS), rates.collect()));
    }

    /// Produced bytes per second. After a leader change, one broker's average falls as the other's rises, so they add up.
    pub(super) fn of(&self, now: MonoTime, tp: Tp) -> u64 {
        self.0.values().filter(|(expiry, _)| *expiry > now).filter_map(|(_, rates)| rates.get(&tp)).sum()
    }
}

/// The half-life of the brokers' averages.
const REPORT_LIFETIME_MS: u64 = 60_000;
/// Keeps sums far from overflow.
const LOAD_MAX: u64 = 1 << 36;
