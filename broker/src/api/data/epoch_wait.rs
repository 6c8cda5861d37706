//! Lets a request wait briefly until this broker has applied a leader epoch that the client may already know.
//!
//! Brokers apply a change of leader at slightly different times, and each applies it to its partitions before its image.
//! A client can fall into either gap:
//!
//! - It learns epoch 8 from one broker, and asks the new leader for offsets while that broker is still in epoch 7.
//! - A partition refuses its epoch 7, and the same broker's Metadata response still names epoch 7.
//!
//! Both errors are retriable, but the retry is slow: franz-go repeats a failed lookup after 1 s, and keeps its metadata for 5 s.
//! The wait only saves that time. After it, the request is checked and answered as usual.

use std::collections::HashSet;
use std::time::Duration;

use thalweg_model::PartitionIndex;
use thalweg_model::acl::ResourceType;
use thalweg_wire::messages::metadata::MetadataRequestTopic;
use thalweg_wire::messages::{ListOffsetsRequest, MetadataRequest, OffsetForLeaderEpochRequest};

use crate::api::access::Access;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::cluster::context::ClusterContext;
use crate::machine::image::{Image, TopicImage};

/// The limit of a wait. A broker with a stalled disk or feed must still answer.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// A topic, a partition and the leader epoch that a request names for it.
type NamedEpoch<'a> = (&'a str, i32, i32);

pub(crate) async fn list_offsets(services: &Services, cx: &RequestContext, request: &ListOffsetsRequest) {
    let topics = request.topics.iter().map(|one| {
        (one.name.as_str(), one.partitions.iter().map(|asked| (asked.partition_index, asked.current_leader_epoch)))
    });
    let named = visible_epochs(topics, |topic| is_visible(services, cx, topic));
    until_named(services, &named).await;
}

pub(crate) async fn epoch_end(services: &Services, cx: &RequestContext, request: &OffsetForLeaderEpochRequest) {
    let topics = request.topics.iter().map(|one| {
        (one.topic.as_str(), one.partitions.iter().map(|asked| (asked.partition, asked.current_leader_epoch)))
    });
    let named = visible_epochs(topics, |topic| is_visible(services, cx, topic));
    until_named(services, &named).await;
}

pub(crate) async fn metadata(services: &Services, cx: &RequestContext, request: &MetadataRequest) {
    let topics = request.topics.as_deref().filter(|topics| cx.version() > 0 || !topics.is_empty());
    until_applied(services, topics, |topic| is_visible(services, cx, topic)).await;
}

/// A wait for a hidden topic would reveal that it exists. So would work that depends on it, so names are checked before the image is read.
fn is_visible(services: &Services, cx: &RequestContext, topic: &str) -> bool {
    Access::of(services, cx).is_none_or(|access| access.allows(ResourceType::Topic, topic))
}

/// The epochs that a request names for visible topics. Each topic comes with its partitions and their epochs.
fn visible_epochs<'a>(
    topics: impl Iterator<Item = (&'a str, impl Iterator<Item = (i32, i32)>)>,
    is_visible: impl Fn(&str) -> bool,
) -> Vec<NamedEpoch<'a>> {
    let visible = topics.filter(|(topic, _)| is_visible(topic));
    visible.flat_map(|(topic, partitions)| partitions.map(move |(index, epoch)| (topic, index, epoch))).collect()
}

/// Waits until no known partition is in an older epoch here than the request names.
async fn until_named(cluster: &ClusterContext, mut named: &[NamedEpoch<'_>]) {
    until(cluster, |image| {
        let is_ahead = |(topic, index, epoch): &NamedEpoch<'_>| {
            let partition = image.partition(topic, PartitionIndex(*index));
            partition.is_some_and(|partition| partition.leader_epoch.0 < *epoch)
        };
        // Epochs only rise, so the next image need not check the earlier entries again.
        named = &named[named.iter().position(is_ahead).unwrap_or(named.len())..];
        named.is_empty()
    })
    .await;
}

/// Waits until the image shows the epochs that this broker is applying to the topics. `None` stands for all topics.
async fn until_applied(
    cluster: &ClusterContext,
    topics: Option<&[MetadataRequestTopic]>,
    is_visible: impl Fn(&str) -> bool,
) {
    let index = awaited_index(&cluster.image(), &cluster.next_image(), topics, is_visible);
    if let Some(index) = index {
        until(cluster, |image| image.index >= index).await;
    }
}

/// The limit counts from the arrival of a pending image, so that a stalled disk delays the first requests and not each of them.
async fn until(cluster: &ClusterContext, is_met: impl FnMut(&Image) -> bool) {
    let patience = WAIT_MAX.saturating_sub(cluster.next_image_delay());
    if !patience.is_zero() {
        let _ = tokio::time::timeout(patience, cluster.until_image(is_met)).await;
    }
}

/// The index of `next`, if it raises a leader epoch of one of the topics.
fn awaited_index(
    image: &Image,
    next: &Image,
    topics: Option<&[MetadataRequestTopic]>,
    is_visible: impl Fn(&str) -> bool,
) -> Option<u64> {
    if next.index <= image.index {
        return None;
    }

    let has_new_epoch = |topic: &TopicImage| {
        let changed = next.topic_by_id(topic.id).into_iter().flat_map(|topic| topic.partitions.values());
        topic.partitions.values().zip(changed).any(|(now, then)| then.leader_epoch > now.leader_epoch)
    };
    let may_see = |topic: &TopicImage| is_visible(topic.name.as_str());

    // A request may repeat a large topic any number of times.
    let (mut names, mut ids) = (HashSet::new(), HashSet::new());
    let is_changing = match topics {
        Some(topics) => topics.iter().any(|asked| match &asked.name {
            Some(name) if asked.topic_id.is_zero() => {
                names.insert(name) && is_visible(name) && image.topic(name).is_some_and(|topic| has_new_epoch(topic))
            }
            _ => {
                ids.insert(asked.topic_id)
                    && image.topic_by_id(asked.topic_id).is_some_and(|topic| may_see(topic) && has_new_epoch(topic))
            }
        }),
        None => image.topics().any(|topic| has_new_epoch(topic) && may_see(topic)),
    };
    is_changing.then_some(next.index)
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::pin::pin;
    use std::sync::Arc;

    use futures_util::FutureExt;
    use thalweg_model::Timestamp;
    use thalweg_proto::v1::record::Kind;
    use thalweg_proto::v1::{PartitionRecord, TopicRecord};
    use thalweg_world::Clock;

    use super::*;
    use crate::api::testing;
    use crate::machine::image::ImageBuilder;

    /// Topic `quiet` stays in epoch 7, and topic `moved` is in `epoch`. Their ids consist of 1s and 2s.
    fn image(index: u64, epoch: i32) -> Image {
        let topics = [(1, "quiet", 7), (2, "moved", epoch)].into_iter().flat_map(|(id, name, leader_epoch)| {
            let topic_id = bytes::Bytes::from(vec![id; 16]);
            [
                Kind::Topic(TopicRecord { name: name.into(), topic_id: topic_id.clone(), ..Default::default() }),
                Kind::Partition(PartitionRecord { topic_id, leader_epoch, replicas: vec![0], ..Default::default() }),
            ]
        });
        let mut image = testing::changed(ImageBuilder::default(), topics.collect());
        image.index = index;
        image
    }

    fn cluster_in_epoch_7(clock: Clock) -> ClusterContext {
        let cluster = testing::cluster(clock);
        cluster.set_image(image(1, 7), 1);
        cluster.set_next_image(Arc::new(image(1, 7)));
        cluster
    }

    fn by_name(name: &str) -> MetadataRequestTopic {
        MetadataRequestTopic { name: Some(name.into()), ..Default::default() }
    }

    #[tokio::test]
    async fn a_lookup_waits_for_the_epoch_that_it_names() {
        let cluster = cluster_in_epoch_7(Clock::manual(Timestamp(0)).0);
        let reached = [("moved", 0, -1), ("moved", 0, 6), ("moved", 0, 7), ("moved", 1, 8), ("missing", 0, 8)];
        assert!(until_named(&cluster, &reached).now_or_never().is_some());

        let mut wait = pin!(until_named(&cluster, &[("quiet", 0, 7), ("moved", 0, 9)]));
        assert!(wait.as_mut().now_or_never().is_none());
        cluster.set_image(image(2, 8), 2);
        assert!(wait.as_mut().now_or_never().is_none());

        // The settled index stays behind while another topic's logs are being created.
        cluster.set_image(image(3, 9), 2);
        assert!(wait.as_mut().now_or_never().is_some());
    }

    #[tokio::test]
    async fn metadata_waits_only_for_topics_whose_epoch_is_being_raised() {
        let cluster = cluster_in_epoch_7(Clock::manual(Timestamp(0)).0);
        cluster.set_next_image(Arc::new(image(2, 7)));
        assert!(until_applied(&cluster, None, |_| true).now_or_never().is_some());

        cluster.set_next_image(Arc::new(image(3, 8)));
        assert!(
            until_applied(&cluster, Some(&[by_name("quiet"), by_name("missing")]), |_| true).now_or_never().is_some()
        );

        let named = [by_name("quiet"), by_name("moved")];
        let topic_id = cluster.image().topic("moved").unwrap().id;
        let by_id = [MetadataRequestTopic { topic_id, ..Default::default() }];
        let mut waits = [None, Some(&named[..]), Some(&by_id[..])]
            .map(|topics| Box::pin(until_applied(&cluster, topics, |_| true)));
        for wait in &mut waits {
            assert!(wait.as_mut().now_or_never().is_none());
        }

        cluster.set_image(image(3, 8), 3);
        for wait in &mut waits {
            assert!(wait.as_mut().now_or_never().is_some());
        }
    }

    #[tokio::test]
    async fn a_hidden_topic_causes_no_wait() {
        let cluster = cluster_in_epoch_7(Clock::manual(Timestamp(0)).0);
        cluster.set_next_image(Arc::new(image(2, 8)));
        assert!(until_applied(&cluster, None, |topic| topic != "moved").now_or_never().is_some());

        let topic_id = cluster.image().topic("moved").unwrap().id;
        let asked = [by_name("moved"), MetadataRequestTopic { topic_id, ..Default::default() }];
        assert!(until_applied(&cluster, Some(&asked), |topic| topic != "moved").now_or_never().is_some());
    }

    #[test]
    fn a_name_costs_one_decision_whether_or_not_the_topic_exists() {
        let decided = RefCell::new(Vec::new());
        let is_visible = |topic: &str| {
            decided.borrow_mut().push(topic.to_owned());
            topic == "quiet"
        };
        let names = ["moved", "missing", "quiet"];

        let lookups = names.into_iter().map(|topic| (topic, [(0, 8), (0, 9)].into_iter()));
        assert_eq!(visible_epochs(lookups, is_visible), [("quiet", 0, 8), ("quiet", 0, 9)]);
        assert_eq!(decided.take(), names);

        let repeated = Vec::from_iter(names.repeat(2).into_iter().map(by_name));
        assert_eq!(awaited_index(&image(1, 7), &image(2, 8), Some(&repeated), is_visible), None);
        assert_eq!(decided.take(), names);
    }

    #[tokio::test]
    async fn a_stalled_broker_delays_only_the_first_requests() {
        let (clock, hand) = Clock::manual(Timestamp(0));
        let cluster = cluster_in_epoch_7(clock);
        hand.advance_ms(500);
        cluster.set_next_image(Arc::new(image(2, 8)));
        let mut first = pin!(until_applied(&cluster, None, |_| true));
        assert!(first.as_mut().now_or_never().is_none());
        assert!(tokio::time::timeout(Duration::from_secs(60), first).await.is_ok());

        hand.advance_ms(500);
        assert!(until_applied(&cluster, None, |_| true).now_or_never().is_some());
        assert!(until_named(&cluster, &[("moved", 0, 8)]).now_or_never().is_some());
    }
}
