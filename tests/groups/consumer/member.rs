//! A member of group `g` that sends its requests on demand.

use kafka_protocol::messages::consumer_group_describe_response::DescribedGroup;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::*;
use thalweg_tests::calls::{group_id, text, topic_name};
use thalweg_tests::{Conn, Node, unique};

pub(crate) struct Member {
    pub conn: Conn,
    pub epoch: i32,
    /// The next heartbeat, without its epoch.
    pub next: ConsumerGroupHeartbeatRequest,
}

impl Member {
    pub(crate) fn join(node: &Node, request: ConsumerGroupHeartbeatRequest) -> Member {
        let mut member = Member { conn: node.conn(), epoch: 0, next: request };
        member.heartbeat();
        member.next = member
            .next
            .with_rebalance_timeout_ms(-1)
            .with_subscribed_topic_names(None)
            .with_subscribed_topic_regex(None);
        member
    }

    /// Acknowledges the last assignment, and returns the partition numbers of the present one.
    pub(crate) fn heartbeat(&mut self) -> Vec<i32> {
        let response = self.conn.call(1, &self.next.clone().with_member_epoch(self.epoch));
        assert_eq!(response.error_code, 0, "{response:?}");
        self.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.into_iter();
            let owned = topics
                .map(|one| TopicPartitions::default().with_topic_id(one.topic_id).with_partitions(one.partitions));
            self.next.topic_partitions = Some(owned.collect());
        }
        self.next.topic_partitions.iter().flatten().flat_map(|topic| topic.partitions.clone()).collect()
    }

    pub(crate) fn leave(&mut self, epoch: i32) -> i16 {
        self.conn.call(1, &self.next.clone().with_member_epoch(epoch)).error_code
    }

    /// The error codes of a plain and of a transactional commit for a partition of `t`.
    pub(crate) fn commit(&mut self, epoch: i32, partition: i32) -> (i16, i16) {
        let partitions = vec![OffsetCommitRequestPartition::default().with_partition_index(partition)];
        let plain = OffsetCommitRequest::default()
            .with_group_id(group_id("g"))
            .with_member_id(self.next.member_id.clone())
            .with_generation_id_or_member_epoch(epoch)
            .with_topics(vec![
                OffsetCommitRequestTopic::default().with_name(topic_name("t")).with_partitions(partitions),
            ]);
        let id = TransactionalId(text(&unique("x")));
        let init = InitProducerIdRequest::default()
            .with_transactional_id(Some(id.clone()))
            .with_transaction_timeout_ms(60_000);
        let producer = self.conn.call(4, &init);
        let partitions = vec![TxnOffsetCommitRequestPartition::default().with_partition_index(partition)];
        let transactional = TxnOffsetCommitRequest::default()
            .with_transactional_id(id)
            .with_producer_id(producer.producer_id)
            .with_producer_epoch(producer.producer_epoch)
            .with_group_id(group_id("g"))
            .with_member_id(self.next.member_id.clone())
            .with_generation_id_or_member_epoch(epoch)
            .with_topics(vec![
                TxnOffsetCommitRequestTopic::default().with_name(topic_name("t")).with_partitions(partitions),
            ]);
        (
            self.conn.call(9, &plain).topics[0].partitions[0].error_code,
            self.conn.call(5, &transactional).topics[0].partitions[0].error_code,
        )
    }

    pub(crate) fn fetch_offsets(&mut self, epoch: i32) -> i16 {
        let group = OffsetFetchRequestGroup::default().with_group_id(group_id("g"));
        let group = group.with_member_id(Some(self.next.member_id.clone())).with_member_epoch(epoch);
        self.conn.call(9, &OffsetFetchRequest::default().with_groups(vec![group])).groups[0].error_code
    }
}

/// The first heartbeat of a subscriber to `t`.
pub(crate) fn joining(member_id: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest::default()
        .with_group_id(group_id("g"))
        .with_member_id(text(member_id))
        .with_rebalance_timeout_ms(300_000)
        .with_subscribed_topic_names(Some(vec![topic_name("t")]))
        .with_topic_partitions(Some(Vec::new()))
}

pub(crate) fn describe(conn: &mut Conn) -> DescribedGroup {
    conn.call(1, &ConsumerGroupDescribeRequest::default().with_group_ids(vec![group_id("g")])).groups.remove(0)
}
