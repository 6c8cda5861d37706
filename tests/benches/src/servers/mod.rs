//! The systems that are measured: each starts on free ports of the loopback address, with its data under a given folder.

mod activemq;
mod certificate;
mod cluster;
mod kafka;
mod nats;
mod rabbitmq;
mod software;
mod spawned;
mod thalweg;

pub(crate) use activemq::ActiveMq;
pub(crate) use certificate::Certificate;
pub(crate) use cluster::Cluster;
pub(crate) use kafka::Kafka;
pub(crate) use nats::Nats;
pub(crate) use rabbitmq::RabbitMq;
pub(crate) use software::Software;
pub(crate) use spawned::{Spawned, free_addresses, listens};
pub(crate) use thalweg::Thalweg;
