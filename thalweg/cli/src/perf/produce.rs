//! `thalweg perf produce`.

use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::Args;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use thalweg_admin::failure::Failure;
use thalweg_client::{Acks, ClientError, Delivery, Producer, ProducerConfig, ProducerRecord};
use tokio::sync::mpsc;

use super::pace::Pace;
use super::summary::{Latencies, Summary};
use crate::shared::connection::Connection;
use crate::shared::output::Output;
use crate::shared::producer_options::{AcksName, CodecName};
use crate::shared::stop::Stop;

#[derive(Debug, Args)]
#[command(after_help = "Values are random, incompressible bytes. Creates the topic if needed.")]
pub(crate) struct Produce {
    topic: String,
    /// Number of records
    #[arg(short = 'n', long, visible_alias = "num-records", default_value_t = 100_000, value_name = "N")]
    records: u64,
    /// Size of each value, such as 100 or 1KiB
    #[arg(short, long, visible_alias = "record-size", default_value_t = 1_024, value_name = "SIZE", value_parser = thalweg_common::values::bytes::<usize>)]
    size: usize,
    /// Records per second; 0 or -1 for no limit
    #[arg(short, long, visible_alias = "throughput", default_value_t = 0, value_name = "N")]
    #[arg(allow_negative_numbers = true, value_parser = |text: &str| if text == "-1" { Ok(0) } else { text.parse::<u64>() })]
    rate: u64,
    /// Number of distinct keys; 0 for records without a key
    #[arg(long, default_value_t = 0, value_name = "N")]
    keys: u64,
    #[arg(short = 'z', long, value_enum, default_value_t = CodecName::None)]
    compression: CodecName,
    /// Wait for all in-sync replicas, the leader (1), or no acknowledgement (0)
    #[arg(long, value_enum, allow_negative_numbers = true, default_value_t = AcksName::All)]
    acks: AcksName,
    /// How long a batch waits for more records, in milliseconds
    #[arg(long, default_value_t = 5, value_name = "DURATION", value_parser = thalweg_common::values::millis)]
    linger: u64,
    /// Maximum batch size
    #[arg(long, default_value_t = 16 << 10, value_name = "SIZE", value_parser = thalweg_common::values::bytes::<usize>)]
    batch_bytes: usize,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

/// What came of the records.
struct Tally {
    latencies: Latencies,
    written_count: u64,
    failed_count: u64,
    first_error: Option<ClientError>,
}

impl Produce {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let client = self.connection.open().await?;
        client.fetch_topic(&self.topic, true).await?;
        let acks = self.acks.acks();
        let config = ProducerConfig {
            acks,
            idempotent: acks == Acks::All,
            compression: self.compression.compression(),
            linger: Duration::from_millis(self.linger),
            batch_bytes: self.batch_bytes,
            request_bytes_max: (1 << 20).max(self.size.saturating_add(2_048)),
            ..ProducerConfig::default()
        };
        let producer = Producer::new(&client, config)?;
        let (deliveries, queue) = mpsc::channel(QUEUE_MAX);
        let tally = tokio::spawn(count(queue, Latencies::new()?));
        let started = Instant::now();
        let mut stop = Stop::listen()?;
        let mut waited = Duration::ZERO;
        // Biased, so that a key that was pressed ends it.
        let sent = tokio::select! {
            biased;
            () = stop.asked() => Ok(()),
            sent = self.send(&producer, &deliveries, started, &mut waited) => sent,
        };
        let handed_over = Instant::now();
        producer.close().await;
        waited += handed_over.elapsed();
        drop(deliveries);
        let tally = tally.await.map_err(|error| Failure::failed(error.to_string()))?;
        let took = started.elapsed();
        sent?;
        if let (0, Some(error)) = (tally.written_count, &tally.first_error) {
            return Err(Failure::from(error.clone()));
        }
        let summary = Summary {
            record_count: tally.written_count,
            failed_count: tally.failed_count,
            byte_count: tally.written_count.saturating_mul(self.size as u64),
            took,
            latency_of: match self.rate {
                _ if acks == Acks::None => "until a record was written to the socket; --acks 0 has no acknowledgement",
                0 => "from send to acknowledgement; without --rate this is mostly the queue in this process",
                _ => "from when a record was due until it was acknowledged; includes the linger time",
            },
            verdict: self.verdict(waited, took),
            latencies: tally.latencies,
            waited,
            waited_for: "for room in the producer's buffer, and for the last acknowledgements",
        };
        summary.print(self.output.format)?;
        match tally.first_error {
            Some(error) => Err(Failure::failed(format!("{} record(s) not acknowledged: {error}", tally.failed_count))),
            None => Ok(()),
        }
    }

    async fn send(
        &self,
        producer: &Producer,
        deliveries: &mpsc::Sender<(Instant, Delivery)>,
        started: Instant,
        waited: &mut Duration,
    ) -> Result<(), Failure> {
        let values = values(self.size);
        let pace = Pace::new(started, self.rate);
        for number in 0..self.records {
            let from = pace.wait(number).await;
            let mut record = ProducerRecord::new(&self.topic).value(values[(number % VALUE_COUNT) as usize].clone());
            if self.keys > 0 {
                record = record.key(format!("key-{}", number % self.keys));
            }
            let before = Instant::now();
            // The tally ends early only if it panicked, which its owner hears of.
            let Ok(place) = deliveries.reserve().await else { return Ok(()) };
            let delivery = producer.send(record).await?;
            // Handing over takes a microsecond unless there is no room.
            *waited += before.elapsed().saturating_sub(HAND_OVER);
            place.send((from, delivery));
        }
        Ok(())
    }

    fn verdict(&self, waited: Duration, took: Duration) -> String {
        let share = waited.as_secs_f64() / took.as_secs_f64().max(1e-9);
        match self.rate {
            0 if share > 0.5 => {
                "The cluster was the bottleneck: this process waited for it most of the time.".to_owned()
            }
            0 => "This process was the bottleneck: it was busy sending records most of the time.".to_owned(),
            rate if share > 0.05 => format!("The cluster did not keep up with {rate} records/s."),
            rate => format!("The cluster sustained the requested rate: {rate} records/s."),
        }
    }
}

async fn count(mut queue: mpsc::Receiver<(Instant, Delivery)>, latencies: Latencies) -> Tally {
    let mut tally = Tally { latencies, written_count: 0, failed_count: 0, first_error: None };
    // In the order in which they come: partitions do not wait for one another.
    let mut open = FuturesUnordered::new();
    let mut is_over = false;
    while !is_over || !open.is_empty() {
        tokio::select! {
            biased;
            Some((from, outcome)) = open.next(), if !open.is_empty() => {
                let from: Instant = from;
                let outcome: Result<_, ClientError> = outcome;
                match outcome {
                    Ok(_) => {
                        tally.written_count += 1;
                        tally.latencies.record(from.elapsed());
                    }
                    Err(error) => {
                        tally.failed_count += 1;
                        tally.first_error.get_or_insert(error);
                    }
                }
            }
            next = queue.recv(), if !is_over => match next {
                Some((from, delivery)) => open.push(async move { (from, delivery.wait().await) }),
                None => is_over = true,
            },
        }
    }
    tally
}

/// Random bytes: a codec finds nothing in them, and values differ.
pub(super) fn values(size: usize) -> Vec<Bytes> {
    let value = |_| {
        let mut bytes = vec![0; size];
        rand::Rng::fill_bytes(&mut rand::rng(), &mut bytes);
        Bytes::from(bytes)
    };
    (0..VALUE_COUNT).map(value).collect()
}

const VALUE_COUNT: u64 = 64;
/// The most records whose outcome has not been checked yet.
const QUEUE_MAX: usize = 65_536;
const HAND_OVER: Duration = Duration::from_micros(20);
