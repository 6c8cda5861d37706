//! The state as records, for backups and for the feed's image.

use thalweg_proto::extension::ExtendedRecord;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{
    ClusterRecord, ConfigRecord, FeatureRecord, NodeIdsRecord, PlanRecord, ProducerIdsRecord, Record, RevocationRecord,
};

use super::State;

impl State {
    /// Every record that the state consists of, in a fixed order. Replaying them into an empty state gives an equal one.
    pub fn records(&self) -> impl Iterator<Item = Record> {
        self.selected_records(true)
    }

    /// The records for which [`is_fed`] holds, without a walk over the others.
    pub(crate) fn fed_records(&self) -> impl Iterator<Item = Record> {
        self.selected_records(false)
    }

    fn selected_records(&self, with_unfed: bool) -> impl Iterator<Item = Record> {
        // Without `..`, so that a new table cannot be missing from snapshots and backups.
        let State {
            cluster_id,
            features,
            brokers,
            topics,
            partitions,
            groups,
            consumers,
            streams,
            offsets,
            next_producer_id,
            coordinators,
            plan,
            automatic_plans,
            tokens,
            revocations,
            node_ids,
            recovery,
            shares,
            transactions,
            security,
            deleted_topics,
            tiering,
            links,
            schemas,
            configs: _,
            usage: _,
        } = self;
        let cluster = cluster_id.iter().map(|id| Kind::Cluster(ClusterRecord { cluster_id: id.clone() }));
        let features =
            features.iter().map(|(name, level)| Kind::Feature(FeatureRecord { name: name.clone(), level: *level }));
        let ids = (*next_producer_id > 0)
            .then_some(Kind::ProducerIds(ProducerIdsRecord { next_producer_id: *next_producer_id }));
        let before_plan = ids
            .into_iter()
            .chain(groups.values().cloned().map(Kind::Group))
            .chain(consumers.records())
            .chain(streams.records())
            .chain(offsets.records())
            .chain(coordinators.values().cloned().map(Kind::Coordinator));
        let after_plan = (tokens.values().cloned().map(Kind::Token))
            .chain((*node_ids != NodeIdsRecord::default()).then_some(Kind::NodeIds(*node_ids)))
            .chain(recovery.iter().cloned().map(Kind::Recovery))
            .chain(shares.records())
            .chain(transactions.records());
        cluster
            .chain(features)
            .chain(brokers.values().cloned().map(Kind::Broker))
            .chain(topics.records())
            .chain(partitions.records())
            .chain(self.config_records())
            .chain(before_plan.take_while(move |_| with_unfed))
            .chain(plan.iter().map(|plan| Kind::Plan(PlanRecord::clone(plan))))
            .chain(
                (!automatic_plans.plans.is_empty())
                    .then(|| ExtendedRecord::AutomaticPlans(automatic_plans.as_ref().clone()).into_kind()),
            )
            .chain(after_plan.take_while(move |_| with_unfed))
            .chain(security.records())
            .chain(deleted_topics.records())
            .chain(tiering.records())
            .chain(links.fed_records())
            .chain(links.group_records().take_while(move |_| with_unfed))
            .chain(with_unfed.then(|| schemas.records()).into_iter().flatten())
            .chain(revocations.iter().map(|(role, until_ms)| {
                Kind::Revocation(RevocationRecord { role: role.clone(), enrolled_until_ms: *until_ms })
            }))
            .map(|kind| Record { kind: Some(kind) })
    }

    pub(in crate::registry) fn config_records(&self) -> impl Iterator<Item = Kind> {
        self.configs.iter().flat_map(|((resource, name), values)| {
            values.iter().map(move |(key, value)| {
                Kind::Config(ConfigRecord {
                    resource: *resource,
                    name: name.clone(),
                    key: key.clone(),
                    value: Some(value.clone()),
                })
            })
        })
    }
}

/// Whether brokers keep records of this kind (the F marks of record.proto).
pub fn is_fed(record: &Record) -> bool {
    if let Some(extended) = record.kind.as_ref().and_then(ExtendedRecord::of) {
        return match extended {
            ExtendedRecord::Streams(_) => false,
            ExtendedRecord::AutomaticPlans(_) => true,
            ExtendedRecord::Link(_)
            | ExtendedRecord::LinkedTopic(_)
            | ExtendedRecord::LinkedPartition(_)
            | ExtendedRecord::LinkedItem(_) => true,
            ExtendedRecord::LinkedGroup(_) | ExtendedRecord::SchemaEntry(_) | ExtendedRecord::SchemaHead(_) => false,
            ExtendedRecord::BucketHead(_)
            | ExtendedRecord::Bucket(_)
            | ExtendedRecord::BucketTopic(_)
            | ExtendedRecord::DeletedTopic(_) => true,
        };
    }
    match &record.kind {
        Some(
            Kind::Cluster(_)
            | Kind::Feature(_)
            | Kind::Broker(_)
            | Kind::BrokerRemoved(_)
            | Kind::Topic(_)
            | Kind::TopicRemoved(_)
            | Kind::Partition(_)
            | Kind::AcceptedLoss(_)
            | Kind::Acl(_)
            | Kind::Quota(_)
            | Kind::ScramCredential(_)
            | Kind::DecoyKey(_)
            | Kind::Revocation(_)
            | Kind::Config(_)
            | Kind::Plan(_)
            | Kind::PlanRemoved(_),
        ) => true,
        Some(
            Kind::ProducerIds(_)
            | Kind::Group(_)
            | Kind::GroupRemoved(_)
            | Kind::ConsumerGroup(_)
            | Kind::ConsumerMember(_)
            | Kind::ConsumerSubscription(_)
            | Kind::Offset(_)
            | Kind::OffsetRemoved(_)
            | Kind::Coordinator(_)
            | Kind::Token(_)
            | Kind::TokenRemoved(_)
            | Kind::TransactionalId(_)
            | Kind::TransactionalIdRemoved(_)
            | Kind::TransactionPartition(_)
            | Kind::ShareGroup(_)
            | Kind::ShareMember(_)
            | Kind::SharePartition(_)
            | Kind::StagedOffset(_)
            | Kind::Recovery(_)
            | Kind::NodeIds(_),
        )
        | None => false,
    }
}
