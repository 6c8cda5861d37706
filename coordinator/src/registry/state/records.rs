//! The state as records, for backups and for the feed's image.

use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::restorable_record::Part;
use thalweg_proto::v1::{
    ClusterRecord, ConfigRecord, FeatureRecord, NodeIdsRecord, PlanRecord, ProducerIdsRecord, Record, RevocationRecord,
};

use super::State;

impl State {
    /// Every record that the state consists of, in a fixed order. Replaying them into an empty state gives an equal one.
    pub fn all_records(&self) -> impl Iterator<Item = Record> {
        self.selected_records(true)
    }

    /// The records for which [`is_for_brokers`] holds, without a walk over the others.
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
            subscriptions,
            pauses,
            resets,
            activity,
            limits,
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
            restorable,
            tiering,
            links,
            schemas,
            configs: _,
            subscribers: _,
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
            .chain(subscriptions.records())
            .chain(pauses.records())
            .chain(resets.records())
            .chain(activity.records())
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
            .chain(pauses.fed_records().take_while(move |_| !with_unfed))
            .chain(plan.iter().map(|plan| Kind::Plan(PlanRecord::clone(plan))))
            .chain((!automatic_plans.plans.is_empty()).then(|| Kind::AutomaticPlans(automatic_plans.as_ref().clone())))
            .chain(after_plan.take_while(move |_| with_unfed))
            .chain(security.records())
            .chain(limits.iter().cloned().map(Kind::Limit))
            .chain(deleted_topics.records())
            .chain(restorable.records(with_unfed))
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

/// Whether brokers keep records of this kind.
pub fn is_for_brokers(record: &Record) -> bool {
    match &record.kind {
        Some(Kind::GroupPause(pause)) => pause.is_fed,
        Some(Kind::Restorable(record)) => matches!(record.part, Some(Part::Topic(_))),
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
            | Kind::Limit(_)
            | Kind::ScramCredential(_)
            | Kind::DecoyKey(_)
            | Kind::Revocation(_)
            | Kind::Config(_)
            | Kind::Plan(_)
            | Kind::PlanRemoved(_)
            | Kind::AutomaticPlans(_)
            | Kind::DeletedTopic(_)
            | Kind::BucketHead(_)
            | Kind::Bucket(_)
            | Kind::BucketTopic(_)
            | Kind::Link(_)
            | Kind::LinkedTopic(_)
            | Kind::LinkedPartition(_)
            | Kind::LinkedItem(_),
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
            | Kind::GroupSubscription(_)
            | Kind::Streams(_)
            | Kind::GroupReset(_)
            | Kind::GroupActivity(_)
            | Kind::LinkedGroup(_)
            | Kind::SchemaEntry(_)
            | Kind::SchemaHead(_)
            | Kind::NodeIds(_),
        )
        | None => false,
    }
}
