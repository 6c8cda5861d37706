//! The permissions of every request. An action or a resource type that is missing here is denied.

use thalweg_model::acl::Operation::{
    self, Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs, IdempotentWrite, Read, Write,
};
use thalweg_model::acl::ResourceType::{self, Cluster, Group, Topic, TransactionalId};
use thalweg_wire::Api;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Api(Api),
    /// A missing topic that the broker would create for Metadata or for a streams group.
    AutoCreateTopic,
    FollowerFetch,
    /// AlterUserScramCredentials for a user in `super.users`.
    AlterSuperUser,
    /// A change of `remote.storage.url`. A user that names the bucket can read all tiered records and the password
    /// hashes.
    AlterBucket,
    /// A group's new `errors.deadletterqueue.topic.name`. Brokers write to that topic with their own permissions.
    AlterDeadLetters,
    /// InitProducerId without a transactional id. The permission on any one topic is enough.
    IdempotentProducer,
    Inspect(&'static str),
    /// A path of the HTTP port. A final `*` makes it a prefix.
    Http(&'static str),
    /// A request to the schema registry. Its topic is that of the subject.
    Schemas(&'static str),
}

#[derive(Debug)]
pub(crate) struct Row {
    pub action: Action,
    /// The operation needed on each resource of the type that the request names.
    pub needs: &'static [(ResourceType, Operation)],
    /// An operation on the cluster that replaces `needs`.
    pub or_cluster: Option<Operation>,
    /// On a secured listener, only an ACL or `super.users` allows the action. No default does.
    pub is_explicit: bool,
}

impl Row {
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

/// Declares the rows as a list and as a match, so that an API without a row does not compile.
macro_rules! table {
    ($($action:ident $(($($detail:tt)+))? => [$($need:expr),*] $(.$modifier:ident($($operation:expr)?))?;)+) => {
        pub(crate) static TABLE: &[Row] = &[
            $(row(Action::$action $(($($detail)+))?, &[$($need),*]) $(.$modifier($($operation)?))?,)+
        ];

        impl Row {
            pub(crate) fn of(action: Action) -> Option<&'static Row> {
                match action {
                    $(Action::$action $(($($detail)+))? => {
                        const ROW: Row = row(Action::$action $(($($detail)+))?, &[$($need),*]) $(.$modifier($($operation)?))?;
                        Some(&ROW)
                    })+
                    // Inspect has a row for each question instead.
                    Action::Api(Api::Inspect) | Action::Inspect(_) | Action::Http(_) | Action::Schemas(_) => None,
                }
            }
        }
    };
}

table! {
    Api(Api::Produce) => [(Topic, Write), (TransactionalId, Write)];
    Api(Api::Fetch) => [(Topic, Read)];
    FollowerFetch => [(Cluster, ClusterAction)].explicit();
    Api(Api::ApiVersions) => [];
    Api(Api::SaslHandshake) => [];
    Api(Api::SaslAuthenticate) => [];
    Api(Api::DescribeCluster) => [];
    Api(Api::Metadata) => [(Topic, Describe)];
    Api(Api::DescribeTopicPartitions) => [(Topic, Describe)];
    Api(Api::ListOffsets) => [(Topic, Describe)];
    Api(Api::OffsetForLeaderEpoch) => [(Topic, Describe)].or(ClusterAction);
    Api(Api::DescribeProducers) => [(Topic, Read)];
    AutoCreateTopic => [(Topic, Create)].or(Create);
    Api(Api::CreateTopics) => [(Topic, Create)].or(Create);
    Api(Api::DeleteTopics) => [(Topic, Delete)].or(Delete);
    Api(Api::DeleteRecords) => [(Topic, Delete)];
    Api(Api::CreatePartitions) => [(Topic, Alter)];
    Api(Api::FindCoordinator) => [(Group, Describe), (TransactionalId, Describe)];
    Api(Api::JoinGroup) => [(Group, Read)];
    Api(Api::SyncGroup) => [(Group, Read)];
    Api(Api::Heartbeat) => [(Group, Read)];
    Api(Api::LeaveGroup) => [(Group, Read)];
    Api(Api::ConsumerGroupHeartbeat) => [(Group, Read), (Topic, Describe)];
    Api(Api::StreamsGroupHeartbeat) => [(Group, Read), (Topic, Describe)];
    Api(Api::StreamsGroupDescribe) => [(Group, Describe), (Topic, Describe)];
    Api(Api::OffsetCommit) => [(Group, Read), (Topic, Read)];
    Api(Api::OffsetFetch) => [(Group, Describe), (Topic, Describe)];
    Api(Api::OffsetDelete) => [(Group, Delete), (Topic, Read)];
    Api(Api::DescribeGroups) => [(Group, Describe)];
    Api(Api::ConsumerGroupDescribe) => [(Group, Describe)];
    Inspect("group") => [(Group, Describe)];
    Inspect("group-plan") => [(Group, Describe)];
    Inspect("group-rebalance") => [(Group, AlterConfigs)];
    Inspect("group-pause") => [(Group, AlterConfigs), (Topic, Describe)];
    Api(Api::ListGroups) => [(Group, Describe)].or(Describe);
    Api(Api::DeleteGroups) => [(Group, Delete)];
    Api(Api::ShareGroupHeartbeat) => [(Group, Read), (Topic, Describe)];
    Api(Api::ShareFetch) => [(Group, Read), (Topic, Read)];
    Api(Api::ShareAcknowledge) => [(Group, Read), (Topic, Read)];
    Api(Api::AlterShareGroupOffsets) => [(Group, Read), (Topic, Read)];
    Inspect("group-retry") => [(Group, Read), (Topic, Read)];
    Api(Api::DeleteShareGroupOffsets) => [(Group, Delete), (Topic, Read)];
    Api(Api::ShareGroupDescribe) => [(Group, Describe), (Topic, Describe)];
    Api(Api::DescribeShareGroupOffsets) => [(Group, Describe), (Topic, Describe)];
    Inspect("queues") => [(Group, Describe)];
    IdempotentProducer => [(Topic, Write)].or(IdempotentWrite);
    Api(Api::InitProducerId) => [(TransactionalId, Write)];
    Api(Api::EndTxn) => [(TransactionalId, Write)];
    Api(Api::AddPartitionsToTxn) => [(TransactionalId, Write), (Topic, Write)];
    Api(Api::AddOffsetsToTxn) => [(TransactionalId, Write), (Group, Read)];
    Api(Api::TxnOffsetCommit) => [(TransactionalId, Write), (Group, Read), (Topic, Read)];
    Api(Api::DescribeTransactions) => [(TransactionalId, Describe)];
    Api(Api::ListTransactions) => [(TransactionalId, Describe)];
    Api(Api::WriteTxnMarkers) => [(Cluster, Alter)].or(ClusterAction);
    Api(Api::DescribeConfigs) => [(Topic, DescribeConfigs), (Group, DescribeConfigs), (Cluster, DescribeConfigs)];
    Api(Api::AlterConfigs) => [(Topic, AlterConfigs), (Group, AlterConfigs), (Cluster, AlterConfigs)];
    Api(Api::IncrementalAlterConfigs) => [(Topic, AlterConfigs), (Group, AlterConfigs), (Cluster, AlterConfigs)];
    AlterDeadLetters => [(Group, AlterConfigs), (Topic, Write)];
    Api(Api::ListConfigResources) => [(Cluster, DescribeConfigs)];
    Api(Api::DescribeClientQuotas) => [(Cluster, DescribeConfigs)];
    Api(Api::AlterClientQuotas) => [(Cluster, AlterConfigs)];
    Api(Api::DescribeAcls) => [(Cluster, Describe)];
    Api(Api::DescribeUserScramCredentials) => [(Cluster, Describe)];
    Api(Api::DescribeLogDirs) => [(Cluster, Describe)];
    Api(Api::DescribeQuorum) => [(Cluster, Describe)];
    Api(Api::ListPartitionReassignments) => [(Cluster, Describe)];
    Api(Api::CreateAcls) => [(Cluster, Alter)];
    Api(Api::DeleteAcls) => [(Cluster, Alter)];
    Api(Api::AlterUserScramCredentials) => [(Cluster, Alter)];
    Api(Api::AlterReplicaLogDirs) => [(Cluster, Alter)];
    Api(Api::AlterPartitionReassignments) => [(Cluster, Alter)];
    Api(Api::ElectLeaders) => [(Cluster, Alter)];
    Api(Api::UpdateFeatures) => [(Cluster, Alter)];
    Api(Api::UnregisterBroker) => [(Cluster, Alter)];
    Inspect("retention") => [(Topic, DescribeConfigs)];
    Inspect("cleaner") => [(Topic, Describe)];
    Inspect("tiers") => [(Topic, Describe)];
    Inspect("topic-link") => [(Topic, Describe)];
    Inspect("usage") => [(Topic, Describe)].or(Describe);
    Inspect("clients") => [(Topic, Alter)].or(Describe);
    Inspect("purge") => [(Topic, Delete)].or(Delete);
    Inspect("first-records") => [(Topic, Read)];
    Inspect("verify") => [(Topic, Read), (Cluster, Describe)];
    Inspect("digest") => [(Topic, Read), (Cluster, Describe)];
    Inspect("node") => [(Cluster, Describe)];
    Inspect("placement") => [(Cluster, Describe)];
    Inspect("traffic") => [(Cluster, Describe)];
    Inspect("quorum") => [(Cluster, Describe)];
    Inspect("health") => [(Cluster, Describe)];
    Inspect("problems") => [(Cluster, Describe)];
    Inspect("extent") => [(Cluster, Describe)];
    Inspect("access") => [(Cluster, Describe)];
    Inspect("exposure") => [(Cluster, Describe)];
    Inspect("links") => [(Cluster, Describe)];
    Inspect("limits") => [(Cluster, DescribeConfigs)];
    Inspect("diagnostics") => [(Cluster, DescribeConfigs)];
    AlterSuperUser => [(Cluster, Alter)].explicit();
    AlterBucket => [(Cluster, Alter)].explicit();
    Inspect("order") => [(Cluster, Alter)].explicit();
    Inspect("elect") => [(Cluster, Alter)].explicit();
    Inspect("rebuild") => [(Cluster, Alter)].explicit();
    Inspect("compact") => [(Cluster, Alter)].explicit();
    Inspect("delete-stray") => [(Cluster, Alter)].explicit();
    Inspect("link-order") => [(Cluster, Alter)].explicit();
    Inspect("limit-order") => [(Cluster, Alter)].explicit();
    Http("/metrics") => [(Cluster, Describe)];
    Http("/metrics/*") => [(Cluster, Describe)];
    Http("/health/live") => [];
    Http("/health/ready") => [];
    Http("/health/addresses") => [];
    // The web console has its own login, and its Kafka requests are authorized by the rows above.
    Http("/") => [];
    Http("/assets/*") => [];
    Http("/api/v1/*") => [];
    Schemas("read") => [(Topic, Describe)];
    Schemas("register") => [(Topic, Write)];
    Schemas("delete") => [(Topic, Delete)];
    Schemas("configure") => [(Topic, AlterConfigs)];
    Schemas("read-registry") => [(Cluster, Describe)];
    Schemas("configure-registry") => [(Cluster, AlterConfigs)];
}
