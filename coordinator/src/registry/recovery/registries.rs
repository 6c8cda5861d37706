//! What a recovery does with each registry, and how the prompt explains that to the operator.
//!
//! A new kind of record does not compile until it has an arm in [`Registry::of`] and in [`super::reset`], and a new table does not
//! until [`State::all_records`] puts it into backups. The tests then check that a restore does what the registry's [`Origin`] says,
//! and that docs/reference/recovery.md has a row for it.

use std::collections::BTreeSet;

use thalweg_model::collect::CollectTree;
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::streams_record::Part;

use crate::registry::state::State;
use crate::registry::tiering::recovery::takeover_warning;

/// Where a registry's contents come from after a recovery. The *source* is the backup or the survivor's store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The source. Later changes are rolled back.
    Source,
    /// The newest catalog of the brokers, if it is newer than the source and of at least this level. Otherwise the source.
    Catalog { level: u32 },
    /// The registry starts empty.
    Dropped,
    /// The recovery raises or recomputes the source's values.
    Derived,
}

macro_rules! registries {
    ($($registry:ident: $name:literal, $origin:expr, $consequence:literal;)*) => {
        /// Records that a recovery treats alike.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum Registry {
            $($registry,)*
        }

        impl Registry {
            pub(crate) const ALL: &[Registry] = &[$(Registry::$registry,)*];

            /// As in the prompt and in the table of docs/reference/recovery.md.
            pub(crate) fn name(self) -> &'static str {
                match self { $(Registry::$registry => $name,)* }
            }

            pub(crate) fn origin(self) -> Origin {
                match self { $(Registry::$registry => $origin,)* }
            }

            /// What the operator or the clients will notice.
            fn consequence(self) -> &'static str {
                match self { $(Registry::$registry => $consequence,)* }
            }
        }
    };
}

registries! {
    Offsets: "committed offsets", Origin::Source,
        "consumers read later records again; newer groups use auto.offset.reset";
    Groups: "groups", Origin::Source,
        "newer ones start anew, deleted ones return, and later pauses and resumes are undone";
    SharePartitions: "progress of share groups", Origin::Source,
        "later acknowledgements are lost; newer subscriptions use share.auto.offset.reset";
    Transactions: "transactions", Origin::Source,
        "undecided ones abort, so a commit in progress can be torn";
    Users: "users and passwords", Origin::Source,
        "repeat later changes; `thalweg security reset-password` needs no login";
    Acls: "ACLs", Origin::Source,
        "repeat later changes, or revoked permissions apply again";
    Quotas: "quotas", Origin::Source,
        "repeat later changes";
    Limits: "limits", Origin::Source,
        "repeat later changes";
    Revocations: "revoked certificates", Origin::Source,
        "repeat later revocations, also those of removed nodes";
    Coordinators: "coordinator ids", Origin::Source,
        "repeat later removals";
    BucketTopics: "pending deletions in a bucket", Origin::Source,
        "the objects of topics that were deleted later stay";
    Links: "cluster links", Origin::Source,
        "they are paused; repeat later promotions with `thalweg link promote --force` before you resume them";
    Schemas: "schemas", Origin::Source,
        "records with newer ones cannot be decoded until you import those; new schema ids skip ahead by at least a million";
    Topics: "topics and assignments", Origin::Catalog { level: 0 },
        "a topic in no catalog is adopted from its logs, with unlimited retention";
    Configs: "topic and broker configuration", Origin::Catalog { level: 0 },
        "changes of the last second may be lost";
    GroupConfigs: "group configuration", Origin::Catalog { level: thalweg_proto::LEVEL_OF_GROUP_CATALOG },
        "rolled back if the cluster ran below feature level 12";
    Brokers: "brokers", Origin::Catalog { level: 0 },
        "repeat later cordons and drains";
    Members: "group members", Origin::Dropped,
        "they join again";
    StagedOffsets: "offsets of open transactions", Origin::Dropped,
        "exactly-once applications repeat their input";
    Tokens: "join tokens", Origin::Dropped,
        "create new ones";
    Plan: "rebalance plan", Origin::Dropped,
        "start it again";
    DeletedTopics: "ids of deleted topics", Origin::Dropped,
        "a broker that missed a deletion keeps the logs as strays";
    Elections: "leaders", Origin::Derived,
        "the furthest log leads; records are lost if all their in-sync replicas are lost or unreadable";
    Bucket: "uploaded offsets and bucket owner", Origin::Derived,
        "unless the cluster only reads its bucket, tiered partitions serve once their leaders have checked it";
    Counters: "epochs and ids", Origin::Derived,
        "they jump to values that derive from this machine's clock, which must be correct";
    Cluster: "cluster id and feature level", Origin::Derived,
        "the id stays, and the level returns to the highest that a catalog shows";
}

impl Registry {
    pub(crate) fn of(kind: &Kind) -> Registry {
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
                Resource::Topic | Resource::Broker => Registry::Configs,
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
            Kind::Streams(_) | Kind::GroupPause(_) | Kind::GroupReset(_) => Registry::Groups,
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
        }
    }

    /// Whether a catalog that was written at this level holds the whole registry.
    pub(crate) fn is_in_catalog(self, catalog_level: u32) -> bool {
        matches!(self.origin(), Origin::Catalog { level } if level <= catalog_level)
    }
}

/// One line for each registry, under a heading for each origin.
pub(crate) fn describe(source: &State) -> Vec<String> {
    let held: BTreeSet<Registry> =
        source.all_records().filter_map(|record| Some(Registry::of(&record.kind?))).collect_tree();
    let mut sections: Vec<(&str, Vec<String>)> = Vec::new();
    for &registry in Registry::ALL {
        let (heading, is_lost) = match registry.origin() {
            Origin::Source => ("Rolled back to that point:", !held.contains(&registry)),
            Origin::Catalog { .. } => ("Taken from the brokers' catalogs, where those are newer:", false),
            Origin::Dropped => ("Dropped:", false),
            Origin::Derived => ("Computed anew:", false),
        };
        let remark = if is_lost { " (none will be left)" } else { "" };
        let line = format!("  - {}{remark}: {}", registry.name(), registry.consequence());
        match sections.iter_mut().find(|(known, _)| *known == heading) {
            Some((_, lines)) => lines.push(line),
            None => sections.push((heading, vec![line])),
        }
    }
    let lines = sections.into_iter().flat_map(|(heading, lines)| std::iter::once(heading.to_owned()).chain(lines));
    lines.chain(takeover_warning(source)).collect()
}
