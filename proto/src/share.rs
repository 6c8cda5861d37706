//! Reads and writes the unfinished offsets of a share partition's stored state.

use prost::encoding::{decode_varint, encode_varint};

use crate::v1::ShareState;

impl ShareState {
    /// The first unfinished offset.
    pub fn start_offset(&self) -> i64 {
        let first = self.ranges.first().map_or(self.end_offset, |range| range.first_offset);
        self.undelivered_offsets().next().map_or(first, |undelivered| undelivered.min(first))
    }

    /// Ascending, and below `end_offset`.
    pub fn undelivered_offsets(&self) -> impl Iterator<Item = i64> {
        let (mut rest, mut offset) = (&self.undelivered[..], 0_i64);
        let offsets = std::iter::from_fn(move || {
            offset = offset.checked_add_unsigned(decode_varint(&mut rest).ok()?)?;
            Some(offset)
        });
        offsets.take_while(|offset| *offset < self.end_offset)
    }

    /// `offsets` must ascend, and must not be negative.
    pub fn set_undelivered_offsets(&mut self, offsets: impl Iterator<Item = i64>) {
        let (mut bytes, mut previous) = (Vec::new(), 0);
        for offset in offsets {
            encode_varint(offset.abs_diff(previous), &mut bytes);
            previous = offset;
        }
        self.undelivered = bytes.into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::ShareRange;

    #[test]
    fn undelivered_offsets_count_for_the_start_until_the_end_is_cut_below_them() {
        let ranges = vec![ShareRange { first_offset: 1_005, count: 1, ..Default::default() }];
        let mut state = ShareState { end_offset: 1 << 40, ranges, ..Default::default() };
        state.set_undelivered_offsets([1_000, 1_001, 1_100, 1 << 39].into_iter());
        assert_eq!(Vec::from_iter(state.undelivered_offsets()), [1_000, 1_001, 1_100, 1 << 39]);
        assert_eq!((state.start_offset(), state.undelivered.len()), (1_000, 10));

        let cut = ShareState { end_offset: 900, ranges: Vec::new(), ..state };
        assert_eq!((cut.start_offset(), cut.undelivered_offsets().count()), (900, 0));
    }

    #[test]
    fn invalid_bytes_end_the_offsets() {
        for bytes in [&[7, 0x80][..], &[7, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1]] {
            let state = ShareState { end_offset: i64::MAX, undelivered: bytes.to_vec().into(), ..Default::default() };
            assert_eq!(Vec::from_iter(state.undelivered_offsets()), [7]);
        }
    }
}
