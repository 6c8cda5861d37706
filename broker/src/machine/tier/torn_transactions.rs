//! Keeps a transaction whole or hidden when the bucket has only a part of it (REPLICATION S16).

use std::ops::Range;
use std::sync::Arc;

use thalweg_model::{Offset, ProducerId};
use thalweg_proto::v1::BucketHead;

/// What one object says of transactions.
#[derive(Clone, Debug, Default)]
pub(crate) struct ObjectFacts {
    pub offsets: Range<Offset>,
    /// Without a marker at the object's end, each with its first offset.
    pub open: Vec<(ProducerId, Offset)>,
    /// Known to be aborted at the upload.
    pub aborted: Vec<Span>,
    /// Those that end here and may have begun earlier, each with its marker's offset. `None` unless lost objects are skipped.
    pub continued: Option<Vec<(ProducerId, Offset)>>,
}

/// The offsets that hold one transaction's records, both inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
    pub last_offset: Offset,
}

/// What lies at an offset.
pub(crate) enum Neighbour {
    Object(Arc<ObjectFacts>),
    /// Readers skip it.
    Lost,
    /// The local log.
    Local,
    /// Nothing that could change an outcome, such as offsets below the log start.
    Nothing,
}

/// The transactions of one object that its footer does not list as aborted, and that may have to be hidden all the same.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Verdict {
    pub hidden: Vec<Span>,
    /// Their markers lie in the local log, from `local_offset` on.
    pub undecided: Vec<Span>,
    pub local_offset: Offset,
}

impl ObjectFacts {
    /// Follows each transaction that crosses a border of this object to both of its ends.
    pub(crate) fn judge<E>(&self, at: impl Fn(Offset) -> Result<Neighbour, E>) -> Result<Verdict, E> {
        let Range { start, end } = self.offsets;
        let (mut verdict, mut open) = (Verdict::default(), Vec::new());
        for &(producer_id, marker) in self.continued.iter().flatten() {
            if !self.aborts(producer_id, marker) && begins_in_loss(producer_id, start, &at)? {
                verdict.hidden.push(Span { producer_id, first_offset: start, last_offset: marker });
            }
        }
        for &(producer_id, first_offset) in self.open.iter().filter(|(id, _)| !self.aborts(*id, end)) {
            let is_torn = self.continued.is_some() && first_offset < start && begins_in_loss(producer_id, start, &at)?;
            let span = Span { producer_id, first_offset, last_offset: end };
            if is_torn { verdict.hidden.push(span) } else { open.push(span) }
        }
        let mut border = end;
        while !open.is_empty() {
            match at(border)? {
                Neighbour::Object(next) if next.offsets.end > border => {
                    verdict.hidden.extend(open.extract_if(.., |span| next.aborts(span.producer_id, border)));
                    open.retain(|span| next.began_before(span.producer_id, border));
                    border = next.offsets.end;
                }
                Neighbour::Lost => verdict.hidden.append(&mut open),
                Neighbour::Local => return Ok(Verdict { undecided: open, local_offset: border, ..verdict }),
                Neighbour::Object(_) | Neighbour::Nothing => break,
            }
        }
        Ok(verdict)
    }

    /// Whether the producer's transaction that is open just before `offset` is aborted.
    fn aborts(&self, id: ProducerId, offset: Offset) -> bool {
        self.aborted
            .iter()
            .any(|span| span.producer_id == id && span.first_offset < offset && offset <= span.last_offset)
    }

    fn began_before(&self, id: ProducerId, offset: Offset) -> bool {
        self.open.iter().any(|(open, first_offset)| *open == id && *first_offset < offset)
    }
}

/// Whether a transaction that the producer may have open at `border` can have records in a lost object.
fn begins_in_loss<E>(
    id: ProducerId,
    mut border: Offset,
    at: impl Fn(Offset) -> Result<Neighbour, E>,
) -> Result<bool, E> {
    loop {
        match at(border.plus(-1))? {
            Neighbour::Object(before)
                if before.offsets.start < border && before.began_before(id, before.offsets.start) =>
            {
                border = before.offsets.start;
            }
            Neighbour::Lost => return Ok(true),
            Neighbour::Object(_) | Neighbour::Local | Neighbour::Nothing => return Ok(false),
        }
    }
}

/// Whether a transaction that is open in a leader's log has lost its end. Records are uploaded only after their marker (S1).
pub(crate) fn has_lost_its_end(head: &BucketHead, first_offset: Offset) -> bool {
    (head.log_start_offset..head.end_offset).contains(&first_offset.0)
}

/// Bounds the cleaner of a log with a backup. Else: 1. it clears the transactional flag of a transaction's first record; 2. another
/// producer's open transaction keeps the second record out of the backup; 3. a restore cannot hide the first.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CleanerBound {
    /// Every transaction that begins below it also ends below the last stable offset.
    settled: Offset,
    /// An earlier last stable offset and high watermark.
    pending: (Offset, Offset),
}

impl CleanerBound {
    /// `unstable`: from the last stable offset to the high watermark. Returns the bound, exclusive.
    pub(crate) fn advance(&mut self, unstable: Range<Offset>) -> Offset {
        if unstable.is_empty() {
            *self = CleanerBound { settled: unstable.end, pending: (unstable.end, unstable.end) };
        } else if unstable.start >= self.pending.1 {
            *self = CleanerBound { settled: self.pending.0, pending: (unstable.start, unstable.end) };
        }
        self.settled.min(unstable.start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: ProducerId = ProducerId(7);

    /// Five objects of ten offsets each. A transaction begins at 15, and its marker lies at 35.
    fn object(number: i64) -> ObjectFacts {
        ObjectFacts {
            offsets: Offset(number * 10)..Offset(number * 10 + 10),
            open: Vec::from_iter((1..3).contains(&number).then_some((ID, Offset(15)))),
            aborted: Vec::new(),
            continued: Some(Vec::from_iter((number == 3).then_some((ID, Offset(35))))),
        }
    }

    fn judge(number: i64, at: impl Fn(i64) -> Option<Neighbour>) -> Verdict {
        let at = |Offset(offset)| at(offset / 10).unwrap_or_else(|| Neighbour::Object(Arc::new(object(offset / 10))));
        object(number).judge(|offset| Ok::<_, ()>(at(offset))).unwrap()
    }

    #[test]
    fn all_remaining_objects_hide_a_transaction_exactly_if_one_of_its_objects_is_lost() {
        for lost in 0..32 {
            let is_lost = |number: i64| (lost >> number) & 1 == 1;
            for number in (1..4).filter(|number| !is_lost(*number)) {
                let verdict = judge(number, |other| is_lost(other).then_some(Neighbour::Lost));
                assert_eq!(verdict.hidden.len(), usize::from((1..4).any(is_lost)), "{lost:05b} {number}");
            }
        }
    }

    #[test]
    fn a_later_abort_applies_to_earlier_objects_unless_it_is_of_the_next_transaction() {
        for (first, last, count) in [(15, 35, 1), (36, 38, 0)] {
            let aborted = vec![Span { producer_id: ID, first_offset: Offset(first), last_offset: Offset(last) }];
            let later = Arc::new(ObjectFacts { aborted, ..object(3) });
            assert_eq!(judge(1, |other| (other == 3).then(|| Neighbour::Object(later.clone()))).hidden.len(), count);
        }
        let verdict = judge(1, |other| (other == 3).then_some(Neighbour::Local));
        assert_eq!((verdict.hidden.len(), verdict.undecided.len(), verdict.local_offset), (0, 1, Offset(30)));
    }

    #[test]
    fn a_trim_beyond_an_open_transaction_does_not_abort_it() {
        let head = BucketHead { log_start_offset: 5, end_offset: 8, ..BucketHead::default() };
        assert_eq!([4, 5, 7, 8].map(|first| has_lost_its_end(&head, Offset(first))), [false, true, true, false]);
    }

    #[test]
    fn the_cleaner_follows_overlapping_transactions_one_step_behind() {
        let mut bound = CleanerBound::default();
        let bounds =
            [(1, 4), (3, 6), (5, 9), (9, 12), (14, 14)].map(|(from, to)| bound.advance(Offset(from)..Offset(to)).0);
        assert_eq!(bounds, [0, 0, 1, 5, 14]);
    }
}
