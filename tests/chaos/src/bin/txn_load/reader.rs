//! `read_committed` consumers.

use std::collections::BTreeMap;
use std::io::Write;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use thalweg_client::{Client, Consumer, ConsumerConfig, Isolation, Offset, OffsetReset, OffsetSpec, StartAt};

use crate::{PATIENCE, PAUSE, Run, micros, retrying};

pub(crate) async fn follow(run: &Run) -> Result<()> {
    let mut history = run.create_history(&run.options.name)?;
    let mut consumer = consumer(&run.connect().await?)?;
    consumer.assign(run.partitions.iter().map(|tp| (tp.clone(), StartAt::Offset(Offset::ZERO))))?;
    while !run.is_stopping() {
        poll(run, &mut consumer, &mut history).await?;
    }
    Ok(history.flush()?)
}

/// Reads one partition at a time, so that each compacted one is read well within `delete.retention.ms`.
pub(crate) async fn read_out(run: &Run) -> Result<()> {
    let mut history = run.create_history(&run.options.name)?;
    let client = run.connect().await?;
    let stable_by = Instant::now() + STABLE_WITHIN;
    for (number, tp) in run.partitions.iter().enumerate() {
        let latest = BTreeMap::from([(tp.clone(), OffsetSpec::Latest)]);
        let (last_stable_offset, high_watermark) = loop {
            let stable = retrying(|| client.list_offsets(&latest, Isolation::ReadCommitted)).await?[tp].offset;
            let end = retrying(|| client.list_offsets(&latest, Isolation::ReadUncommitted)).await?[tp].offset;
            if stable == end || Instant::now() > stable_by {
                break (stable, end);
            }
            tokio::time::sleep(PAUSE).await;
        };
        let mut consumer = consumer(&client)?;
        consumer.assign([(tp.clone(), StartAt::Offset(Offset::ZERO))])?;
        let deadline = Instant::now() + PATIENCE;
        while let Some(position) = consumer.position(tp).filter(|position| *position < last_stable_offset) {
            ensure!(Instant::now() < deadline, "{tp} is readable only to {position} of {last_stable_offset}");
            poll(run, &mut consumer, &mut history).await?;
        }
        writeln!(history, "end {number} {last_stable_offset} {high_watermark}")?;
    }
    Ok(history.flush()?)
}

/// Small fetches often start and end inside a transaction.
fn consumer(client: &Client) -> Result<Consumer> {
    let config = ConsumerConfig {
        isolation: Isolation::ReadCommitted,
        offset_reset: OffsetReset::None,
        partition_bytes_max: 16 << 10,
        ..ConsumerConfig::default()
    };
    Ok(Consumer::new(client, config)?)
}

async fn poll(run: &Run, consumer: &mut Consumer, history: &mut impl Write) -> Result<()> {
    let Some(set) = consumer.poll(PAUSE).await? else { return Ok(()) };
    let number = run.partitions.iter().position(|tp| *tp == set.tp).context("an unassigned partition")?;
    let now = micros();
    for record in set {
        let record = record?;
        let id = record.headers.iter().next().and_then(|header| header.value).context("a record without an id")?;
        writeln!(history, "got {now} {number} {} {}", record.offset, String::from_utf8_lossy(&id))?;
    }
    Ok(())
}

/// Several transaction timeouts.
const STABLE_WITHIN: Duration = Duration::from_secs(60);
