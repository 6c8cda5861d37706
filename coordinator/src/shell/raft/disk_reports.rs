//! The brokers' disk reports for `rebalance.auto` and drains. They are kept in memory only.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use thalweg_model::NodeId;
use thalweg_model::collect::CollectTree;
use thalweg_proto::v1::DiskReport;
use tokio::time::Instant;

/// Each broker's latest report, and when it came.
#[derive(Default)]
pub(crate) struct DiskReports(Mutex<BTreeMap<NodeId, (Instant, DiskReport)>>);

impl DiskReports {
    pub(crate) fn insert(&self, report: DiskReport) {
        self.lock().insert(NodeId(report.broker_id), (Instant::now(), report));
    }

    pub(crate) fn expire(&self) {
        self.lock().retain(|_, (at, _)| at.elapsed() < REPORT_AGE_MAX);
    }

    pub(crate) fn current(&self) -> BTreeMap<NodeId, DiskReport> {
        self.expire();
        self.lock().iter().map(|(id, (_, report))| (*id, report.clone())).collect_tree()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, (Instant, DiskReport)>> {
        self.0.lock()
    }
}

const REPORT_AGE_MAX: Duration = Duration::from_secs(60);
