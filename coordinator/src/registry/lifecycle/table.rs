//! One row for each kind of stored state. The functions of a column run in the order of the rows, which the state's hash depends on.

use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::streams_record::Part;

use super::Backup::{File, FileAndCatalog};
use super::Deletion::{Included, Noted, Prevents, Removed, Stays, Unrelated};
use super::Restore::{Computed, Dropped, Newest, RolledBack};
use super::{Failback, Link, Promotion, Row};
use crate::registry::{dormancy, links, offsets, pauses, resets, shares, starts, topics};

macro_rules! table {
    ($($registry:ident { $($column:ident: $value:expr,)* })*) => {
        /// A kind of stored state: the records that every event treats alike.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Registry {
            $($registry,)*
        }

        impl Registry {
            pub const ALL: &[Registry] = &[$(Registry::$registry,)*];

            pub fn row(self) -> Row {
                match self { $(Registry::$registry => Row { $($column: $value,)* },)* }
            }
        }
    };
}

table! {
    Offsets {
        name: "committed offsets",
        topic_deleted: Removed(offsets::topic_removals), group_deleted: Included,
        backup: File, restore: (RolledBack, "consumers read later records again; newer groups use auto.offset.reset"),
        link: Link::Copied, promotion: Promotion::Released, failback: Failback::Rewound(links::lowered_offsets),
    }
    TopicConfigs {
        name: "topic configuration",
        topic_deleted: Removed(topics::config_removals), group_deleted: Unrelated,
        backup: FileAndCatalog { level: 0 }, restore: (Newest, "changes of the last second may be lost"),
        link: Link::Copied, promotion: Promotion::Released, failback: Failback::TakenOver,
    }
    Groups {
        name: "groups",
        topic_deleted: Stays, group_deleted: Included,
        backup: File, restore: (RolledBack, "newer ones start anew, and deleted ones return"),
        link: Link::Copied, promotion: Promotion::Released, failback: Failback::TakenOver,
    }
    Pauses {
        name: "pauses of groups",
        topic_deleted: Stays, group_deleted: Removed(pauses::group_removals),
        backup: File, restore: (RolledBack, "later pauses and resumes are undone"),
        link: Link::Copied, promotion: Promotion::Released, failback: Failback::Rewound(pauses::rewound),
    }
    Resets {
        name: "last resets of groups",
        topic_deleted: Stays, group_deleted: Removed(resets::group_removals),
        backup: File, restore: (RolledBack, "`thalweg group seek --undo` undoes the last one before that point"),
        link: Link::Local, promotion: Promotion::Unaffected, failback: Failback::Rewound(resets::rewound),
    }
    Subscriptions {
        name: "subscriptions of groups",
        topic_deleted: Stays, group_deleted: Removed(starts::subscriptions::group_removals),
        backup: File, restore: (RolledBack, "their groups start at the first record of newer topics and partitions"),
        link: Link::Copied, promotion: Promotion::Released, failback: Failback::TakenOver,
    }
    Activities {
        name: "dormancy of groups",
        topic_deleted: Unrelated, group_deleted: Removed(dormancy::group_removals),
        backup: File, restore: (RolledBack, "a group that has run since is dormant until it runs again"),
        link: Link::Local, promotion: Promotion::Unaffected, failback: Failback::Stays,
    }
    SharePartitions {
        name: "progress of share groups",
        topic_deleted: Removed(|state, _, id| shares::topic_removals(state, id).collect()), group_deleted: Included,
        backup: File,
        restore: (RolledBack, "later acknowledgements are lost; newer subscriptions use share.auto.offset.reset"),
        link: Link::Copied, promotion: Promotion::Released, failback: Failback::Rewound(links::lowered_queues),
    }
    Transactions {
        name: "transactions",
        topic_deleted: Stays, group_deleted: Unrelated,
        backup: File, restore: (RolledBack, "undecided ones abort, so a commit in progress can be torn"),
        link: Link::Local, promotion: Promotion::Unaffected, failback: Failback::Prevents,
    }
    Users {
        name: "users and passwords",
        topic_deleted: Unrelated, group_deleted: Unrelated,
        backup: File, restore: (RolledBack, "repeat later changes; `thalweg security reset-password` needs no login"),
        link: Link::Local, promotion: Promotion::Unaffected, failback: Failback::Stays,
    }
    Acls {
        name: "ACLs",
        topic_deleted: Stays, group_deleted: Stays,
        backup: File, restore: (RolledBack, "repeat later changes, or revoked permissions apply again"),
        link: Link::Copied, promotion: Promotion::Released, failback: Failback::TakenOver,
    }
    Quotas {
        name: "quotas",
        topic_deleted: Unrelated, group_deleted: Unrelated,
        backup: File, restore: (RolledBack, "repeat later changes"),
        link: Link::Copied, promotion: Promotion::Released, failback: Failback::TakenOver,
    }
    Limits {
        name: "limits",
        topic_deleted: Stays, group_deleted: Unrelated,
        backup: File, restore: (RolledBack, "repeat later changes"),
        link: Link::Copied, promotion: Promotion::Released, failback: Failback::TakenOver,
    }
    Revocations {
        name: "revoked certificates",
        topic_deleted: Unrelated, group_deleted: Unrelated,
        backup: File, restore: (RolledBack, "repeat later revocations, also those of removed nodes"),
        link: Link::Local, promotion: Promotion::Unaffected, failback: Failback::Stays,
    }
    Coordinators {
        name: "coordinator ids",
        topic_deleted: Unrelated, group_deleted: Unrelated,
        backup: File, restore: (RolledBack, "repeat later removals"),
        link: Link::Local, promotion: Promotion::Unaffected, failback: Failback::Stays,
    }
    BucketTopics {
        name: "pending deletions in a bucket",
        topic_deleted: Noted, group_deleted: Unrelated,
        backup: File, restore: (RolledBack, "the objects of topics that were deleted later stay"),
        link: Link::Local, promotion: Promotion::Unaffected, failback: Failback::Stays,
    }
    Links {
        name: "cluster links",
        topic_deleted: Noted, group_deleted: Noted,
        backup: File,
        restore: (RolledBack, "they are paused; repeat later promotions with `thalweg link promote --force` before you resume them"),
        link: Link::Noted, promotion: Promotion::Noted, failback: Failback::Noted,
    }
    Schemas {
        name: "schemas",
        topic_deleted: Stays, group_deleted: Unrelated,
        backup: File,
        restore: (RolledBack, "records with newer ones cannot be decoded until you import those; new schema ids skip ahead by at least a million"),
        link: Link::Copied, promotion: Promotion::Released, failback: Failback::TakenOver,
    }
    Topics {
        name: "topics and assignments",
        topic_deleted: Included, group_deleted: Unrelated,
        backup: FileAndCatalog { level: 0 },
        restore: (Newest, "a topic in no catalog is adopted from its logs, with unlimited retention"),
        link: Link::Copied, promotion: Promotion::Released, failback: Failback::TakenOver,
    }
    BrokerConfigs {
        name: "broker configuration",
        topic_deleted: Unrelated, group_deleted: Unrelated,
        backup: FileAndCatalog { level: 0 }, restore: (Newest, "changes of the last second may be lost"),
        link: Link::Local, promotion: Promotion::Unaffected, failback: Failback::Stays,
    }
    GroupConfigs {
        name: "group configuration",
        topic_deleted: Stays, group_deleted: Stays,
        backup: FileAndCatalog { level: thalweg_proto::LEVEL_OF_GROUP_CATALOG },
        restore: (Newest, "rolled back if the cluster ran below feature level 12"),
        link: Link::Copied, promotion: Promotion::Released, failback: Failback::TakenOver,
    }
    Brokers {
        name: "brokers",
        topic_deleted: Unrelated, group_deleted: Unrelated,
        backup: FileAndCatalog { level: 0 }, restore: (Newest, "repeat later cordons and drains"),
        link: Link::Local, promotion: Promotion::Unaffected, failback: Failback::Stays,
    }
    Members {
        name: "group members",
        topic_deleted: Stays, group_deleted: Prevents,
        backup: File, restore: (Dropped, "they join again"),
        link: Link::Local, promotion: Promotion::Unaffected, failback: Failback::Prevents,
    }
    StagedOffsets {
        name: "offsets of open transactions",
        topic_deleted: Stays, group_deleted: Included,
        backup: File, restore: (Dropped, "exactly-once applications repeat their input"),
        link: Link::Local, promotion: Promotion::Unaffected, failback: Failback::Prevents,
    }
    // A token may have been revoked since a backup, and a plan cancelled.
    Tokens {
        name: "join tokens",
        topic_deleted: Unrelated, group_deleted: Unrelated,
        backup: File, restore: (Dropped, "create new ones"),
        link: Link::Local, promotion: Promotion::Unaffected, failback: Failback::Stays,
    }
    Plan {
        name: "rebalance plan",
        topic_deleted: Stays, group_deleted: Unrelated,
        backup: File, restore: (Dropped, "start it again"),
        link: Link::Local, promotion: Promotion::Unaffected, failback: Failback::Stays,
    }
    // After a restore, the logs that a broker still has of such a topic may be what the operator wants back.
    DeletedTopics {
        name: "ids of deleted topics",
        topic_deleted: Noted, group_deleted: Unrelated,
        backup: File, restore: (Dropped, "a broker that missed a deletion keeps the logs as strays"),
        link: Link::Local, promotion: Promotion::Unaffected, failback: Failback::Stays,
    }
    RestorableTopics {
        name: "restorable topics",
        topic_deleted: Noted, group_deleted: Stays,
        backup: File, restore: (RolledBack, "its topics that were deleted later join them; the logs of newer ones become strays"),
        link: Link::Local, promotion: Promotion::Unaffected, failback: Failback::Stays,
    }
    Elections {
        name: "leaders",
        topic_deleted: Included, group_deleted: Unrelated,
        backup: File,
        restore: (Computed, "the furthest log leads; records are lost if all their in-sync replicas are lost or unreadable"),
        link: Link::Local, promotion: Promotion::Unaffected, failback: Failback::Noted,
    }
    Bucket {
        name: "uploaded offsets and bucket owner",
        topic_deleted: Included, group_deleted: Unrelated,
        backup: File,
        restore: (Computed, "unless the cluster only reads its bucket, tiered partitions serve once their leaders have checked it"),
        link: Link::Local, promotion: Promotion::Unaffected, failback: Failback::Noted,
    }
    Counters {
        name: "epochs and ids",
        topic_deleted: Unrelated, group_deleted: Unrelated,
        backup: File,
        restore: (Computed, "they jump to values that derive from this machine's clock, which must be correct"),
        link: Link::Noted, promotion: Promotion::Noted, failback: Failback::Stays,
    }
    Cluster {
        name: "cluster id and feature level",
        topic_deleted: Unrelated, group_deleted: Unrelated,
        backup: File, restore: (Computed, "the id stays, and the level returns to the highest that a catalog shows"),
        link: Link::Local, promotion: Promotion::Unaffected, failback: Failback::Stays,
    }
}

impl Registry {
    pub fn of(kind: &Kind) -> Registry {
        match kind {
            Kind::Offset(_) | Kind::OffsetRemoved(_) => Registry::Offsets,
            Kind::Group(_) | Kind::GroupRemoved(_) | Kind::ConsumerGroup(_) | Kind::ShareGroup(_) => Registry::Groups,
            Kind::SharePartition(_) => Registry::SharePartitions,
            Kind::TransactionalId(_) | Kind::TransactionalIdRemoved(_) | Kind::TransactionPartition(_) => {
                Registry::Transactions
            }
            Kind::ScramCredential(_) | Kind::DecoyKey(_) => Registry::Users,
            Kind::Acl(_) => Registry::Acls,
            Kind::Quota(_) => Registry::Quotas,
            Kind::Limit(_) => Registry::Limits,
            Kind::Revocation(_) => Registry::Revocations,
            Kind::Coordinator(_) => Registry::Coordinators,
            Kind::Topic(_) | Kind::TopicRemoved(_) | Kind::Partition(_) => Registry::Topics,
            Kind::Config(config) => match config.resource() {
                Resource::Topic => Registry::TopicConfigs,
                Resource::Broker => Registry::BrokerConfigs,
                Resource::Group => Registry::GroupConfigs,
            },
            Kind::Broker(_) | Kind::BrokerRemoved(_) => Registry::Brokers,
            Kind::ConsumerMember(_) | Kind::ConsumerSubscription(_) | Kind::ShareMember(_) => Registry::Members,
            Kind::StagedOffset(_) => Registry::StagedOffsets,
            Kind::Token(_) | Kind::TokenRemoved(_) => Registry::Tokens,
            Kind::Plan(_) | Kind::PlanRemoved(_) => Registry::Plan,
            Kind::AcceptedLoss(_) => Registry::Elections,
            Kind::ProducerIds(_) | Kind::NodeIds(_) | Kind::Recovery(_) => Registry::Counters,
            Kind::Cluster(_) | Kind::Feature(_) => Registry::Cluster,
            Kind::Streams(record) if matches!(record.part, Some(Part::Member(_))) => Registry::Members,
            Kind::Streams(_) => Registry::Groups,
            Kind::GroupPause(_) => Registry::Pauses,
            Kind::GroupActivity(_) => Registry::Activities,
            Kind::GroupReset(_) => Registry::Resets,
            Kind::GroupSubscription(_) => Registry::Subscriptions,
            Kind::AutomaticPlans(_) => Registry::Plan,
            Kind::BucketHead(_) | Kind::Bucket(_) => Registry::Bucket,
            Kind::Link(_)
            | Kind::LinkedTopic(_)
            | Kind::LinkedPartition(_)
            | Kind::LinkedGroup(_)
            | Kind::LinkedItem(_) => Registry::Links,
            Kind::SchemaEntry(_) => Registry::Schemas,
            Kind::SchemaHead(_) => Registry::Counters,
            Kind::BucketTopic(_) => Registry::BucketTopics,
            Kind::DeletedTopic(_) => Registry::DeletedTopics,
            Kind::Restorable(_) => Registry::RestorableTopics,
        }
    }
}
