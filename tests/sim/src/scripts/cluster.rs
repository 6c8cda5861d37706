//! Scripts for rules that the simulated broker carries out around its machines.

use std::collections::BTreeSet;

use thalweg_coordinator::registry::state::record_of_partition;
use thalweg_model::{Durability, LeaderEpoch, PartitionEpoch};
use thalweg_proto::v1;

use crate::plan::{MS, Plan};
use crate::rng::Rng;
use crate::world::World;

/// A follower exposes a record that it has not synced, and then holds the only copy. A power cut must not take it.
pub(crate) fn unclean_leader_syncs_before_it_serves() {
    let mut world = settled_world();
    let mut partition = world.partition(0).expect("the topic exists").clone();
    let broker = usize::from(partition.leader == Some(world.brokers[0].id));
    let (hosted, log) = world.hosted(broker, 0).expect("every broker has a replica");
    let end = log.append(partition.leader_epoch, &[7], None).plus(1);
    hosted.replica.copied(end, end);
    assert!(log.flushed() < end);

    let id = world.brokers[broker].id;
    (partition.leader, partition.isr, partition.recovering) = (Some(id), vec![id], true);
    partition.leader_epoch = LeaderEpoch(partition.leader_epoch.0 + 1);
    partition.partition_epoch = PartitionEpoch(partition.partition_epoch.0 + 1);
    let records = vec![record_of_partition(world.parts.get(0).topic, 0, &partition)];
    let index = world.coordinator.machine.feed_index() + 1;
    world.feed_item(broker, &v1::FeedItem { index, records, image_start: false, image_complete: false });

    let (hosted, log) = world.hosted(broker, 0).expect("every broker has a replica");
    assert!(hosted.replica.leader().is_some());
    assert_eq!(log.flushed(), end);
}

/// Three brokers with one `flushed` partition, after a short run without faults.
fn settled_world() -> World {
    let mut rng = Rng::new(1);
    let plan = Plan {
        broker_count: 3,
        replication_factor: 3,
        partition_count: 1,
        min_isr: 2,
        durability: Durability::Flushed,
        faults: BTreeSet::new(),
        fault_time: 500 * MS,
        ..Plan::draw(&mut rng)
    };
    let mut world = World::with_plan(plan, rng, false);
    assert_eq!(world.run(), Ok(()));
    world
}
