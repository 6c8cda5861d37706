//! Writes the records of one admitted request to one partition, in their order.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use thalweg_client::{ClientError, Producer, ProducerConfig, ProducerRecord, Timestamp};

use super::admission::{Admission, PROGRESS_TIMEOUT, Place, Source};
use super::body::{Record, VALUE_BYTES_MAX};
use super::connections::{Connections, ProducerFit, lock};
use super::report::{Fault, Report};
use crate::error::Result;

#[derive(Clone)]
pub(crate) struct Target {
    pub source: Source,
    /// The key of all records.
    pub key: Option<Bytes>,
}

/// Counts as under way in [`Admission`] until it is dropped.
pub(super) struct Write {
    admission: Arc<Mutex<Admission>>,
    target: Target,
    place: Place,
    has_stalled: bool,
}

impl Write {
    pub(super) fn begin(admission: &Arc<Mutex<Admission>>, target: Target, place: Place) -> Write {
        lock(admission).begin_write(Instant::now(), &target.source, place.partition);
        Write { admission: Arc::clone(admission), target, place, has_stalled: false }
    }

    /// Ends when each record has its result, or when none has got one for `PROGRESS_TIMEOUT`.
    ///
    /// # Errors
    /// Nothing was sent.
    pub(super) async fn store(
        mut self,
        connections: &Connections,
        records: Vec<Record>,
        batch_bytes_max: Option<usize>,
        now: Timestamp,
    ) -> Result<Report> {
        let Place { partition, leader } = self.place;
        // The producer would split a batch that the topic refuses, but `doctor` would report each refusal.
        let batch_bytes = batch_bytes_max.map_or(BATCH_BYTES, |max| (max / 2).clamp(1, BATCH_BYTES));
        let fit = ProducerFit { broker: leader, batch_bytes };
        let producer =
            connections.take_producer(fit).map_or_else(|| self.new_producer(connections, batch_bytes), Ok)?;
        let template = ProducerRecord {
            partition: Some(partition),
            key: self.target.key.clone(),
            timestamp: Some(now),
            ..ProducerRecord::new(&self.target.source.topic)
        };

        let mut deliveries = Vec::new();
        let sending = async {
            for value in records.iter().flatten() {
                deliveries.push(producer.send(template.clone().value(value.clone())).await?);
            }
            producer.flush().await;
            Ok::<(), ClientError>(())
        };
        let sent = tokio::select! {
            biased;
            sent = sending => sent,
            () = self.until_stalled(&producer) => Err(ClientError::Closed),
        };
        self.has_stalled = sent == Err(ClientError::Closed);
        let mut report = Report::new(partition, producer.retry_cause().map(|(error, _)| error));
        // Dropping the producer ends its retries, and gives every delivery its result.
        let producer = sent.is_ok().then_some(producer);
        let unsent = sent.err().unwrap_or(ClientError::Closed);

        let mut deliveries = deliveries.into_iter();
        for record in records {
            tokio::task::coop::consume_budget().await;
            let value_bytes = record.as_ref().map_or(0, Bytes::len);
            let result = match record.map(|_| deliveries.next()) {
                Ok(Some(delivery)) => delivery.wait().await.map(|delivered| delivered.offset).map_err(Fault::from),
                Ok(None) => Err(Fault::from(unsent.clone())),
                Err(refusal) => Err(Fault::Body(refusal)),
            };
            if result.is_ok() {
                report.add_bytes(self.target.key.as_ref().map_or(0, Bytes::len) + value_bytes);
            }
            report.add(result);
        }
        if let Some(producer) = producer.filter(|_| !report.status().is_server_error()) {
            connections.return_producer(fit, producer);
        }
        Ok(report)
    }

    async fn until_stalled(&self, producer: &Producer) {
        let result_count = || {
            let stats = producer.stats();
            stats.acknowledged_count + stats.failed_count
        };
        let (mut count, mut progress_at) = (result_count(), Instant::now());
        while progress_at.elapsed() < PROGRESS_TIMEOUT {
            tokio::time::sleep(PROGRESS_INTERVAL).await;
            let latest = result_count();
            if latest > count {
                (count, progress_at) = (latest, Instant::now());
                lock(&self.admission).note_progress(progress_at, &self.target.source, self.place.partition);
            }
        }
    }

    fn new_producer(&self, connections: &Connections, batch_bytes: usize) -> thalweg_client::Result<Producer> {
        let config = ProducerConfig {
            create_topics: false,
            // Batches leave when they are full, and the last one with the flush.
            linger: Duration::from_secs(1),
            batch_bytes,
            in_flight_max: 1,
            request_bytes_max: BUFFER_BYTES,
            buffer_bytes: BUFFER_BYTES,
            block_timeout: NO_TIMEOUT,
            delivery_timeout: NO_TIMEOUT,
            ..ProducerConfig::default()
        };
        // A quota's pause falls on the user's next requests. Within this one, it could outlast the sender's timeout, and each
        // retry would then store the same records again.
        let (admission, user) = (Arc::clone(&self.admission), self.target.source.user.clone());
        let on_pause = move |broker, pause| lock(&admission).pause(&user, broker, Instant::now() + pause);
        Ok(Producer::new(&connections.client, config)?.with_delegated_pauses(on_pause))
    }
}

impl Drop for Write {
    fn drop(&mut self) {
        lock(&self.admission).end_write(Instant::now(), &self.target.source, self.place.partition, self.has_stalled);
    }
}

/// The most memory that a request needs from its parsing on: the text, the lists of records and deliveries, the producer's buffer,
/// the batch in flight and a connection.
pub(super) fn memory_bytes(text_bytes: usize, record_count: usize, key_bytes: usize) -> usize {
    let encoded_bytes = text_bytes + record_count * (key_bytes + RECORD_FRAMING_BYTES);
    text_bytes + record_count * RECORD_STATE_BYTES + 2 * encoded_bytes.min(BUFFER_BYTES) + CONNECTION_BYTES
}

const BATCH_BYTES: usize = 512 << 10;
/// Holds the largest value with its key and framing.
const BUFFER_BYTES: usize = VALUE_BYTES_MAX + 1_024;
const RECORD_FRAMING_BYTES: usize = 16;
const RECORD_STATE_BYTES: usize = 96;
const CONNECTION_BYTES: usize = 256 << 10;
/// Only the lack of progress ends a request.
const NO_TIMEOUT: Duration = Duration::from_secs(365 * 86_400);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);
