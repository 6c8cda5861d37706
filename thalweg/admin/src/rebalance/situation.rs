//! The planner's input: placement, sizes and traffic.

use std::collections::BTreeMap;

use thalweg_client::admin::Admin;
use thalweg_client::admin::placement::PlacementReport;
use thalweg_coordinator::planner::{BrokerPicture, PartitionPicture, Picture};
use thalweg_model::NodeId;
use thalweg_wire::tiering::TieredSpace;

use crate::Notes;
use crate::failure::Failure;
use crate::traffic::Traffic;

/// What brokers say, and what their disks hold.
pub struct Situation {
    pub report: PlacementReport,
    /// Bytes of one replica.
    sizes: BTreeMap<(String, i32), u64>,
    /// Of tiered partitions: the bytes above the uploaded end.
    tails: BTreeMap<(String, i32), u64>,
    /// By broker, without the replicas.
    spaces: BTreeMap<i32, TieredSpace>,
    traffic: Traffic,
}

impl Situation {
    /// With what brokers have measured of traffic, if it is wanted.
    pub async fn fetch(admin: &Admin, with_traffic: bool, notes: &mut Notes) -> Result<Situation, Failure> {
        let report = admin.placement().await?;
        let sizes = sizes(admin, &report).await?;
        let (mut tails, mut spaces) = (BTreeMap::new(), BTreeMap::new());
        for broker in report.brokers.iter().filter(|broker| !broker.is_fenced) {
            let mut space = admin.tiered_space(NodeId(broker.id)).await?;
            for replica in std::mem::take(&mut space.replicas) {
                let known = tails.entry((replica.topic, replica.partition)).or_default();
                *known = replica.tail_bytes.max(*known);
            }
            spaces.insert(broker.id, space);
        }
        let serving = report.brokers.iter().filter(|broker| with_traffic && !broker.is_fenced);
        let traffic = Traffic::ask(admin, serving.map(|broker| NodeId(broker.id)), notes).await?;
        Ok(Situation { report, sizes, tails, spaces, traffic })
    }

    /// Each partition's topic, its number, and what the planner sees, in one order; `grow_to` as the number of replicas that
    /// each should have at least.
    pub fn picture(&self, grow_to: usize) -> (Vec<(&str, i32)>, Picture) {
        let mut picture = Picture::default();
        for broker in &self.report.brokers {
            picture.brokers.push(BrokerPicture {
                id: NodeId(broker.id),
                rack: broker.rack.clone(),
                is_open: !broker.is_fenced && !broker.is_stopping && !broker.is_cordoned && !broker.is_draining,
                is_leaving: broker.is_draining,
            });
        }
        let open = picture.brokers.iter().filter(|broker| broker.is_open).count();
        let mut names = Vec::new();
        for topic in &self.report.topics {
            for (index, partition) in (0..).zip(&topic.partitions) {
                names.push((topic.name.as_str(), index));
                picture.partitions.push(PartitionPicture {
                    replicas: partition.replicas.iter().copied().map(NodeId).collect(),
                    factor: partition.replicas.len().max(grow_to.min(open)),
                    bytes: self.size(&topic.name, index),
                    bytes_per_second: self.traffic.of(&topic.name, index).of_a_replica(partition.replicas.len()),
                    is_busy: !partition.adding.is_empty() || !partition.removing.is_empty(),
                });
            }
        }
        (names, picture)
    }

    /// Bytes of one replica.
    pub fn size(&self, topic: &str, partition: i32) -> u64 {
        self.sizes.get(&(topic.to_owned(), partition)).copied().unwrap_or(0)
    }

    /// The bytes that a new replica on broker `to` copies from its leader.
    pub fn copied_bytes(&self, topic: &str, partition: i32, to: NodeId) -> u64 {
        let uses_bucket = self.spaces.get(&to.0).is_some_and(|space| space.uses_bucket);
        let tail = self.tails.get(&(topic.to_owned(), partition)).filter(|_| uses_bucket);
        tail.copied().unwrap_or_else(|| self.size(topic, partition))
    }

    /// The bytes that a broker frees in a log directory when it needs the space.
    pub fn uploaded_bytes(&self, broker: NodeId, dir: &str) -> u64 {
        self.spaces.get(&broker.0).and_then(|space| space.uploaded_bytes.get(dir)).copied().unwrap_or(0)
    }
}

/// Of the largest replica each.
async fn sizes(admin: &Admin, report: &PlacementReport) -> Result<BTreeMap<(String, i32), u64>, Failure> {
    let mut sizes: BTreeMap<(String, i32), u64> = BTreeMap::new();
    for broker in report.brokers.iter().filter(|broker| !broker.is_fenced) {
        for dir in admin.log_dirs(NodeId(broker.id)).await? {
            for (tp, bytes) in dir.partitions {
                let known = sizes.entry((tp.topic.to_string(), tp.partition.0)).or_default();
                *known = (*known).max(bytes);
            }
        }
    }
    Ok(sizes)
}
