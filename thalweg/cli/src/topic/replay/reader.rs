//! Reads a partition from a given offset.

use std::time::{Duration, Instant};

use thalweg_admin::failure::Failure;
use thalweg_client::{
    Client, Consumer, ConsumerConfig, Isolation, Offset, OffsetReset, Record, RecordSet, StartAt, TopicPartition,
};

use crate::shared::outage::check_silence;

pub(super) struct Reader {
    client: Client,
    consumer: Consumer,
    /// The offset after the last record that was returned, while the consumer continues from there.
    next: Option<(TopicPartition, Offset)>,
    fetched: Option<std::iter::Peekable<RecordSet>>,
    /// The offset after the fetched records.
    fetched_end: Offset,
}

impl Reader {
    pub(super) fn new(client: &Client, isolation: Isolation) -> Result<Reader, Failure> {
        let config = ConsumerConfig {
            offset_reset: OffsetReset::None,
            isolation,
            auto_commit: None,
            // A fetch that waits at the end of one partition delays the next.
            fetch_wait: Duration::from_millis(20),
            ..ConsumerConfig::default()
        };
        let consumer = Consumer::new(client, config)?;
        Ok(Reader { client: client.clone(), consumer, next: None, fetched: None, fetched_end: Offset::ZERO })
    }

    /// The first record in `from..end`, where `end` must not exceed the end of the log. Ascending calls share fetches.
    pub(super) async fn first_in(
        &mut self,
        tp: &TopicPartition,
        from: Offset,
        end: Offset,
    ) -> Result<Option<Record>, Failure> {
        if from >= end {
            return Ok(None);
        }
        if !self.next.as_ref().is_some_and(|(at, next)| at == tp && (*next..=self.fetched_end).contains(&from)) {
            self.consumer.assign([(tp.clone(), StartAt::Offset(from))])?;
            self.consumer.seek(tp, StartAt::Offset(from))?;
            (self.fetched, self.fetched_end) = (None, from);
        }
        self.next = Some((tp.clone(), from));
        loop {
            let is_before_end =
                |next: &thalweg_client::Result<Record>| !next.as_ref().is_ok_and(|one| one.offset >= end);
            while let Some(record) = self.fetched.as_mut().and_then(|set| set.next_if(is_before_end)).transpose()? {
                if record.offset >= from {
                    self.next = Some((tp.clone(), record.offset.plus(1)));
                    return Ok(Some(record));
                }
            }
            if self.fetched_end >= end {
                return Ok(None);
            }
            let began = Instant::now();
            let set = loop {
                if let Some(set) = self.consumer.poll(POLL_TIMEOUT).await? {
                    break set;
                }
                let checked = check_silence(&self.client, tp.topic.as_str(), began).await;
                checked.map_err(|failure| failure.at(&tp.to_string()))?;
            };
            self.fetched_end = set.next_offset;
            self.fetched = Some(set.peekable());
        }
    }
}

const POLL_TIMEOUT: Duration = Duration::from_secs(1);
