//! The leader epochs of a topic that is created again.

use super::*;

impl Cluster {
    /// Fences and unfences the only broker, which raises each leader epoch by 2.
    fn interrupt(&mut self) {
        self.fence(1);
        let broker_epoch = self.state().broker(NodeId(1)).unwrap().epoch;
        self.apply(Kind::UnfenceBroker(UnfenceBroker { broker_id: 1, broker_epoch }));
    }

    fn recreate(&mut self, name: &str, partitions: i32) {
        let topics = vec![TopicRef { name: name.into(), ..TopicRef::default() }];
        self.apply(Kind::DeleteTopics(DeleteTopics { topics, ..Default::default() }));
        assert_eq!(self.create_one(topic(name, partitions, 1)).0, 0);
    }

    fn grow_to(&mut self, name: &str, partitions: i32) {
        let topics = vec![GrowTopic { name: name.into(), partitions, assignments: Vec::new() }];
        self.apply(Kind::CreatePartitions(CreatePartitions { topics, partitions_max: 10 }));
    }

    fn leader_epochs(&self, name: &str) -> Vec<i32> {
        let partitions = self.state().partitions_of(self.state().topic(name).unwrap().id);
        partitions.map(|(_, partition)| partition.leader_epoch.0).collect()
    }
}

#[test]
fn a_topic_starts_above_the_epochs_of_its_name_from_level_16() {
    for (level, expected) in [(15, 0), (16, 3)] {
        let mut cluster = Cluster::at_level(level, 1);
        cluster.create_one(topic("t", 1, 1));
        cluster.interrupt();
        cluster.grow_to("t", 2);
        assert_eq!(cluster.leader_epochs("t"), [2, 0]);

        cluster.recreate("t", 3);
        cluster.create_one(topic("other", 1, 1));
        assert_eq!(cluster.leader_epochs("t"), [expected; 3]);
        assert_eq!(cluster.leader_epochs("other"), [0]);
        // A broker tells a new partition from a lost log by this.
        assert_eq!(cluster.partition("t", 0).partition_epoch, 0);
    }
}

/// Goal: a client may still know partition 1 of the first topic. Method: two topics without that partition lie in between.
#[test]
fn a_partition_that_is_added_later_starts_above_them_too() {
    let mut cluster = Cluster::new(1);
    cluster.create_one(topic("t", 2, 1));
    cluster.interrupt();
    cluster.recreate("t", 1);
    cluster.recreate("t", 1);
    cluster.interrupt();
    cluster.grow_to("t", 2);
    assert_eq!(cluster.leader_epochs("t"), [6, 4]);
}
