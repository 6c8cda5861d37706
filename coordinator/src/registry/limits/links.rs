//! The limits on changes of cluster links. They equal those of the local requests with the same effect.

use thalweg_proto::v1::link_change::Kind;
use thalweg_proto::v1::linked_item_record::Item;
use thalweg_proto::v1::linked_partition_report::Kind as Report;
use thalweg_proto::v1::{CommitOffset, GroupCommit, LinkChange, LinkRecord, LinkedItemRecord};

use super::{
    ADMIN_BYTES_MAX, CHANGES_MAX, Checked, PARTITIONS_MAX, State, check_bytes, check_count, check_new_partitions,
    check_strings,
};

pub(super) fn check(change: &LinkChange) -> Checked {
    check_bytes(change, ADMIN_BYTES_MAX)?;
    let names = match &change.kind {
        Some(Kind::Create(link)) => return check_link(link),
        Some(Kind::Update(update)) => return update.before.iter().chain(&update.after).try_for_each(check_link),
        Some(Kind::FollowTopics(source)) => {
            check_count(source.topics.len(), CHANGES_MAX, "topics")?;
            check_ids(source.topics.iter().map(|topic| topic.source_topic_id.len()))?;
            let settings = source.topics.iter().flat_map(|topic| &topic.configs).flat_map(|(key, value)| [key, value]);
            return check_strings(source.topics.iter().flat_map(|topic| [&topic.name, &topic.failure]).chain(settings));
        }
        Some(Kind::FollowOffsets(source) | Kind::DeleteOffsets(source)) => {
            let offsets = || source.groups.iter().flat_map(|group| &group.offsets);
            check_count(offsets().count().max(source.groups.len()), PARTITIONS_MAX, "offsets")?;
            check_ids(offsets().map(|offset| offset.topic_id.len()))?;
            let subscriptions = source.groups.iter().flat_map(|group| &group.subscription);
            check_strings(subscriptions.flat_map(|one| one.names.iter().chain(&one.patterns)))?;
            return check_strings(
                source.groups.iter().map(|group| &group.group_id).chain(offsets().map(|one| &one.metadata)),
            );
        }
        Some(Kind::FollowItems(source)) => {
            check_count(source.acls.len().max(source.quotas.len()), CHANGES_MAX, "changes")?;
            check_strings(source.acls.iter().flat_map(|acl| [&acl.name, &acl.principal, &acl.host]))?;
            let quotas = source.quotas.iter();
            return check_strings(
                quotas.flat_map(|quota| quota.user.iter().chain(&quota.client_id).chain([&quota.key])),
            );
        }
        Some(Kind::FollowGroupSettings(source)) => {
            check_count(source.settings.len(), CHANGES_MAX, "changes")?;
            return check_strings(source.settings.iter().flat_map(|one| one.value.iter().chain([&one.name, &one.key])));
        }
        Some(Kind::FollowLimits(source)) => {
            check_count(source.limits.len(), CHANGES_MAX, "changes")?;
            return check_strings(source.limits.iter().flat_map(|one| one.prefixes.iter().chain([&one.name])));
        }
        Some(Kind::FollowPauses(source)) => {
            let pauses = || source.groups.iter().filter_map(|group| group.pause.as_ref());
            let topics = || pauses().flat_map(|pause| &pause.topics);
            check_count(source.groups.len(), PARTITIONS_MAX, "groups")?;
            check_count(topics().map(|topic| topic.partitions.len().max(1)).sum(), PARTITIONS_MAX, "partitions")?;
            check_strings(source.groups.iter().map(|group| &group.group_id))?;
            return check_strings(pauses().map(|pause| &pause.user).chain(topics().map(|topic| &topic.name)));
        }
        Some(Kind::NoteMissing(changes)) => {
            check_count(changes.added.len().max(changes.removed.len()), CHANGES_MAX, "changes")?;
            let items = changes.added.iter().chain(&changes.removed);
            return check_strings(items.flat_map(|one| [&one.topic, &one.kind, &one.subject, &one.text]));
        }
        Some(Kind::Report(reports)) => {
            check_count(reports.reports.len(), PARTITIONS_MAX, "partitions")?;
            check_ids(reports.reports.iter().map(|report| report.topic_id.len()))?;
            return check_strings(reports.reports.iter().filter_map(|report| match &report.kind {
                Some(Report::Failure(failure)) => Some(failure),
                _ => None,
            }));
        }
        Some(Kind::Hold(hold)) => {
            check_count(hold.topics.len().max(hold.groups.len()), PARTITIONS_MAX, "topics or groups")?;
            check_ids(
                hold.topics
                    .iter()
                    .flat_map(|topic| [topic.link_id.len(), topic.topic_id.len(), topic.source_topic_id.len()]),
            )?;
            check_count(hold.items.len(), CHANGES_MAX, "changes")?;
            for item in &hold.items {
                check_item(item)?;
            }
            check_strings(hold.topics.iter().map(|topic| &topic.source_term))?;
            let settings = hold.topics.iter().flat_map(|topic| &topic.configs).flat_map(|(key, value)| [key, value]);
            return check_strings(
                hold.topics.iter().flat_map(|topic| [&topic.name, &topic.failure]).chain(&hold.groups).chain(settings),
            );
        }
        Some(Kind::Rewind(rewind)) => {
            check_ids([rewind.topic_id.len()])?;
            return check_count(rewind.partitions.len(), PARTITIONS_MAX, "partitions");
        }
        Some(Kind::Promote(promotion)) => &promotion.names,
        Some(Kind::Retry(topics) | Kind::StopCopying(topics) | Kind::CancelPromotion(topics)) => &topics.names,
        Some(Kind::Remove(_) | Kind::ListHeld(_)) | None => return Ok(()),
    };
    check_count(names.len(), PARTITIONS_MAX, "topics")?;
    check_strings(names)
}

fn check_link(link: &LinkRecord) -> Checked {
    check_ids([link.link_id.len()])?;
    let lists = [&link.bootstrap, &link.topics, &link.excluded_topics, &link.groups];
    check_strings(lists.into_iter().flatten().chain([&link.name, &link.source_cluster_id, &link.schema_registry_url]))
}

fn check_item(item: &LinkedItemRecord) -> Checked {
    check_ids([item.link_id.len()])?;
    match &item.item {
        Some(Item::Acl(acl)) => check_strings([&acl.name, &acl.principal, &acl.host]),
        Some(Item::Quota(quota)) => check_strings(quota.user.iter().chain(&quota.client_id).chain([&quota.key])),
        Some(Item::GroupSetting(one)) => check_strings(one.value.iter().chain([&one.name, &one.key])),
        Some(Item::Missing(one)) => check_strings([&one.topic, &one.kind, &one.subject, &one.text]),
        Some(Item::DeletedGroup(name) | Item::Limit(name)) => check_strings([name]),
        None => Ok(()),
    }
}

fn check_ids(lengths: impl IntoIterator<Item = usize>) -> Checked {
    check_count(lengths.into_iter().max().unwrap_or(0), 16, "bytes for an id")
}

/// The limits that depend on what the registries hold.
pub(crate) fn check_room(state: &State, change: &LinkChange) -> Checked {
    let mut after = state.usage();
    match &change.kind {
        Some(Kind::FollowTopics(source)) => {
            let added = source.topics.iter().map(|topic| {
                let stored = state.topic(&topic.name).map_or(0, |stored| state.partitions_of(stored.id).count());
                usize::try_from(topic.partition_count).unwrap_or(0).saturating_sub(stored)
            });
            check_new_partitions(added, change.partitions_max)?;
            for topic in source.topics.iter().filter(|topic| state.topic(&topic.name).is_none()) {
                after = topic.configs.iter().fold(after, |sum, (key, value)| sum.with_setting(&topic.name, key, value));
            }
        }
        Some(Kind::FollowOffsets(source)) => {
            for group in &source.groups {
                if state.group(&group.group_id).is_none() && !group.is_share_group {
                    after = after.with_group(&group.group_id);
                }
                let with_metadata = group.offsets.iter().filter(|offset| !offset.metadata.is_empty());
                let offsets = with_metadata.filter_map(|offset| {
                    let topic = state.topic_name(crate::registry::state::topic_id(&offset.topic_id).ok()?)?.to_owned();
                    Some(CommitOffset {
                        topic,
                        partition: offset.partition,
                        metadata: offset.metadata.clone(),
                        ..Default::default()
                    })
                });
                let commit =
                    GroupCommit { group_id: group.group_id.clone(), offsets: offsets.collect(), ..Default::default() };
                state.usage().check_metadata(state, &commit)?;
            }
        }
        Some(Kind::FollowGroupSettings(source)) => {
            let added = source.settings.iter().filter_map(|one| Some((one, one.value.as_ref()?)));
            after = added.fold(after, |sum, (one, value)| sum.with_setting(&one.name, &one.key, value));
        }
        _ => {}
    }
    state.usage().check(after)
}
