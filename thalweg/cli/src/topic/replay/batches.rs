//! Reads the letters in the order of their partitions, and cuts them into transactions that may span many partitions.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use thalweg_admin::failure::Failure;
use thalweg_client::{Client, Isolation, Offset, ProducerRecord, Record, TopicPartition};

use super::letter::Origin;
use super::reader::Reader;
use super::resolve::{Outcome, Resolver};

pub(super) struct Batches {
    reader: Reader,
    /// What is not read yet.
    left: VecDeque<(TopicPartition, Range<Offset>)>,
    /// What is read and not resolved yet.
    ahead: VecDeque<Found>,
}

/// The only letter in some offsets of a partition, or none.
struct Found {
    tp: TopicPartition,
    offsets: Range<Offset>,
    letter: Option<Record>,
}

/// The letters of one partition in one transaction.
pub(super) struct Batch {
    pub tp: TopicPartition,
    pub letters: Vec<Letter>,
    /// Its end is the offset to commit.
    pub offsets: Range<Offset>,
}

pub(super) struct Letter {
    pub offset: Offset,
    pub source: Option<String>,
    /// The record to produce, or the reason that there is none.
    pub record: Result<ProducerRecord, Outcome>,
}

impl Batches {
    pub(super) fn new(client: &Client, ranges: BTreeMap<TopicPartition, Range<Offset>>) -> Result<Batches, Failure> {
        let reader = Reader::new(client, Isolation::ReadCommitted)?;
        Ok(Batches { reader, left: ranges.into_iter().collect(), ahead: VecDeque::new() })
    }

    /// Those of the next transaction; empty at the end. A partition without new letters has one too, because a commit
    /// postpones the expiry of its offset.
    pub(super) async fn next(&mut self, resolver: &mut Resolver<'_>) -> Result<Vec<Batch>, Failure> {
        if self.ahead.is_empty() {
            self.read().await?;
            resolver.read_ahead(Vec::from_iter(self.ahead.iter().filter_map(|one| one.letter.as_ref()))).await?;
        }
        let (mut batches, mut bytes) = (Vec::<Batch>::new(), 0);
        while bytes < TRANSACTION_BYTES
            && let Some(Found { tp, offsets, letter }) = self.ahead.pop_front()
        {
            if batches.last().is_none_or(|last| last.tp != tp) {
                batches.push(Batch { tp, letters: Vec::new(), offsets: offsets.clone() });
            }
            let batch = batches.last_mut().expect("it was just found or added");
            batch.offsets.end = offsets.end;
            let Some(letter) = letter else { continue };
            let (offset, origin) = (letter.offset, Origin::of(&letter));
            let source = origin.as_ref().map(|origin| origin.tp.topic.to_string());
            let record = resolver.resolve(letter, &batch.tp, origin).await?;
            if let Ok(record) = &record {
                let headers = record.headers.iter().map(|header| &header.value);
                bytes += headers.chain([&record.key, &record.value]).flatten().map(|one| one.len()).sum::<usize>();
            }
            batch.letters.push(Letter { offset, source, record });
        }
        Ok(batches)
    }

    async fn read(&mut self) -> Result<(), Failure> {
        let (mut bytes, mut has_read_ahead) = (0, false);
        while self.ahead.len() < TRANSACTION_LETTERS
            && bytes < TRANSACTION_BYTES
            && let Some((tp, left)) = self.left.front().cloned()
        {
            if !left.is_empty() && !self.reader.has(&tp, left.start) && !std::mem::replace(&mut has_read_ahead, true) {
                let unread = self.left.iter().take(TRANSACTION_LETTERS).filter(|(_, left)| !left.is_empty());
                // Only as far as this transaction can reach.
                let (mut starts, mut count) = (BTreeMap::new(), 0);
                for (tp, left) in unread {
                    starts.insert(tp.clone(), left.start);
                    count += left.end.since(left.start);
                    if count >= TRANSACTION_LETTERS as i64 {
                        break;
                    }
                }
                self.reader.read_ahead(starts).await?;
            }
            let letter = self.reader.first_in(&tp, left.start, left.end).await?;
            let next = letter.as_ref().map_or(left.end, |letter| letter.offset.plus(1));
            if next < left.end {
                self.left[0].1.start = next;
            } else {
                self.left.pop_front();
            }
            bytes += letter.iter().flat_map(|one| [&one.key, &one.value]).flatten().map(|one| one.len()).sum::<usize>();
            self.ahead.push_back(Found { tp, offsets: left.start..next, letter });
        }
        Ok(())
    }
}

/// The transactions that replace a refused one, the first last: one for each letter, and one for the partitions without any.
///
/// Halves would need fewer, but most workers also read aborted records, and would get a letter again with each refused half.
pub(super) fn split(batches: Vec<Batch>) -> Vec<Vec<Batch>> {
    let (idle, batches): (Vec<_>, Vec<_>) = batches.into_iter().partition(|batch| batch.letters.is_empty());
    let parts = batches.into_iter().rev().flat_map(|Batch { tp, letters, offsets }| {
        let mut end = offsets.end;
        letters.into_iter().rev().map(move |letter| {
            let offsets = letter.offset..std::mem::replace(&mut end, letter.offset);
            vec![Batch { tp: tp.clone(), letters: vec![letter], offsets }]
        })
    });
    parts.chain((!idle.is_empty()).then_some(idle)).collect()
}

/// A partition without a letter counts as one.
const TRANSACTION_LETTERS: usize = 500;
const TRANSACTION_BYTES: usize = 4 << 20;
