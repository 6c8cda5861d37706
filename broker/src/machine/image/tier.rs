//! Queries an image for the state of tiered storage.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_model::topic_config::TierConfig;
use thalweg_model::{NodeId, PartitionIndex, TopicId};
use thalweg_proto::{BUCKET_URL_KEY, v1};

use super::{ConfigScope, Image};

impl Image {
    pub(crate) fn bucket_url(&self) -> Option<&str> {
        let url = self.overrides(&ConfigScope::BrokerDefault).get(BUCKET_URL_KEY)?;
        (!url.is_empty()).then_some(url)
    }

    pub(crate) fn head(&self, topic: TopicId, index: PartitionIndex) -> Option<&Arc<v1::BucketHead>> {
        self.heads.get(&(topic, index))
    }

    /// Only the cluster's defaults count, so that all nodes agree. Without a bucket, no topic is tiered.
    pub(crate) fn tier_config(&self, topic: &str) -> TierConfig {
        let overrides = self.bucket_url().map(|_| self.topic_overrides(topic, NodeId(-1), &BTreeMap::new()));
        overrides.and_then(|overrides| TierConfig::from_overrides(&overrides).ok()).unwrap_or_default()
    }
}
