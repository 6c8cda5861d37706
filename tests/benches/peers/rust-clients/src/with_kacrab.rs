//! The load through `kacrab`.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use kacrab::consumer::Consumer;
use kacrab::producer::{Producer, ProducerRecord, SendFuture};

use crate::load::{Load, Meter};

pub async fn produce(load: &Load) -> Result<()> {
    let producer = Producer::builder().set("bootstrap.servers", load.brokers.as_str()).build().await?;
    let topic: Arc<str> = load.topic.as_str().into();
    load.produce(
        async || Ok(producer.send(ProducerRecord::topic_value(Arc::clone(&topic), load.value))?),
        async |delivery: SendFuture| Ok(delivery.await.map(drop)?),
    )
    .await
}

pub async fn consume(load: &Load) -> Result<()> {
    let settings =
        [("bootstrap.servers", load.brokers.as_str()), ("group.id", &load.group), ("auto.offset.reset", "earliest")];
    let mut consumer = Consumer::from_map(settings).await?;
    consumer.subscribe([&load.topic])?;

    let mut meter = Meter::new(load);
    while !meter.is_done() {
        for record in &consumer.poll(Duration::from_secs(1)).await? {
            meter.receive(record.partition, record.offset, record.value.as_deref())?;
        }
    }
    meter.report()
}
