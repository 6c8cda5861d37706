//! A topic's partitions, offsets and configuration.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use futures_util::future::join_all;
use serde::Serialize;
use thalweg_client::admin::{Admin, ConfigEntry};
use thalweg_client::consumer::topic_partition;
use thalweg_client::{Client, ClientError, Isolation, PartitionInfo, TopicInfo};
use thalweg_inspect::link::{LinkedState, TopicLink};
use thalweg_inspect::tiering::PartitionTier;
use thalweg_inspect::{TypedQuestion, typed};
use thalweg_model::acl::ResourceType;
use thalweg_model::{ErrorCode, Offset};
use tokio::time::timeout;

use super::tiers::{RESPONSE_TIMEOUT, Tiers};
use crate::Notes;
use crate::acl::with_right;
use crate::configs::{self, ConfigView};
use crate::failure::Failure;
use crate::gaps::Gaps;

pub struct TopicDetails {
    pub topic: TopicInfo,
    pub configs: Vec<ConfigEntry>,
    /// By partition; missing where no leader answers.
    pub ends: BTreeMap<i32, Range<Offset>>,
    pub tiers: Tiers,
    /// `None` also once the topic is promoted.
    pub link: Option<TopicLink>,
}

impl TopicDetails {
    /// Each topic once, in the given order. `gaps` gets the partitions whose leader fails. That a partition has no leader is
    /// part of the description.
    pub async fn fetch(
        client: &Client,
        names: &[String],
        gaps: &mut Gaps,
        notes: &mut Notes,
    ) -> Result<Vec<TopicDetails>, Failure> {
        let admin = &client.admin();
        let topics = super::existing(client, names).await?;
        let mut configs = readable_configs(admin, names).await?;
        let copies = Copies::fetch(admin, &topics, notes).await;
        let (mut all, mut asked) = (Vec::new(), BTreeSet::new());
        for topic in topics {
            let configs = configs.remove(&topic.name).unwrap_or_else(|| {
                notes.push(format!("the configuration is not shown: it needs DescribeConfigs on topic {}", topic.name));
                Vec::new()
            });
            let tiers = match &copies {
                Some(copies) => copies.tiers(&topic.name),
                None => Tiers::fetch(admin, &topic, notes).await,
            };
            // Partitions without a serving leader are shown as such; the others' ends are asked for.
            for one in &topic.partitions {
                if one.leader.is_some() && !tiers.is_opening(one.index) {
                    asked.insert(topic_partition(&topic.name, one.index)?);
                }
            }
            all.push(TopicDetails { topic, configs, ends: BTreeMap::new(), tiers, link: None });
        }
        let mut ends = BTreeMap::<String, BTreeMap<_, _>>::new();
        for (tp, range) in gaps.logs(client, &asked, Isolation::ReadUncommitted).await? {
            ends.entry(tp.topic.to_string()).or_default().insert(tp.partition.0, range);
        }
        gaps.partitions.retain(|_, error| !matches!(error, ClientError::NoLeader { .. }));

        // Leaders may have changed during that wait.
        let metadata = client.metadata();
        for details in &mut all {
            details.ends = ends.remove(&details.topic.name).unwrap_or_default();
            if let Some(now) = metadata.topic(&details.topic.name).filter(|now| now.id == details.topic.id) {
                details.topic = now.clone();
            }
            let link = match &copies {
                Some(copies) => copies.link(&details.topic.name),
                None => details.fetch_link(admin, notes).await,
            };
            details.link = link.filter(|link| link.state != LinkedState::Promoted);
        }
        Ok(all)
    }

    async fn fetch_link(&self, admin: &Admin, notes: &mut Notes) -> Option<TopicLink> {
        let leader = self.ends.keys().find_map(|index| self.topic.partition(*index)?.leader)?;
        thalweg_calls::topic_link(admin, leader, &self.topic.name).await.unwrap_or_else(|error| {
            notes.push(format!("it is unknown whether a link copies topic {}: {error}", self.topic.name));
            None
        })
    }

    pub fn config(&self, name: &str) -> Option<&str> {
        self.configs.iter().find(|entry| entry.name == name)?.value.as_deref()
    }

    /// What an acknowledgement means; `None` from brokers that do not say.
    pub fn durability(&self) -> Option<(&str, &'static str)> {
        let level = self.config("durability")?;
        let meaning = match level {
            "flushed" => "acknowledged means on the disks of the in-sync replicas",
            "replicated" => "acknowledged means in the memory of the in-sync replicas",
            _ => "a level that this version does not know",
        };
        Some((level, meaning))
    }

    pub fn view(&self) -> TopicView<'_> {
        let partition = |partition: &PartitionInfo| {
            let ends = self.ends.get(&partition.index);
            let ids = |nodes: &[thalweg_model::NodeId]| nodes.iter().map(|node| node.0).collect::<Vec<_>>();
            PartitionView {
                partition: partition.index,
                leader: partition.leader.map(|node| node.0),
                leader_epoch: partition.leader_epoch.0,
                replicas: ids(&partition.replicas),
                isr: ids(&partition.isr),
                offline_replicas: ids(&partition.offline),
                log_start_offset: ends.map(|range| range.start.0),
                log_end_offset: ends.map(|range| range.end.0),
                tier: self.tiers.0.get(&partition.index),
            }
        };
        TopicView {
            topic: &self.topic.name,
            id: self.topic.id.to_string(),
            internal: self.topic.is_internal,
            link: self.link.as_ref(),
            durability: self.durability().map(|(level, _)| level),
            partitions: self.topic.partitions.iter().map(partition).collect(),
            configs: self.configs.iter().map(ConfigView::of).collect(),
        }
    }
}

/// By topic, without those that the user may not read.
async fn readable_configs(admin: &Admin, names: &[String]) -> Result<BTreeMap<String, Vec<ConfigEntry>>, Failure> {
    let names = Vec::from_iter(with_right(admin, "describe_configs", ResourceType::Topic, names.to_vec()).await?);
    let (described, mut found) = (configs::of_topics(admin, &names).await?, BTreeMap::new());
    for (name, entries) in names.into_iter().zip(described) {
        match entries {
            Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {}
            entries => _ = found.insert(name, entries?),
        }
    }
    Ok(found)
}

/// The tiers and the links of all topics, as each of some leaders reports them.
struct Copies(Vec<<typed::Copies as TypedQuestion>::Answer>);

impl Copies {
    /// `None` if each topic is to be asked for: there is only one, or a leader is of release 0.7.0.
    async fn fetch(admin: &Admin, topics: &[TopicInfo], notes: &mut Notes) -> Option<Copies> {
        if topics.len() < 2 {
            return None;
        }
        let leaders =
            BTreeSet::from_iter(topics.iter().flat_map(|topic| &topic.partitions).filter_map(|one| one.leader));
        let mut calls = Vec::new();
        for node in &leaders {
            calls.push(timeout(RESPONSE_TIMEOUT, thalweg_calls::topic_copies(admin, *node)));
        }
        let mut reports = Vec::new();
        for (node, response) in leaders.iter().zip(join_all(calls).await) {
            let cause = match response {
                Ok(Ok(report)) => {
                    reports.push(report?);
                    continue;
                }
                Ok(Err(error)) => error.to_string(),
                Err(_) => "it does not respond".to_owned(),
            };
            notes.push(format!("any uploads and links of broker {node} are not shown: {cause}"));
        }
        Some(Copies(reports))
    }

    fn tiers(&self, topic: &str) -> Tiers {
        let tiers = self.0.iter().filter_map(|report| report.get(topic)).flat_map(|(tiers, _)| tiers);
        Tiers(tiers.map(|tier| (tier.partition, tier.clone())).collect())
    }

    fn link(&self, topic: &str) -> Option<TopicLink> {
        self.0.iter().find_map(|report| report.get(topic)?.1.clone())
    }
}

#[derive(Serialize)]
pub struct TopicView<'a> {
    pub topic: &'a str,
    pub id: String,
    pub internal: bool,
    pub link: Option<&'a TopicLink>,
    pub durability: Option<&'a str>,
    pub partitions: Vec<PartitionView<'a>>,
    pub configs: Vec<ConfigView<'a>>,
}

#[derive(Serialize)]
pub struct PartitionView<'a> {
    pub partition: i32,
    pub leader: Option<i32>,
    pub leader_epoch: i32,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    pub offline_replicas: Vec<i32>,
    pub log_start_offset: Option<i64>,
    pub log_end_offset: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tier: Option<&'a PartitionTier>,
}
