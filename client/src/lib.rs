//! A Kafka client in pure Rust: producer, consumer with groups, admin.
//!
//! Works against Thalweg and against Apache Kafka. Start with [`Client::connect`]; whatever is made from it shares its
//! connections. For TLS and SASL see [`Security`].
//!
//! Writing. Records of one partition keep their order; [`Producer::send`] waits only for room, and the [`Delivery`] tells
//! what became of the record:
//!
//! ```no_run
//! # async fn example() -> thalweg_client::Result<()> {
//! use thalweg_client::{Client, ClientConfig, Producer, ProducerConfig, ProducerRecord};
//!
//! let client = Client::connect(ClientConfig::new("127.0.0.1:9092")).await?;
//! let producer = Producer::new(&client, ProducerConfig::default())?;
//! let delivery = producer.send(ProducerRecord::new("orders").key("customer-7").value("3 apples")).await?;
//! let delivered = delivery.wait().await?;
//! println!("partition {}, offset {}", delivered.partition, delivered.offset);
//! producer.close().await;
//! # Ok(())
//! # }
//! ```
//!
//! Reading as a member of a group, with positions stored when the work is done:
//!
//! ```no_run
//! # async fn example(client: thalweg_client::Client) -> thalweg_client::Result<()> {
//! use std::time::Duration;
//! use thalweg_client::{Consumer, ConsumerConfig, OffsetReset};
//!
//! let config = ConsumerConfig { auto_commit: None, ..ConsumerConfig::group("billing") };
//! let mut consumer = Consumer::new(&client, config.offset_reset(OffsetReset::Earliest))?;
//! consumer.subscribe_pattern("orders|returns-.*").await?;
//! while let Some(records) = consumer.poll(Duration::from_secs(10)).await? {
//!     for record in records {
//!         let record = record?;
//!         println!("{}: {:?}", record.offset, record.value);
//!     }
//!     consumer.commit().await?;
//! }
//! consumer.close().await?;
//! # Ok(())
//! # }
//! ```
//!
//! Managing topics, groups and their offsets:
//!
//! ```no_run
//! # async fn example(client: thalweg_client::Client) -> thalweg_client::Result<()> {
//! use thalweg_client::NewTopic;
//!
//! let admin = client.admin();
//! admin.create_topic(&NewTopic::new("orders").partitions(6).config("retention.ms", "86400000")).await?;
//! for group in admin.groups().await? {
//!     println!("{} is {}", group.group_id, group.state);
//! }
//! # Ok(())
//! # }
//! ```
//!
//! [`TransactionalProducer`] writes records and a group's offsets atomically. Read them with [`Isolation::ReadCommitted`].
//!
//! [`Consumer::with_protocol`] lets the coordinator assign partitions. [`ShareConsumer`] reads a topic as a queue.
//!
//! Whole programs are in `examples/`: `write_lines`, `work_in_group`, `work_on_queue`, `copy_exactly_once` and `look_after_topic`.

mod backoff;
mod client;
mod config;
mod error;
mod member;
mod metadata;
mod net;
mod offsets;
mod security;
mod share;

pub mod admin;
#[doc(hidden)]
pub mod cause;
pub mod consumer;
#[doc(hidden)]
pub mod link;
pub mod producer;

pub use admin::{Admin, NewTopic};
pub use client::Client;
pub use config::{ClientConfig, Compression};
pub use consumer::{Consumer, ConsumerConfig, GroupMetadata, GroupProtocol, OffsetReset, RecordSet, StartAt};
pub use error::{ClientError, Result};
pub use metadata::{BrokerInfo, Metadata, PartitionInfo, TopicInfo};
pub use offsets::{Isolation, ListedOffset, OffsetSpec};
pub use producer::{
    Acks, Delivered, Delivery, Header, Partitioner, Producer, ProducerConfig, ProducerRecord, ProducerStats,
    TransactionConfig, TransactionError, TransactionalProducer,
};
pub use security::Security;
pub use share::{Acknowledge, ShareConfig, ShareConsumer, ShareRecord};
pub use thalweg_model::{ErrorCode, Offset, Timestamp, TopicPartition};
pub use thalweg_security::oauth::{Endpoint as OAuthEndpoint, TokenSource};
pub use thalweg_security::sasl::SaslMechanism;
pub use thalweg_security::scram::Mechanism as ScramMechanism;
pub use thalweg_security::tls::Identity;
pub use thalweg_wire::records::{Record, RecordHeader, RecordHeaders};
