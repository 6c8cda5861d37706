//! Produces or consumes with one Kafka client for Rust. `tests/clients/bench` compares the results.
//!
//! `thalweg-rust-clients CLIENT produce|consume BROKERS TOPIC VALUE_BYTES RECORDS SECONDS` stops at either limit, and
//! prints `records=N seconds=S cpu_seconds=C peak_kib=K`.

mod load;
mod with_kacrab;
mod with_rdkafka;
mod with_thalweg;

use std::time::Duration;

use anyhow::{Result, bail};

use load::Load;

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [client, operation, brokers, topic, value_bytes, record_count_max, seconds] = arguments.as_slice() else {
        bail!("wanted: CLIENT produce|consume BROKERS TOPIC VALUE_BYTES RECORDS SECONDS");
    };
    let load = Load {
        brokers: brokers.clone(),
        topic: topic.clone(),
        group: format!("{topic}-{}", std::process::id()),
        value: vec![b'x'; value_bytes.parse()?].leak(),
        record_count_max: record_count_max.parse()?,
        duration_max: Duration::try_from_secs_f64(seconds.parse()?)?,
    };

    match (client.as_str(), operation.as_str()) {
        ("thalweg", "produce") => with_thalweg::produce(&load).await,
        ("thalweg-stream", "consume") => with_thalweg::stream(&load).await,
        ("thalweg-poll", "consume") => with_thalweg::poll(&load).await,
        ("rdkafka", "produce") => with_rdkafka::produce(&load).await,
        ("rdkafka", "consume") => with_rdkafka::consume(&load, &[]).await,
        ("rdkafka-tuned", "consume") => with_rdkafka::consume(&load, &[("fetch.queue.backoff.ms", "10")]).await,
        ("kacrab", "produce") => with_kacrab::produce(&load).await,
        ("kacrab", "consume") => with_kacrab::consume(&load).await,
        _ => bail!("no load {operation} for {client}"),
    }
}
