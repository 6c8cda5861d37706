//! Reads a source's groups and their offsets. Each call makes one attempt, and a broker that fails delays no other.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_client::admin::GroupListing;
use thalweg_client::raw::Connection;
use thalweg_client::{Client, ClientError, Result};
use thalweg_inspect::pause::Pause;
use thalweg_inspect::typed;
use thalweg_model::{ErrorCode, NodeId};
use thalweg_wire::messages::describe_share_group_offsets::DescribeShareGroupOffsetsRequestGroup;
use thalweg_wire::messages::offset_fetch::OffsetFetchRequestGroup;
use thalweg_wire::messages::{
    DescribeShareGroupOffsetsRequest, FindCoordinatorRequest, ListGroupsRequest, OffsetFetchRequest,
};

/// A committed offset, or the start offset of a share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupOffset {
    pub topic: String,
    pub partition: i32,
    /// `None` while a transaction holds the offset, or the partition has another error.
    pub offset: Option<i64>,
    pub metadata: String,
    /// A share group's unfinished records, if the source tells.
    pub lag: Option<i64>,
    /// A share group's failed records, as in the response.
    pub failures: Vec<u8>,
}

/// A group as of one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupPositions {
    pub offsets: Vec<GroupOffset>,
    /// `None` unless the source reports it. Kafka does not.
    pub subscription: Option<Subscription>,
}

/// What a group's members subscribe to, or its last ones did. The topics need not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscription {
    pub names: Vec<String>,
    pub patterns: Vec<String>,
}

type Offsets = BTreeMap<String, Result<GroupPositions>>;

/// The groups that these brokers list, and the error of one that lists none.
pub async fn list_groups(client: &Client, brokers: &[NodeId]) -> (Vec<GroupListing>, Option<ClientError>) {
    let (mut groups, mut failure) = (Vec::new(), None);
    let calls: Vec<_> = brokers.iter().map(|broker| groups_of(client, *broker)).collect();
    for listed in join_all(calls).await {
        match listed {
            Ok(listed) => groups.extend(listed),
            Err(error) => failure = Some(error),
        }
    }
    // Brokers that do not reach each other may list the same group.
    groups.sort_by(|a, b| a.group_id.cmp(&b.group_id));
    groups.dedup_by(|a, b| a.group_id == b.group_id);
    (groups, failure)
}

async fn groups_of(client: &Client, coordinator: NodeId) -> Result<Vec<GroupListing>> {
    let response = client.call_broker(coordinator, &ListGroupsRequest::default()).await?;
    ClientError::check(response.error_code, || format!("ListGroups on broker {coordinator}"), None)?;
    let listings = response.groups.into_iter().map(|group| GroupListing {
        group_id: group.group_id,
        protocol_type: group.protocol_type,
        state: group.group_state,
        kind: group.group_type,
        coordinator,
    });
    Ok(listings.collect())
}

/// A listing with which to ask for the offsets of a group that no broker lists. `broker` names its coordinator.
///
/// # Errors
/// The group has no coordinator now, or the source denies Describe on it (30).
pub async fn unlisted_group(client: &Client, broker: NodeId, id: &str, is_share: bool) -> Result<GroupListing> {
    let request = FindCoordinatorRequest { key: id.to_owned(), ..Default::default() };
    let connection = client.shared_connection(broker).await?;
    let response = connection.call_at_most(&request, VERSION_WITH_ONE_KEY, Duration::ZERO).await?;
    ClientError::check(response.error_code, || "FindCoordinator".to_owned(), None)?;
    Ok(GroupListing {
        group_id: id.to_owned(),
        protocol_type: String::new(),
        state: String::new(),
        kind: if is_share { "share" } else { "" }.to_owned(),
        coordinator: NodeId(response.node_id),
    })
}

/// The pause of each paused group that the login may describe, and the number of all its groups. Kafka has no pauses.
///
/// # Errors
/// The source's coordinators do not respond.
pub async fn pauses(client: &Client) -> Result<(BTreeMap<String, Pause>, usize)> {
    let groups = match client.admin().inspect_any::<typed::Diagnoses>("", "the pauses of groups").await {
        Err(ClientError::UnsupportedApi { .. }) => Vec::new(),
        Err(error) if error.code() == Some(ErrorCode::InvalidRequest) => Vec::new(),
        diagnoses => diagnoses?.groups,
    };
    let count = groups.len();
    Ok((groups.into_iter().filter_map(|one| Some((one.group, one.pause?))).collect(), count))
}

pub fn is_share_group(group: &GroupListing) -> bool {
    group.kind.eq_ignore_ascii_case("share")
}

/// The offsets of each group, read with `require_stable` where the source has it (Kafka 2.5).
pub async fn group_offsets(client: &Client, groups: &[GroupListing]) -> Offsets {
    let mut batches: BTreeMap<(NodeId, bool), Vec<&str>> = BTreeMap::new();
    for group in groups {
        batches.entry((group.coordinator, is_share_group(group))).or_default().push(&group.group_id);
    }
    let calls: Vec<_> =
        batches.iter().map(|((node, is_share), ids)| offsets_at(client, *node, *is_share, ids)).collect();
    join_all(calls).await.into_iter().flatten().collect()
}

async fn offsets_at(client: &Client, coordinator: NodeId, is_share: bool, ids: &[&str]) -> Offsets {
    let mut found = Offsets::new();
    let read = async {
        let connection = client.shared_connection(coordinator).await?;
        let has_batches = is_share || connection.version_of::<OffsetFetchRequest>(VERSION_WITH_NAMES)? >= 8;
        for ids in ids.chunks(if has_batches { GROUPS_PER_REQUEST } else { 1 }) {
            let offsets =
                if is_share { start_offsets(&connection, ids).await } else { committed(&connection, ids).await };
            found.extend(offsets?);
        }
        Ok::<(), ClientError>(())
    };
    let error = read.await.err().unwrap_or_else(|| {
        ClientError::from_code(ErrorCode::CoordinatorNotAvailable.code(), format!("broker {coordinator}"), None)
    });
    let result = |id: &&str| ((*id).to_owned(), found.remove(*id).unwrap_or_else(|| Err(error.clone())));
    ids.iter().map(result).collect()
}

/// Below version 8, `ids` has one group.
async fn committed(connection: &Connection, ids: &[&str]) -> Result<Offsets> {
    let group = |id: &&str| OffsetFetchRequestGroup {
        group_id: (*id).to_owned(),
        topics: None,
        wants_subscription: true,
        ..Default::default()
    };
    let version = connection.version_of::<OffsetFetchRequest>(VERSION_WITH_NAMES)?;
    let first = ids.first().copied().unwrap_or_default().to_owned();
    let request = OffsetFetchRequest {
        group_id: first.clone(),
        topics: None,
        groups: ids.iter().map(group).collect(),
        require_stable: version >= 7,
    };
    let response = connection.call_at_most(&request, version, Duration::ZERO).await?;
    let checked = |code| ClientError::check(code, || "OffsetFetch".to_owned(), None);
    if version < 8 {
        let offsets = response.topics.iter().flat_map(|topic| {
            topic.partitions.iter().filter_map(|one| {
                offset(&topic.name, one.partition_index, one.error_code, one.committed_offset, one.metadata.as_deref())
            })
        });
        let positions = GroupPositions { offsets: offsets.collect(), subscription: None };
        return Ok(Offsets::from([(first, checked(response.error_code).map(|()| positions))]));
    }
    let groups = response.groups.into_iter().map(|group| {
        let offsets = group.topics.iter().flat_map(|topic| {
            topic.partitions.iter().filter_map(|one| {
                offset(&topic.name, one.partition_index, one.error_code, one.committed_offset, one.metadata.as_deref())
            })
        });
        let subscription = Subscription { names: group.subscribed_names, patterns: group.subscribed_patterns };
        let positions = GroupPositions {
            offsets: offsets.collect(),
            subscription: group.reports_subscription.then_some(subscription),
        };
        (group.group_id, checked(group.error_code).map(|()| positions))
    });
    Ok(groups.collect())
}

async fn start_offsets(connection: &Connection, ids: &[&str]) -> Result<Offsets> {
    let group = |id: &&str| DescribeShareGroupOffsetsRequestGroup { group_id: (*id).to_owned(), topics: None };
    let request = DescribeShareGroupOffsetsRequest { groups: ids.iter().map(group).collect(), wants_failures: true };
    let groups = connection.call(&request, Duration::ZERO).await?.groups.into_iter().map(|group| {
        let offsets = group.topics.iter().flat_map(|topic| {
            let partitions = topic.partitions.iter();
            partitions.filter_map(|one| {
                let start = offset(&topic.topic_name, one.partition_index, one.error_code, one.start_offset, None)?;
                Some(GroupOffset {
                    lag: Some(one.lag).filter(|lag| *lag >= 0),
                    failures: one.failures.to_vec(),
                    ..start
                })
            })
        });
        let checked = ClientError::check(group.error_code, || "DescribeShareGroupOffsets".to_owned(), None);
        let offsets = checked.map(|()| GroupPositions { offsets: offsets.collect(), subscription: None });
        (group.group_id, offsets)
    });
    Ok(groups.collect())
}

/// `None` if the group has no offset there.
fn offset(topic: &str, partition: i32, error_code: i16, offset: i64, metadata: Option<&str>) -> Option<GroupOffset> {
    (error_code != 0 || offset >= 0).then(|| GroupOffset {
        topic: topic.to_owned(),
        partition,
        offset: (error_code == 0).then_some(offset),
        metadata: metadata.unwrap_or_default().to_owned(),
        lag: None,
        failures: Vec::new(),
    })
}

/// Later versions of OffsetFetch name topics by id.
const VERSION_WITH_NAMES: i16 = 9;
const VERSION_WITH_ONE_KEY: i16 = 3;
const GROUPS_PER_REQUEST: usize = 100;
