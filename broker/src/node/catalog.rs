//! A copy of the topics, assignments and configuration in each log directory.
//!
//! It is read only after the registries were recovered. Without it, an old backup would bring back an old retention and delete
//! records. The file is a CRC-32C followed by a `Catalog` message.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use prost::Message;
use thalweg_model::NodeId;
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::{Catalog, CatalogPartition, CatalogTopic, ConfigRecord};
use thalweg_storage::checkpoint;
use thalweg_world::disk::Disk;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::api::services::Services;
use crate::machine::image::{ConfigScope, Image};

/// Writes the catalog when it has changed: at most once a second, and at shutdown.
pub(crate) async fn keep(services: Arc<Services>, disk: Arc<dyn Disk>, stop: CancellationToken) {
    let mut writer = Writer { services, disk, index: 0, checksum: None, is_failing: false };
    loop {
        let is_last = tokio::time::timeout(INTERVAL, stop.cancelled()).await.is_ok();
        if writer.is_failing || writer.services.image().index != writer.index {
            let Ok(returned) = tokio::task::spawn_blocking(move || writer.update()).await else { return };
            writer = returned;
        }
        if is_last {
            return;
        }
    }
}

/// The newest intact catalog of these log directories. Blocks on disks.
pub(crate) fn read(disk: &dyn Disk, dirs: &[PathBuf]) -> Option<Catalog> {
    let catalogs = dirs.iter().filter_map(|dir| {
        let bytes = checkpoint::read_small(disk, &dir.join(FILE)).ok()??;
        let (crc, message) = bytes.split_first_chunk()?;
        (u32::from_be_bytes(*crc) == crc32c::crc32c(message)).then(|| Catalog::decode(message).ok())?
    });
    catalogs.max_by_key(|catalog| catalog.index)
}

struct Writer {
    services: Arc<Services>,
    disk: Arc<dyn Disk>,
    /// Of the last image that was examined.
    index: u64,
    /// Of the last catalog that was written, without its index: most images differ only in leaders and ISRs.
    checksum: Option<u32>,
    is_failing: bool,
}

impl Writer {
    fn update(mut self) -> Writer {
        let image = self.services.image();
        self.index = image.index;
        let catalog = contents(&image);
        drop(image);
        let checksum = Some(crc32c::crc32c(&catalog.encode_to_vec()));
        if checksum == self.checksum && !self.is_failing {
            return self;
        }
        self.checksum = checksum;
        let message = Catalog { index: self.index, ..catalog }.encode_to_vec();
        let bytes = [&crc32c::crc32c(&message).to_be_bytes()[..], &message].concat();
        let was_failing = std::mem::take(&mut self.is_failing);
        for dir in self.services.dirs().iter().flat_map(|dirs| dirs.all()).filter(|dir| !dir.is_offline()) {
            if let Err(error) = checkpoint::replace(&*self.disk, &dir.path().join(FILE), &bytes) {
                self.is_failing = true;
                if !was_failing {
                    warn!(%error, dir = %dir.path().display(), "the topic catalog cannot be written, trying again");
                }
            }
        }
        self
    }
}

fn contents(image: &Image) -> Catalog {
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
    let topics = image.topics().map(|topic| {
        let partitions = topic.partitions.values().map(|partition| CatalogPartition {
            replicas: ids(&partition.replicas),
            adding: ids(&partition.adding),
            removing: ids(&partition.removing),
        });
        CatalogTopic {
            name: topic.name.as_str().to_owned(),
            topic_id: topic.id.0.to_vec().into(),
            internal: topic.internal,
            partitions: partitions.collect(),
        }
    });
    let scoped = image.configs.iter().map(|(scope, values)| match scope {
        ConfigScope::Topic(name) => (Resource::Topic, name.clone(), values.iter()),
        ConfigScope::Broker(id) => (Resource::Broker, id.0.to_string(), values.iter()),
        ConfigScope::BrokerDefault => (Resource::Broker, String::new(), values.iter()),
    });
    let groups = image.group_configs.iter().filter(|_| image.level() >= thalweg_proto::LEVEL_OF_GROUP_CATALOG);
    let groups = groups.map(|(id, values)| (Resource::Group, id.clone(), values.iter()));
    let configs = scoped.chain(groups).flat_map(|(resource, name, values)| {
        values.map(move |(key, value)| ConfigRecord {
            resource: resource.into(),
            name: name.clone(),
            key: key.clone(),
            value: Some(value.clone()),
        })
    });
    let brokers = image.brokers.keys().map(|id| id.0).collect();
    let level = if image.level() >= thalweg_proto::LEVEL_OF_TRANSACTIONS { image.level() } else { 0 };
    Catalog { index: 0, level, brokers, topics: topics.collect(), configs: configs.collect() }
}

const FILE: &str = "topic-catalog";
const INTERVAL: Duration = Duration::from_secs(1);
