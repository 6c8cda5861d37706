//! The load through the asynchronous interface of `rdkafka`.

use anyhow::{Context, Result};
use futures_util::StreamExt;
use rdkafka::consumer::{Consumer, StreamConsumer};
use rdkafka::producer::{DeliveryFuture, FutureProducer, FutureRecord};
use rdkafka::{ClientConfig, Message};

use crate::load::{Load, Meter};

pub async fn produce(load: &Load) -> Result<()> {
    let producer: FutureProducer = ClientConfig::new().set("bootstrap.servers", &load.brokers).create()?;
    let record = || FutureRecord::<(), _>::to(&load.topic).payload(load.value);
    load.produce(
        async || Ok(producer.send_result(record()).map_err(|(error, _)| error)?),
        async |delivery: DeliveryFuture| Ok(delivery.await?.map(drop).map_err(|(error, _)| error)?),
    )
    .await
}

pub async fn consume(load: &Load, settings: &[(&str, &str)]) -> Result<()> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", &load.brokers).set("group.id", &load.group).set("auto.offset.reset", "earliest");
    for &(key, value) in settings {
        config.set(key, value);
    }
    let consumer: StreamConsumer = config.create()?;
    consumer.subscribe(&[&load.topic])?;

    let mut stream = consumer.stream();
    let mut meter = Meter::new(load);
    while !meter.is_done() {
        let record = stream.next().await.context("the stream has ended")??;
        meter.receive(record.partition(), record.offset(), record.payload())?;
    }
    meter.report()
}
