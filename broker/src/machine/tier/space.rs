//! Decides when a log directory rolls, uploads and evicts early, so that uploaded bytes can serve as free space.
//!
//! Only whole segments below the uploaded end can be evicted. All other bytes of a tiered log are *pinned*. The *room* is the space
//! that would be spare after an eviction. While the pinned bytes are no more than the room, nothing is hurried.

use std::cmp::Reverse;
use std::time::Duration;

use thalweg_model::Offset;
use thalweg_storage::retention::SegmentAge;

/// The volume of a log directory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Volume {
    pub total_bytes: u64,
    /// Free beyond `log.dir.reserve.bytes`.
    pub spare_bytes: u64,
    /// What the broker has appended lately.
    pub bytes_per_second: u64,
}

/// The local bytes of one tiered replica.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Footprint {
    pub evictable_bytes: u64,
    pinned_bytes: u64,
    /// The end of the sealed segments, if they are not all uploaded.
    sealed_end: Option<Offset>,
}

/// What a topic's configuration says of early uploads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Uploads {
    Allowed,
    /// By `remote.copy.lag.*`, which yields only to a nearly full disk.
    Delayed,
    Paused,
}

/// How a replica's pinned bytes become evictable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Relief {
    /// Seal the active segment, and have the leader upload it.
    Roll,
    /// Have the leader upload the records below this offset. No roll comes before, so an outage of the bucket adds one segment only.
    Upload(Offset),
}

impl Volume {
    /// Whether all uploaded segments go now, whatever `local.retention.*` says.
    pub(crate) fn is_nearly_full(self) -> bool {
        let margin = (self.total_bytes / MARGIN_DIVISOR).min(MARGIN_BYTES_MAX);
        self.spare_bytes <= margin.max(self.bytes_per_second.saturating_mul(EVICTION_TIME.as_secs()))
    }

    /// Takes the largest replicas until the others pin half of the room, so that each roll and each object frees as much as it can.
    /// Returns their positions in `replicas`.
    pub(crate) fn reliefs(self, replicas: &[(Footprint, Uploads)]) -> Vec<(usize, Relief)> {
        let room = replicas.iter().map(|(log, _)| log.evictable_bytes).fold(self.spare_bytes, u64::saturating_add);
        let may_hurry = |uploads| match uploads {
            Uploads::Allowed => true,
            Uploads::Delayed => self.is_nearly_full(),
            Uploads::Paused => false,
        };
        let mut candidates =
            Vec::from_iter(replicas.iter().enumerate().filter(|(_, (_, uploads))| may_hurry(*uploads)));
        let mut pinned_bytes: u64 = candidates.iter().map(|(_, (log, _))| log.pinned_bytes).sum();
        let mut reliefs = Vec::new();
        if pinned_bytes <= room {
            return reliefs;
        }
        candidates.sort_by_key(|(_, (log, _))| Reverse(log.pinned_bytes));
        for (position, (log, _)) in candidates {
            if pinned_bytes <= room / 2 || log.pinned_bytes < RELIEF_BYTES_MIN {
                break;
            }
            pinned_bytes -= log.pinned_bytes;
            reliefs.push((position, log.sealed_end.map_or(Relief::Roll, Relief::Upload)));
        }
        reliefs
    }
}

impl Footprint {
    /// The last of `segments` is the active one.
    pub(crate) fn of(segments: &[SegmentAge], uploaded_end: Offset) -> Footprint {
        let (evictable, pinned) = segments.split_at(segments.partition_point(|one| one.next_offset <= uploaded_end));
        let bytes = |segments: &[SegmentAge]| segments.iter().map(|segment| segment.size_bytes).sum();
        let sealed_end = pinned.iter().rev().nth(1).map(|sealed| sealed.next_offset);
        Footprint { evictable_bytes: bytes(evictable), pinned_bytes: bytes(pinned), sealed_end }
    }
}

/// All uploaded segments go once the spare space is below this fraction of the volume, or `MARGIN_BYTES_MAX` if that is less.
const MARGIN_DIVISOR: u64 = 20;
const MARGIN_BYTES_MAX: u64 = 8 << 30;
/// From the decision until the files are gone.
const EVICTION_TIME: Duration = Duration::from_secs(5);
/// The files of a new segment take a good part of this.
const RELIEF_BYTES_MIN: u64 = 64 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// Segments that end at these offsets, with records of 1 MiB.
    fn log(ends: &[i64], uploaded_end: i64) -> Footprint {
        let segment = |(base, end): (&i64, &i64)| SegmentAge {
            base_offset: Offset(*base),
            next_offset: Offset(*end),
            size_bytes: end.abs_diff(*base) * MIB,
            newest: None,
        };
        Footprint::of(&Vec::from_iter([0].iter().chain(ends).zip(ends).map(segment)), Offset(uploaded_end))
    }

    fn volume(spare_mebibytes: u64) -> Volume {
        Volume { total_bytes: 1_000 * MIB, spare_bytes: spare_mebibytes * MIB, bytes_per_second: 0 }
    }

    #[test]
    fn the_largest_segments_roll_once_more_is_pinned_than_there_is_room() {
        let logs = [log(&[20], 19), log(&[100], 99), log(&[80], 0), log(&[50], 50)].map(|log| (log, Uploads::Allowed));
        assert_eq!(volume(150).reliefs(&logs), []);
        assert_eq!(volume(149).reliefs(&logs), [(1, Relief::Roll), (2, Relief::Roll)]);
    }

    #[test]
    fn a_log_rolls_again_only_after_its_sealed_segments_are_uploaded() {
        let reliefs = |uploaded_end| volume(0).reliefs(&[(log(&[5, 10, 90], uploaded_end), Uploads::Allowed)]);
        assert_eq!(reliefs(4), [(0, Relief::Upload(Offset(10)))]);
        assert_eq!(reliefs(10), [(0, Relief::Roll)]);
        assert_eq!(reliefs(90), []);
    }

    #[test]
    fn a_copy_lag_yields_to_a_nearly_full_disk_and_a_pause_never() {
        let logs = [Uploads::Paused, Uploads::Delayed].map(|uploads| (log(&[400], 0), uploads));
        assert_eq!(volume(51).reliefs(&logs), []);
        assert_eq!(volume(50).reliefs(&logs), [(1, Relief::Roll)]);
    }

    #[test]
    fn fast_producers_start_the_eviction_earlier() {
        let is_nearly_full = |rate: u64| Volume { bytes_per_second: rate * MIB, ..volume(200) }.is_nearly_full();
        assert_eq!([39, 40].map(is_nearly_full), [false, true]);
    }
}
