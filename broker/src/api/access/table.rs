//! The permissions of every request. An action or a resource type that is missing here is denied.

use thalweg_model::acl::Operation::{
    self, Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs, IdempotentWrite, Read, Write,
};
use thalweg_model::acl::ResourceType::{self, Cluster, Group, Topic, TransactionalId};
use thalweg_wire::{ApiKey, ExtendedApiKey};

use self::Action::{
    AlterBucket, AlterSuperUser, Api, AutoCreateTopic, ExtendedApi, FollowerFetch, Http, IdempotentProducer, Inspect,
    Schemas,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Api(ApiKey),
    ExtendedApi(ExtendedApiKey),
    /// A missing topic that the broker would create for Metadata or for a streams group.
    AutoCreateTopic,
    FollowerFetch,
    /// AlterUserScramCredentials for a user in `super.users`.
    AlterSuperUser,
    /// A change of `remote.storage.url`. Whoever names the bucket can read all tiered records and the password hashes.
    AlterBucket,
    /// InitProducerId without a transactional id. The permission on any one topic is enough.
    IdempotentProducer,
    Inspect(&'static str),
    /// A path of the HTTP port. A final `*` makes it a prefix.
    Http(&'static str),
    /// A request to the schema registry. Its topic is that of the subject.
    Schemas(&'static str),
}

#[derive(Debug)]
pub struct Row {
    pub action: Action,
    /// The operation needed on each resource of the type that the request names.
    pub needs: &'static [(ResourceType, Operation)],
    /// An operation on the cluster that replaces `needs`.
    pub or_cluster: Option<Operation>,
    /// On a secured listener, only an ACL or `super.users` allows the action. No default does.
    pub is_explicit: bool,
}

impl Row {
    pub fn of(action: Action) -> Option<&'static Row> {
        TABLE.iter().find(|row| row.action == action)
    }

    const fn or(self, operation: Operation) -> Row {
        Row { or_cluster: Some(operation), ..self }
    }

    const fn explicit(self) -> Row {
        Row { is_explicit: true, ..self }
    }
}

const fn row(action: Action, needs: &'static [(ResourceType, Operation)]) -> Row {
    Row { action, needs, or_cluster: None, is_explicit: false }
}

pub static TABLE: &[Row] = &[
    row(Api(ApiKey::Produce), &[(Topic, Write), (TransactionalId, Write)]),
    row(Api(ApiKey::Fetch), &[(Topic, Read)]),
    row(FollowerFetch, &[(Cluster, ClusterAction)]).explicit(),
    row(Api(ApiKey::ApiVersions), &[]),
    row(Api(ApiKey::SaslHandshake), &[]),
    row(Api(ApiKey::SaslAuthenticate), &[]),
    row(Api(ApiKey::DescribeCluster), &[]),
    row(Api(ApiKey::Metadata), &[(Topic, Describe)]),
    row(Api(ApiKey::DescribeTopicPartitions), &[(Topic, Describe)]),
    row(Api(ApiKey::ListOffsets), &[(Topic, Describe)]),
    row(Api(ApiKey::OffsetForLeaderEpoch), &[(Topic, Describe)]).or(ClusterAction),
    row(Api(ApiKey::DescribeProducers), &[(Topic, Read)]),
    row(AutoCreateTopic, &[(Topic, Create)]).or(Create),
    row(Api(ApiKey::CreateTopics), &[(Topic, Create)]).or(Create),
    row(Api(ApiKey::DeleteTopics), &[(Topic, Delete)]).or(Delete),
    row(Api(ApiKey::DeleteRecords), &[(Topic, Delete)]),
    row(Api(ApiKey::CreatePartitions), &[(Topic, Alter)]),
    row(Api(ApiKey::FindCoordinator), &[(Group, Describe), (TransactionalId, Describe)]),
    row(Api(ApiKey::JoinGroup), &[(Group, Read)]),
    row(Api(ApiKey::SyncGroup), &[(Group, Read)]),
    row(Api(ApiKey::Heartbeat), &[(Group, Read)]),
    row(Api(ApiKey::LeaveGroup), &[(Group, Read)]),
    row(Api(ApiKey::ConsumerGroupHeartbeat), &[(Group, Read), (Topic, Describe)]),
    row(ExtendedApi(ExtendedApiKey::StreamsGroupHeartbeat), &[(Group, Read), (Topic, Describe)]),
    row(ExtendedApi(ExtendedApiKey::StreamsGroupDescribe), &[(Group, Describe), (Topic, Describe)]),
    row(Api(ApiKey::OffsetCommit), &[(Group, Read), (Topic, Read)]),
    row(Api(ApiKey::OffsetFetch), &[(Group, Describe), (Topic, Describe)]),
    row(Api(ApiKey::OffsetDelete), &[(Group, Delete), (Topic, Read)]),
    row(Api(ApiKey::DescribeGroups), &[(Group, Describe)]),
    row(Api(ApiKey::ConsumerGroupDescribe), &[(Group, Describe)]),
    row(Inspect("group"), &[(Group, Describe)]),
    row(Inspect("group-plan"), &[(Group, Describe)]),
    row(Inspect("group-rebalance"), &[(Group, AlterConfigs)]),
    row(Api(ApiKey::ListGroups), &[(Group, Describe)]).or(Describe),
    row(Api(ApiKey::DeleteGroups), &[(Group, Delete)]),
    row(Api(ApiKey::ShareGroupHeartbeat), &[(Group, Read), (Topic, Describe)]),
    row(Api(ApiKey::ShareFetch), &[(Group, Read), (Topic, Read)]),
    row(Api(ApiKey::ShareAcknowledge), &[(Group, Read), (Topic, Read)]),
    row(Api(ApiKey::AlterShareGroupOffsets), &[(Group, Read), (Topic, Read)]),
    row(Api(ApiKey::DeleteShareGroupOffsets), &[(Group, Delete), (Topic, Read)]),
    row(Api(ApiKey::ShareGroupDescribe), &[(Group, Describe), (Topic, Describe)]),
    row(Api(ApiKey::DescribeShareGroupOffsets), &[(Group, Describe), (Topic, Describe)]),
    row(Inspect("queues"), &[(Group, Describe)]),
    row(IdempotentProducer, &[(Topic, Write)]).or(IdempotentWrite),
    row(Api(ApiKey::InitProducerId), &[(TransactionalId, Write)]),
    row(Api(ApiKey::EndTxn), &[(TransactionalId, Write)]),
    row(Api(ApiKey::AddPartitionsToTxn), &[(TransactionalId, Write), (Topic, Write)]),
    row(Api(ApiKey::AddOffsetsToTxn), &[(TransactionalId, Write), (Group, Read)]),
    row(Api(ApiKey::TxnOffsetCommit), &[(TransactionalId, Write), (Group, Read), (Topic, Read)]),
    row(Api(ApiKey::DescribeTransactions), &[(TransactionalId, Describe)]),
    row(Api(ApiKey::ListTransactions), &[(TransactionalId, Describe)]),
    row(Api(ApiKey::WriteTxnMarkers), &[(Cluster, Alter)]).or(ClusterAction),
    row(
        Api(ApiKey::DescribeConfigs),
        &[(Topic, DescribeConfigs), (Group, DescribeConfigs), (Cluster, DescribeConfigs)],
    ),
    row(Api(ApiKey::AlterConfigs), &[(Topic, AlterConfigs), (Group, AlterConfigs), (Cluster, AlterConfigs)]),
    row(Api(ApiKey::IncrementalAlterConfigs), &[(Topic, AlterConfigs), (Group, AlterConfigs), (Cluster, AlterConfigs)]),
    row(Api(ApiKey::ListConfigResources), &[(Cluster, DescribeConfigs)]),
    row(Api(ApiKey::DescribeClientQuotas), &[(Cluster, DescribeConfigs)]),
    row(Api(ApiKey::AlterClientQuotas), &[(Cluster, AlterConfigs)]),
    row(Api(ApiKey::DescribeAcls), &[(Cluster, Describe)]),
    row(Api(ApiKey::DescribeUserScramCredentials), &[(Cluster, Describe)]),
    row(Api(ApiKey::DescribeLogDirs), &[(Cluster, Describe)]),
    row(Api(ApiKey::DescribeQuorum), &[(Cluster, Describe)]),
    row(Api(ApiKey::ListPartitionReassignments), &[(Cluster, Describe)]),
    row(Api(ApiKey::CreateAcls), &[(Cluster, Alter)]),
    row(Api(ApiKey::DeleteAcls), &[(Cluster, Alter)]),
    row(Api(ApiKey::AlterUserScramCredentials), &[(Cluster, Alter)]),
    row(Api(ApiKey::AlterReplicaLogDirs), &[(Cluster, Alter)]),
    row(Api(ApiKey::AlterPartitionReassignments), &[(Cluster, Alter)]),
    row(Api(ApiKey::ElectLeaders), &[(Cluster, Alter)]),
    row(Api(ApiKey::UpdateFeatures), &[(Cluster, Alter)]),
    row(Api(ApiKey::UnregisterBroker), &[(Cluster, Alter)]),
    row(Inspect("retention"), &[(Topic, DescribeConfigs)]),
    row(Inspect("cleaner"), &[(Topic, Describe)]),
    row(Inspect("tiers"), &[(Topic, Describe)]),
    row(Inspect("topic-link"), &[(Topic, Describe)]),
    row(Inspect("verify"), &[(Topic, Read), (Cluster, Describe)]),
    row(Inspect("digest"), &[(Topic, Read), (Cluster, Describe)]),
    row(Inspect("node"), &[(Cluster, Describe)]),
    row(Inspect("placement"), &[(Cluster, Describe)]),
    row(Inspect("traffic"), &[(Cluster, Describe)]),
    row(Inspect("quorum"), &[(Cluster, Describe)]),
    row(Inspect("health"), &[(Cluster, Describe)]),
    row(Inspect("problems"), &[(Cluster, Describe)]),
    row(Inspect("extent"), &[(Cluster, Describe)]),
    row(Inspect("access"), &[(Cluster, Describe)]),
    row(Inspect("exposure"), &[(Cluster, Describe)]),
    row(Inspect("links"), &[(Cluster, Describe)]),
    row(Inspect("diagnostics"), &[(Cluster, DescribeConfigs)]),
    row(AlterSuperUser, &[(Cluster, Alter)]).explicit(),
    row(AlterBucket, &[(Cluster, Alter)]).explicit(),
    row(Inspect("order"), &[(Cluster, Alter)]).explicit(),
    row(Inspect("elect"), &[(Cluster, Alter)]).explicit(),
    row(Inspect("rebuild"), &[(Cluster, Alter)]).explicit(),
    row(Inspect("compact"), &[(Cluster, Alter)]).explicit(),
    row(Inspect("delete-stray"), &[(Cluster, Alter)]).explicit(),
    row(Inspect("link-order"), &[(Cluster, Alter)]).explicit(),
    row(Http("/metrics"), &[(Cluster, Describe)]),
    row(Http("/metrics/*"), &[(Cluster, Describe)]),
    row(Http("/health/live"), &[]),
    row(Http("/health/ready"), &[]),
    // The web console has its own login, and its Kafka requests are authorized by the rows above.
    row(Http("/"), &[]),
    row(Http("/assets/*"), &[]),
    row(Http("/api/v1/*"), &[]),
    row(Schemas("read"), &[(Topic, Describe)]),
    row(Schemas("register"), &[(Topic, Write)]),
    row(Schemas("delete"), &[(Topic, Delete)]),
    row(Schemas("configure"), &[(Topic, AlterConfigs)]),
    row(Schemas("read-registry"), &[(Cluster, Describe)]),
    row(Schemas("configure-registry"), &[(Cluster, AlterConfigs)]),
];
