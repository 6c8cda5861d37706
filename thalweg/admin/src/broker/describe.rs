//! A broker's replicas and log directories.

use serde_json::{Value, json};
use thalweg_client::admin::{Admin, LogDir};
use thalweg_client::{BrokerInfo, Metadata, PartitionInfo};

use crate::failure::Failure;

pub struct BrokerDetails {
    pub broker: BrokerInfo,
    is_controller: bool,
    pub leader_count: usize,
    pub replica_count: usize,
    pub out_of_sync_count: usize,
    pub dirs: Vec<LogDir>,
}

impl BrokerDetails {
    pub async fn fetch(admin: &Admin, cluster: &Metadata, broker: &BrokerInfo) -> Result<BrokerDetails, Failure> {
        let node = broker.node;
        let count = |holds: &dyn Fn(&PartitionInfo) -> bool| {
            cluster.topics.values().flat_map(|topic| &topic.partitions).filter(|partition| holds(partition)).count()
        };
        Ok(BrokerDetails {
            is_controller: cluster.controller == Some(node),
            leader_count: count(&|partition| partition.leader == Some(node)),
            replica_count: count(&|partition| partition.replicas.contains(&node)),
            out_of_sync_count: count(&|partition| partition.replicas.contains(&node) && !partition.isr.contains(&node)),
            dirs: admin.log_dirs(node).await?,
            broker: broker.clone(),
        })
    }

    pub fn to_json(&self) -> Value {
        json!({
            "broker": self.broker.node.0,
            "host": self.broker.host,
            "port": self.broker.port,
            "rack": self.broker.rack,
            "controller": self.is_controller,
            "leaders": self.leader_count,
            "replicas": self.replica_count,
            "out_of_sync": self.out_of_sync_count,
            "log_dirs": self.dirs.iter().map(log_dir_value).collect::<Vec<_>>(),
        })
    }
}

pub fn log_dir_value(dir: &LogDir) -> Value {
    json!({
        "path": dir.path,
        "error": dir.error.as_ref().map(ToString::to_string),
        "partitions": dir.partitions.len(),
        "size_bytes": dir.size_bytes(),
        "usable_bytes": dir.usable_bytes,
        "total_bytes": dir.total_bytes,
    })
}
