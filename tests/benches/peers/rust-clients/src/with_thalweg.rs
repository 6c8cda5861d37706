//! The load through `thalweg-client`.

use std::time::Duration;

use anyhow::{Context, Result};
use futures_util::StreamExt;
use thalweg_client::{
    Client, ClientConfig, Consumer, ConsumerConfig, Delivery, OffsetReset, Producer, ProducerConfig, ProducerRecord,
};

use crate::load::{Load, Meter};

pub async fn produce(load: &Load) -> Result<()> {
    let client = Client::connect(ClientConfig::new(&load.brokers)).await?;
    let producer = Producer::new(&client, ProducerConfig::default())?;
    load.produce(
        async || Ok(producer.send(ProducerRecord::new(&load.topic).value(load.value)).await?),
        async |delivery: Delivery| Ok(delivery.wait().await.map(drop)?),
    )
    .await
}

pub async fn poll(load: &Load) -> Result<()> {
    let mut consumer = subscribe(load).await?;
    let mut meter = Meter::new(load);
    while !meter.is_done() {
        let Some(records) = consumer.poll(Duration::from_secs(1)).await? else { continue };
        let partition = records.tp.partition.0;
        for record in records {
            let record = record?;
            meter.receive(partition, record.offset.0, record.value.as_deref())?;
        }
    }
    meter.report()
}

pub async fn stream(load: &Load) -> Result<()> {
    let mut consumer = subscribe(load).await?;
    let mut stream = consumer.stream();
    let mut meter = Meter::new(load);
    while !meter.is_done() {
        let received = stream.next().await.context("the stream has ended")??;
        meter.receive(received.tp().partition.0, received.record.offset.0, received.record.value.as_deref())?;
    }
    meter.report()
}

async fn subscribe(load: &Load) -> Result<Consumer> {
    let client = Client::connect(ClientConfig::new(&load.brokers)).await?;
    let mut consumer = Consumer::new(&client, ConsumerConfig::group(&load.group).offset_reset(OffsetReset::Earliest))?;
    consumer.subscribe([&load.topic])?;
    Ok(consumer)
}
