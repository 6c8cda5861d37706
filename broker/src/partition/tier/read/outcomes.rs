//! The aborted transactions of an object, including those that were aborted or torn after its upload (REPLICATION S16).

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use thalweg_model::{Offset, ProducerId};
use thalweg_proto::v1::{BucketHead, ObjectEntry, ObjectFooter};
use thalweg_storage::{AbortedTxn, ProducerReplay, ReadError, ReadView};
use thalweg_wire::batch::{BATCH_HEADER_BYTES, Batches};
use thalweg_wire::records::{ControlRecord, Records};

use super::{Chunk, Miss, TierReader, history};
use crate::machine::tier::torn_transactions::{Neighbour, ObjectFacts, Span, Verdict};

/// For a `read_committed` reader of one chunk.
#[derive(Clone)]
pub(crate) struct Outcomes {
    object: Arc<ObjectFacts>,
    verdict: Verdict,
}

impl Outcomes {
    /// Where a response from `from` must end. A client drops a producer's records until it sees an abort marker, so after the commit
    /// marker of a hidden transaction it would drop the next transaction too.
    pub(crate) fn response_end(&self, from: Offset) -> Offset {
        let ends = self.verdict.hidden.iter().map(|span| span.last_offset.plus(1));
        ends.filter(|end| *end > from).min().unwrap_or(Offset::MAX)
    }

    /// The transactions to hide in `from..to`, wherever their markers are. May wait for the disk.
    ///
    /// # Errors
    /// [`ReadError::OutOfRange`]: a marker was evicted meanwhile, and the read must be repeated.
    pub(crate) fn aborted(&self, view: &ReadView, from: Offset, to: Offset) -> Result<Vec<AbortedTxn>, ReadError> {
        let Verdict { hidden, undecided, local_offset: offset } = &self.verdict;
        let mut local = Vec::new();
        if !undecided.is_empty() {
            let (found, log_start_offset) = (aborted_at(view, *offset), view.log_start_offset());
            if log_start_offset > *offset {
                return Err(ReadError::OutOfRange {
                    offset: *offset,
                    log_start_offset,
                    log_end_offset: view.log_end_offset(),
                });
            }
            local = found?;
        }
        let later = undecided.iter().filter(|span| local.contains(&span.producer_id));
        let all = self.object.aborted.iter().chain(hidden).chain(later);
        let found = all.filter(|span| span.first_offset < to && span.last_offset >= from).map(|span| AbortedTxn {
            producer_id: span.producer_id,
            first_offset: span.first_offset,
            last_offset: span.last_offset,
            // A lower bound: footers do not store it, and no reader uses it.
            last_stable_offset: Offset::ZERO,
        });
        Ok(found.collect())
    }
}

/// Includes each producer whose transaction is open at `offset` and aborted in the local log.
fn aborted_at(view: &ReadView, offset: Offset) -> Result<Vec<ProducerId>, ReadError> {
    let mut found = Vec::from_iter(view.aborted_transactions(offset, offset)?.iter().map(|one| one.producer_id));
    // A replica that was copied without the bucket's producer state has no index entries for the markers at its start.
    if offset == view.log_start_offset() {
        let bytes = Bytes::from(view.read(offset, view.log_end_offset(), MARKERS_BYTES_MAX, false)?.read()?);
        let mut first_markers = BTreeMap::new();
        for (header, batch) in Batches::new(&bytes).flatten().filter(|(header, _)| header.is_control()) {
            let records = Records::open(&bytes.slice_ref(batch), MARKERS_BYTES_MAX).ok();
            let marker = records.and_then(|mut records| ControlRecord::read(&records.next()?.ok()?));
            first_markers.entry(header.producer_id).or_insert(matches!(marker, Some(ControlRecord::Abort { .. })));
        }
        found.extend(first_markers.into_iter().filter_map(|(id, is_abort)| is_abort.then_some(id)));
    }
    Ok(found)
}

impl TierReader<'_> {
    pub(crate) fn outcomes(self, chunk: &Chunk) -> Result<Outcomes, Miss> {
        let (entry, object) = (&chunk.object.entry, Arc::clone(&chunk.object.transactions));
        // The uploader had all markers, and its log loses none while it leads. An object that a rewind has shortened is an exception.
        let is_own = self.partition.leader_epoch().is_some_and(|epoch| epoch.0.unsigned_abs() == uploader(entry));
        let verdict = match history(self.partition).filter(|head| !is_own || head.rewind_epoch > 0) {
            Some(head) => object.judge(|offset| self.neighbour(&head, entry, offset))?,
            None => Verdict::default(),
        };
        Ok(Outcomes { object, verdict })
    }

    fn neighbour(self, head: &BucketHead, of: &ObjectEntry, offset: Offset) -> Result<Neighbour, Miss> {
        if offset.0 < head.log_start_offset {
            return Ok(Neighbour::Nothing);
        }
        if offset >= self.local_start() {
            return Ok(Neighbour::Local);
        }
        let entry = self.entry(head, offset)?;
        // One empty batch, for offsets that neither the log nor the bucket had (S7).
        if entry.data_bytes == BATCH_HEADER_BYTES as u64 {
            return Ok(Neighbour::Lost);
        }
        match self.remaining(head, &entry) {
            // Readers stop at that object, and its uploader knew no other outcome.
            Err(Miss::Damaged) if uploader(&entry) == uploader(of) => Ok(Neighbour::Nothing),
            found => Ok(found?.map_or(Neighbour::Lost, |object| Neighbour::Object(Arc::clone(&object.transactions)))),
        }
    }
}

fn uploader(entry: &ObjectEntry) -> u32 {
    entry.id.unwrap_or_default().leader_epoch
}

/// `continued`: from a scan of the object.
pub(crate) fn object_facts(
    entry: &ObjectEntry,
    footer: &ObjectFooter,
    continued: Option<Vec<(ProducerId, Offset)>>,
) -> ObjectFacts {
    let end = Offset(footer.head.as_ref().and_then(|head| head.newest).map_or(0, |own| own.end_offset));
    let producers = ProducerReplay::transactional_producers(&footer.producers, end).into_iter();
    let aborted = footer.aborted.iter().map(|range| Span {
        producer_id: ProducerId(range.producer_id),
        first_offset: Offset(range.first_offset),
        last_offset: Offset(range.last_offset),
    });
    ObjectFacts {
        offsets: Offset(entry.base_offset)..Offset(entry.end_offset),
        open: producers.filter_map(|(id, _, first_offset)| Some((id, first_offset?))).collect(),
        aborted: aborted.collect(),
        continued,
    }
}

/// Over 3,000 markers.
const MARKERS_BYTES_MAX: usize = 256 << 10;
