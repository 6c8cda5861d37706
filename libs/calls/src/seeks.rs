//! Resets the offsets of many groups in few requests.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use thalweg_client::admin::GroupDescription;
use thalweg_client::raw::document;
use thalweg_client::{Admin, ClientError, Result};
use thalweg_inspect::Question;
use thalweg_inspect::reset::{RefusedOffset, SeekOrder};
use thalweg_model::limits::STRING_BYTES_MAX;
use thalweg_model::{ErrorCode, NodeId, Offset, TopicPartition};

/// The arguments of [`Admin::seek_described_group`].
pub struct GroupSeek<'a> {
    pub group: &'a GroupDescription,
    pub offsets: Vec<(&'a TopicPartition, Offset, &'a str)>,
}

/// A result for each seek, in their order.
///
/// The groups share Inspect requests. A group gets an OffsetCommit of its own if it is too large for one, if the cluster is
/// Kafka or an earlier release, and after a retriable error.
pub async fn seek_groups(admin: &Admin, seeks: &[GroupSeek<'_>]) -> Vec<Result<()>> {
    let mut results = in_shared_requests(admin, seeks).await;
    let left = Vec::from_iter((0..seeks.len()).filter(|index| !results.contains_key(index)));
    for some in left.chunks(COMMITS_IN_FLIGHT) {
        let mut commits = Vec::new();
        for index in some {
            commits.push(admin.seek_described_group(seeks[*index].group, &seeks[*index].offsets));
        }
        let committed = join_all(commits).await;
        results.extend(some.iter().copied().zip(committed));
    }
    results.into_values().collect()
}

/// The final results, by index. It ends after the first response that leaves one open.
async fn in_shared_requests(admin: &Admin, seeks: &[GroupSeek<'_>]) -> BTreeMap<usize, Result<()>> {
    let (indexes, subjects): (Vec<usize>, Vec<String>) =
        seeks.iter().map(GroupSeek::subject).enumerate().filter(|(_, one)| one.len() <= STRING_BYTES_MAX).unzip();
    let (mut results, mut asked_count) = (BTreeMap::new(), 0);
    while results.len() == asked_count
        && asked_count < subjects.len()
        && let Ok(responses) = admin.inspect_first(None, Question::Seek, &subjects[asked_count..]).await
    {
        for response in responses {
            let index = indexes[asked_count];
            asked_count += 1;
            let group = &seeks[index].group.group_id;
            let result = document(NodeId::NONE, response, &format!("group {group}")).and_then(|one| check(group, one));
            let is_open = |error: &ClientError| error.is_retriable() || error.code() == Some(ErrorCode::InvalidRequest);
            if !result.as_ref().is_err_and(is_open) {
                results.insert(index, result);
            }
        }
    }
    results
}

fn check(group: &str, refused: Option<RefusedOffset>) -> Result<()> {
    let Some(RefusedOffset { topic, partition, error_code }) = refused else { return Ok(()) };
    ClientError::check(error_code, || format!("offset of {topic}-{partition} in group {group}"), None)
}

impl GroupSeek<'_> {
    fn subject(&self) -> String {
        let mut order = SeekOrder { group: self.group.group_id.clone(), offsets: BTreeMap::new() };
        for (tp, offset, metadata) in &self.offsets {
            let offsets = order.offsets.entry(tp.topic.to_string()).or_default();
            offsets.push((tp.partition.0, offset.0, (*metadata).to_owned()));
        }
        serde_json::json!(order).to_string()
    }
}

const COMMITS_IN_FLIGHT: usize = 32;
