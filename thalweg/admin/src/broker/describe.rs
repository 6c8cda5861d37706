//! A broker's replicas and log directories.

use serde::Serialize;
use thalweg_client::admin::{Admin, LogDir};
use thalweg_client::{BrokerInfo, Metadata, PartitionInfo};

use crate::failure::Failure;

pub struct BrokerDetails {
    pub broker: BrokerInfo,
    pub leader_count: usize,
    pub replica_count: usize,
    pub out_of_sync_count: usize,
    pub dirs: Vec<LogDir>,
    /// The paths of those that drain. Only [`BrokerDetails::fetch`] finds them.
    pub draining: Vec<String>,
}

impl BrokerDetails {
    pub async fn fetch(admin: &Admin, cluster: &Metadata, broker: &BrokerInfo) -> Result<BrokerDetails, Failure> {
        let mut details = BrokerDetails::new(cluster, broker, admin.log_dirs(broker.node).await?);
        if details.dirs.len() > 1 {
            let reports = thalweg_calls::log_dir_reports(admin, broker.node).await?.unwrap_or_default();
            details.draining.extend(reports.into_iter().filter(|dir| dir.is_draining).map(|dir| dir.path));
        }
        Ok(details)
    }

    pub fn new(cluster: &Metadata, broker: &BrokerInfo, dirs: Vec<LogDir>) -> BrokerDetails {
        let node = broker.node;
        let count = |holds: &dyn Fn(&PartitionInfo) -> bool| {
            cluster.topics.values().flat_map(|topic| &topic.partitions).filter(|partition| holds(partition)).count()
        };
        BrokerDetails {
            leader_count: count(&|partition| partition.leader == Some(node)),
            replica_count: count(&|partition| partition.replicas.contains(&node)),
            out_of_sync_count: count(&|partition| partition.replicas.contains(&node) && !partition.isr.contains(&node)),
            dirs,
            draining: Vec::new(),
            broker: broker.clone(),
        }
    }

    pub fn view(&self) -> BrokerView<'_> {
        BrokerView {
            broker: self.broker.node.0,
            host: &self.broker.host,
            port: self.broker.port,
            rack: self.broker.rack.as_deref(),
            leaders: self.leader_count,
            replicas: self.replica_count,
            out_of_sync: self.out_of_sync_count,
            log_dirs: self.dirs.iter().map(LogDirView::of).collect(),
        }
    }
}

#[derive(Serialize)]
pub struct BrokerView<'a> {
    pub broker: i32,
    pub host: &'a str,
    pub port: u16,
    pub rack: Option<&'a str>,
    pub leaders: usize,
    pub replicas: usize,
    pub out_of_sync: usize,
    pub log_dirs: Vec<LogDirView>,
}

#[derive(Serialize)]
pub struct LogDirView {
    pub path: String,
    pub error: Option<String>,
    pub partitions: usize,
    pub size_bytes: u64,
    pub usable_bytes: Option<u64>,
    pub total_bytes: Option<u64>,
}

impl LogDirView {
    pub fn of(dir: &LogDir) -> LogDirView {
        LogDirView {
            path: dir.path.clone(),
            error: dir.error.as_ref().map(ToString::to_string),
            partitions: dir.partitions.len(),
            size_bytes: dir.size_bytes(),
            usable_bytes: dir.usable_bytes,
            total_bytes: dir.total_bytes,
        }
    }
}
