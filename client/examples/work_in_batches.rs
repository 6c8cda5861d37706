//! A group member that gathers records and writes them out in batches, until Ctrl-C. It commits only what it has
//! written, and writes its batch before its partitions go to another member.
//!
//! ```text
//! cargo run -p thalweg-client --example work_in_batches -- 127.0.0.1:9092 orders archivers
//! ```

use std::error::Error;
use std::io::{self, Write};
use std::time::Duration;

use thalweg_client::{
    Client, ClientConfig, Consumer, ConsumerConfig, ConsumerEvent, ConsumerOptions, ConsumerRecord, OffsetReset,
};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [brokers, topic, group] = &arguments[..] else { return Err("work_in_batches BROKERS TOPIC GROUP".into()) };
    let client = Client::connect(ClientConfig::new(brokers)).await?;
    let config = ConsumerConfig::group(group).offset_reset(OffsetReset::Earliest);
    let mut consumer = Consumer::with_options(&client, config, ConsumerOptions::default().commit_marked_only())?;
    consumer.subscribe([topic])?;

    let mut batch = Vec::new();
    let mut timer = tokio::time::interval(Duration::from_secs(1));
    let mut interrupt = std::pin::pin!(tokio::signal::ctrl_c());
    loop {
        tokio::select! {
            biased;
            _ = &mut interrupt => break,
            _ = timer.tick() => write_and_mark(&mut batch)?,
            event = consumer.next_event() => match event? {
                ConsumerEvent::Record(record) => batch.push(record),
                ConsumerEvent::Revoking(_) => write_and_mark(&mut batch)?,
                _ => {}
            },
        }
        if batch.len() >= 1000 {
            write_and_mark(&mut batch)?;
        }
    }
    write_and_mark(&mut batch)?;
    consumer.close().await?;
    Ok(())
}

fn write_and_mark(batch: &mut Vec<ConsumerRecord>) -> io::Result<()> {
    let mut out = io::BufWriter::new(io::stdout().lock());
    for received in batch.iter() {
        out.write_all(received.record.value.as_deref().unwrap_or_default())?;
        out.write_all(b"\n")?;
    }
    out.flush()?;
    batch.drain(..).for_each(|received| received.mark_done());
    Ok(())
}
