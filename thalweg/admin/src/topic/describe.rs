//! A topic's partitions, offsets and configuration.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::Serialize;
use thalweg_client::admin::{ConfigEntry, ConfigResource};
use thalweg_client::consumer::topic_partition;
use thalweg_client::{Client, ClientError, Isolation, PartitionInfo, TopicInfo};
use thalweg_inspect::link::{LinkedState, TopicLink};
use thalweg_inspect::tiering::PartitionTier;
use thalweg_model::acl::ResourceType;
use thalweg_model::{ErrorCode, Offset};

use super::tiers::Tiers;
use crate::Notes;
use crate::acl::with_right;
use crate::configs::ConfigView;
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
    /// `gaps` gets the partitions whose leader fails. That a partition has no leader is part of the description.
    pub async fn fetch(
        client: &Client,
        name: &str,
        gaps: &mut Gaps,
        notes: &mut Notes,
    ) -> Result<TopicDetails, Failure> {
        let admin = &client.admin();
        let topic = admin.topic(name).await?;
        let configs =
            match with_right(admin, "describe_configs", ResourceType::Topic, [name.to_owned()]).await?.pop_first() {
                Some(name) => match admin.describe_configs(&ConfigResource::Topic(name)).await {
                    Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => None,
                    configs => Some(configs?),
                },
                None => None,
            };
        let configs = configs.unwrap_or_else(|| {
            notes.push(format!("the configuration is not shown: it needs DescribeConfigs on topic {name}"));
            Vec::new()
        });
        let tiers = Tiers::fetch(admin, &topic, notes).await;
        // Partitions without a serving leader are shown as such; the others' ends are asked for.
        let mut led = topic.clone();
        led.partitions.retain(|partition| partition.leader.is_some() && !tiers.is_opening(partition.index));
        let asked = led.partitions.iter().map(|one| topic_partition(name, one.index)).collect::<Result<_, _>>()?;
        let ends = gaps.logs(client, &asked, Isolation::ReadUncommitted).await?;
        let ends = BTreeMap::from_iter(ends.into_iter().map(|(tp, range)| (tp.partition.0, range)));
        gaps.partitions.retain(|_, error| !matches!(error, ClientError::NoLeader { .. }));

        // Leaders may have changed during that wait.
        let topic = client.metadata().topic(name).filter(|now| now.id == topic.id).cloned().unwrap_or(topic);
        let answering = ends.keys().find_map(|index| topic.partition(*index)?.leader);
        let link = match answering {
            Some(leader) => thalweg_calls::topic_link(admin, leader, name).await,
            None => Ok(None),
        };
        let link = link.unwrap_or_else(|error| {
            notes.push(format!("it is unknown whether a link copies the topic: {error}"));
            None
        });
        let link = link.filter(|link| link.state != LinkedState::Promoted);
        Ok(TopicDetails { topic, configs, ends, tiers, link })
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
