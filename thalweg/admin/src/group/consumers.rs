//! The groups that read a topic.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::StreamExt;
use serde::Serialize;
use thalweg_client::admin::{GroupKind, GroupListing, GroupMember};
use thalweg_client::consumer::topic_partition;
use thalweg_client::{Client, ErrorCode, Isolation, OffsetSpec};
use thalweg_model::acl::ResourceType;
use tokio::time::{Instant, timeout_at};

use super::ListingView;
use super::lag::Lag;
use super::progress::Progress;
use crate::Notes;
use crate::acl::with_right;
use crate::failure::Failure;
use crate::gaps::Gaps;

/// A group with an offset in the topic, or with a member that subscribes to it. The figures cover only that topic.
pub struct TopicConsumer {
    pub group: GroupListing,
    pub member_count: usize,
    /// `None` without an offset or an assigned partition.
    pub lag: Option<i64>,
    pub time_lag_ms: Option<i64>,
    pub is_from_log_start: bool,
    pub deleted_count: i64,
    /// The figures lack a partition for which no leader has answered.
    pub is_incomplete: bool,
}

impl TopicConsumer {
    pub fn view(&self) -> TopicConsumerView<'_> {
        TopicConsumerView {
            group: ListingView::of(&self.group),
            members: self.member_count,
            lag: self.lag,
            time_lag_ms: self.time_lag_ms,
            lag_from_log_start: self.is_from_log_start,
            deleted_unread: self.deleted_count,
            lag_incomplete: self.is_incomplete,
        }
    }
}

#[derive(Serialize)]
pub struct TopicConsumerView<'a> {
    #[serde(flatten)]
    pub group: ListingView<'a>,
    pub members: usize,
    pub lag: Option<i64>,
    pub time_lag_ms: Option<i64>,
    pub lag_from_log_start: bool,
    pub deleted_unread: i64,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lag_incomplete: bool,
}

/// Sorted by id. Kafka's protocol has no index by topic, so this asks about each group, for at most `time_max`.
pub async fn of_topic(
    client: &Client,
    topic: &str,
    time_max: Duration,
    gaps: &mut Gaps,
    notes: &mut Notes,
) -> Result<Vec<TopicConsumer>, Failure> {
    let deadline = Instant::now() + time_max;
    let info = client.admin().topic(topic).await?;
    let mut groups = gaps.groups(&client.admin()).await?;
    // Describe on the cluster lists groups that the user may not describe.
    let ids = groups.iter().map(|group| group.group_id.clone());
    let (visible, listed_count) =
        (with_right(&client.admin(), "describe", ResourceType::Group, ids).await?, groups.len());
    groups.retain(|group| visible.contains(&group.group_id));
    let hidden = "groups that you may not describe are left out";
    let mut all_notes = BTreeSet::from_iter((groups.len() < listed_count).then(|| hidden.to_owned()));

    // Find the missing partitions first, or each group would wait for them.
    let partitions = info.partitions.iter().map(|one| topic_partition(topic, one.index)).collect::<Result<_, _>>()?;
    gaps.offsets(client, &partitions, OffsetSpec::Latest, Isolation::ReadUncommitted).await?;
    let known = gaps.clone();
    gaps.partitions.clear();

    let (mut left_count, mut found) = (groups.len(), BTreeMap::new());
    let examinations = futures_util::stream::iter(groups).map(|group| examine(client, topic, group, known.clone()));
    let mut results = examinations.buffer_unordered(GROUPS_AT_ONCE);
    while let Ok(Some(result)) = timeout_at(deadline, results.next()).await {
        left_count -= 1;
        match result {
            Ok(None) => {}
            Ok(Some((consumer, own))) => {
                gaps.partitions.extend(own.partitions);
                found.insert(consumer.group.group_id.clone(), consumer);
            }
            Err(failure) if failure.error_code() == Some(ErrorCode::GroupIdNotFound) => {}
            Err(failure) if failure.error_code() == Some(ErrorCode::GroupAuthorizationFailed) => {
                all_notes.insert(hidden.to_owned());
            }
            Err(failure) => return Err(failure),
        }
    }
    notes.extend(all_notes);
    if left_count > 0 {
        notes.push(format!("{left_count} group(s) were not examined within {} s", time_max.as_secs()));
    }
    Ok(found.into_values().collect())
}

async fn examine(
    client: &Client,
    topic: &str,
    group: GroupListing,
    mut gaps: Gaps,
) -> Result<Option<(TopicConsumer, Gaps)>, Failure> {
    let admin = client.admin();
    let kind = if group.kind == GroupKind::Share.name() { GroupKind::Share } else { GroupKind::Consumer };
    let mut progress = Progress::stored(&admin, &group.group_id, kind).await?;
    progress.retain_topic(topic);
    let members = match group.state.as_str() {
        "Empty" => Vec::new(),
        _ => admin.describe_group(&group.group_id).await?.members,
    };
    let reads_topic = |member: &&GroupMember| {
        member.subscription.iter().flatten().any(|name| name == topic)
            || member.assignment.iter().flatten().any(|(name, _)| name == topic)
    };
    let member_count = members.iter().filter(reads_topic).count();
    if member_count == 0 && progress.committed.is_empty() {
        return Ok(None);
    }
    let assigned =
        members.iter().filter(|_| kind != GroupKind::Share).filter_map(|one| one.assignment.as_ref()?.get(topic));
    let assigned = assigned.flatten().map(|index| topic_partition(topic, *index)).collect::<Result<_, _>>()?;
    progress.read_logs(client, assigned, &mut gaps).await?;
    gaps.partitions.retain(|tp, _| progress.lags.contains_key(tp));

    let is_incomplete = !gaps.partitions.is_empty();
    let lag = progress.lags.values().filter_map(|lag| lag.records).reduce(i64::saturating_add);
    let time_lag_ms = progress.lags.values().filter_map(|lag| lag.ms).max();
    let is_from_log_start = progress.lags.values().any(Lag::lacks_offset);
    let deleted_count = progress.lags.values().map(|lag| lag.deleted_count).sum();
    Ok(Some((
        TopicConsumer { group, member_count, lag, time_lag_ms, is_from_log_start, deleted_count, is_incomplete },
        gaps,
    )))
}

const GROUPS_AT_ONCE: usize = 8;
