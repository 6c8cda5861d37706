//! Decides how many bytes of held records a nearly full disk may take. It takes none unless they can keep the node writing, and stops
//! when deleting them frees nothing.
//!
//! The *capacity* of a log directory is its free space plus the blocks of its logs. Appends leave it unchanged, and so does a deletion
//! that frees its bytes. It falls by the deleted bytes while a snapshot, a hard link or a slow file system keeps their blocks.
//!
//! Other programs change the free space too. A later rise therefore proves nothing, and only permits one more small step. If
//! that frees nothing either, a quarter of both steps must come back.

/// The steps of one log directory. Each is [`SpaceRelease::begin`], [`SpaceRelease::deleted`] and [`SpaceRelease::settled`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SpaceRelease {
    step_bytes: u64,
    capacity_before_step_bytes: u64,
    unfreed: Option<Unfreed>,
    has_returned_late: bool,
    /// Records were deleted, and the [`Usage::room_bytes`] are not free yet.
    is_making_room: bool,
}

/// The steps since the last one that was seen to free its space.
#[derive(Clone, Copy, Debug)]
struct Unfreed {
    step_count: u32,
    deleted_bytes: u64,
    /// The capacity at which a quarter of `deleted_bytes` is back.
    awaited_bytes: u64,
    /// Both since the last step.
    lowest_free_bytes: u64,
    lowest_capacity_bytes: u64,
    has_risen: bool,
}

/// A log directory at one moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    pub free_bytes: u64,
    /// From [`super::hold::free_bytes_min`].
    pub free_bytes_min: u64,
    /// With fewer free bytes, writes are refused.
    pub reserve_bytes: u64,
    pub log_bytes: u64,
    /// Eviction frees these without a loss.
    pub uploaded_bytes: u64,
}

impl SpaceRelease {
    /// With the [`SpaceRelease::awaited_bytes`] from before a restart. The number of steps is not stored, so a mere rise permits none.
    pub(crate) fn resume(awaited_bytes: Option<u64>) -> SpaceRelease {
        let unfreed = |awaited_bytes| Unfreed {
            step_count: 2,
            deleted_bytes: 0,
            awaited_bytes,
            lowest_free_bytes: u64::MAX,
            lowest_capacity_bytes: u64::MAX,
            has_risen: false,
        };
        SpaceRelease { unfreed: awaited_bytes.map(unfreed), ..SpaceRelease::default() }
    }

    pub(crate) fn is_waiting(self) -> bool {
        self.unfreed.is_some_and(|unfreed| !unfreed.has_risen)
    }

    /// `Some` until the last steps are seen to have freed space.
    pub(crate) fn awaited_bytes(self) -> Option<u64> {
        self.unfreed.map(|unfreed| unfreed.awaited_bytes)
    }

    pub(crate) fn observe(&mut self, usage: Usage) {
        // Just above the minimum is not enough: each dip below it would cost another step.
        if usage.free_bytes / 2 >= usage.free_bytes_min {
            *self = SpaceRelease::default();
        }
        self.is_making_room &= usage.lacking_room_bytes() > 0;
        let Some(unfreed) = &mut self.unfreed else { return };

        // Both must rise: ordinary retention raises only the free space, and compressed appends only the capacity.
        unfreed.lowest_free_bytes = unfreed.lowest_free_bytes.min(usage.free_bytes);
        unfreed.lowest_capacity_bytes = unfreed.lowest_capacity_bytes.min(usage.capacity_bytes());
        let rise_bytes =
            (usage.free_bytes - unfreed.lowest_free_bytes).min(usage.capacity_bytes() - unfreed.lowest_capacity_bytes);
        let is_back = usage.capacity_bytes() >= unfreed.awaited_bytes;
        unfreed.has_risen |=
            unfreed.step_count == 1 && (is_back || rise_bytes >= unfreed.deleted_bytes.div_ceil(RISE_DIVISOR));

        // A temporary file that caused the shortage is absent whenever there is no shortage, so only a shortage gives a
        // fair measure.
        if is_back && usage.missing_bytes() > 0 {
            self.unfreed = None;
            // Once, it may be the removal of a temporary file, so the next step stays small.
            if !std::mem::replace(&mut self.has_returned_late, true) {
                self.step_bytes = 0;
            }
        }
    }

    /// Whether deleting up to `held_bytes` keeps the node writing.
    ///
    /// They must free the room, and be at least that large: else a slowly filling disk would take a few records at the moment when
    /// it lacks only a few bytes. While more than their size is spare, the node writes without them. Steps that have begun go on,
    /// because writes that were refused resume only with the whole room.
    pub(crate) fn can_help(self, usage: Usage, held_bytes: u64) -> bool {
        let is_worthwhile = self.is_making_room || held_bytes >= usage.room_bytes().max(usage.spare_bytes());
        is_worthwhile && held_bytes >= usage.lacking_room_bytes().max(1)
    }

    /// The size of the next step, of the `held_bytes` that can be deleted. It is small unless the last one has freed its space.
    pub(crate) fn allowed_bytes(self, usage: Usage, held_bytes: u64) -> u64 {
        if !self.can_help(usage, held_bytes) {
            return 0;
        }
        let grown_bytes = match self.unfreed {
            None => self.step_bytes.saturating_mul(STEP_GROWTH),
            Some(unfreed) if unfreed.has_risen => 0,
            Some(_) => return 0,
        };
        // The smallest backlogs go last, and only if the room needs them.
        let useful_bytes = usage.lacking_room_bytes().max(held_bytes.div_ceil(2));
        usage.missing_bytes().min(useful_bytes).min(usage.small_step_bytes().max(grown_bytes))
    }

    /// The leaders are asked for a step. They may be slow or away, so this may be repeated.
    pub(crate) fn begin(&mut self, usage: Usage) {
        self.capacity_before_step_bytes = usage.capacity_bytes();
    }

    /// Segments of `step_bytes` have left their logs, and their files go next.
    pub(crate) fn deleted(&mut self, usage: Usage, step_bytes: u64) {
        // What other programs have written since the step began does not count against it.
        let before_bytes = self.capacity_before_step_bytes.min(usage.capacity_bytes().saturating_add(step_bytes));
        (self.step_bytes, self.capacity_before_step_bytes) = (step_bytes, before_bytes);
        self.is_making_room = true;

        let (earlier_bytes, awaited_bytes) =
            self.unfreed.map_or((0, before_bytes), |unfreed| (unfreed.deleted_bytes, unfreed.awaited_bytes));
        self.unfreed = Some(Unfreed {
            step_count: self.unfreed.map_or(1, |unfreed| unfreed.step_count + 1),
            deleted_bytes: earlier_bytes.saturating_add(step_bytes),
            awaited_bytes: awaited_bytes.saturating_sub(step_bytes - step_bytes.div_ceil(RISE_DIVISOR)),
            lowest_free_bytes: usage.free_bytes,
            lowest_capacity_bytes: usage.capacity_bytes(),
            has_risen: false,
        });
    }

    /// The step's files have just been removed. Space that comes back at this moment is theirs.
    pub(crate) fn settled(&mut self, usage: Usage) {
        let lost_bytes = self.capacity_before_step_bytes.saturating_sub(usage.capacity_bytes());
        if lost_bytes <= self.step_bytes / TOLERANCE_DIVISOR {
            self.unfreed = None;
        }
    }
}

impl Usage {
    pub(crate) fn missing_bytes(self) -> u64 {
        self.free_bytes_min.saturating_sub(self.free_bytes).saturating_sub(self.uploaded_bytes)
    }

    /// Beyond the reserve.
    fn spare_bytes(self) -> u64 {
        self.free_bytes.saturating_add(self.uploaded_bytes).saturating_sub(self.reserve_bytes)
    }

    /// The least spare space that is worth held records. Refused writes resume with an eighth of the reserve.
    fn room_bytes(self) -> u64 {
        self.reserve_bytes.max(self.free_bytes_min.saturating_sub(self.reserve_bytes)) / 8
    }

    fn lacking_room_bytes(self) -> u64 {
        let wanted_bytes = self.reserve_bytes.saturating_add(self.room_bytes());
        wanted_bytes.saturating_sub(self.free_bytes).saturating_sub(self.uploaded_bytes)
    }

    fn capacity_bytes(self) -> u64 {
        self.free_bytes.saturating_add(self.log_bytes)
    }

    fn small_step_bytes(self) -> u64 {
        self.free_bytes_min.div_ceil(SMALL_STEP_DIVISOR)
    }
}

/// The first step, and one after a wait, is this fraction of the space that should stay free.
const SMALL_STEP_DIVISOR: u64 = 16;
/// After a step has freed its space, the next may be this many times as large.
const STEP_GROWTH: u64 = 4;
const TOLERANCE_DIVISOR: u64 = 4;
/// Btrfs reports a file's blocks before compression, and frees fewer.
const RISE_DIVISOR: u64 = 4;

#[cfg(test)]
mod tests {
    use super::*;

    /// Needs 1,600 free bytes, so a small step is 100. The reserve is 800, and the room 100.
    #[derive(Default)]
    struct Volume {
        release: SpaceRelease,
        free_bytes: u64,
        /// With those that were deleted since.
        held_bytes: u64,
        appended_bytes: u64,
        deleted_bytes: u64,
        /// The deleted bytes that a snapshot keeps.
        snapshot: Option<u64>,
    }

    impl Volume {
        fn under_snapshot(free_bytes: u64) -> Volume {
            Volume { snapshot: Some(0), ..Volume::holding(1_000_000, free_bytes) }
        }

        fn holding(held_bytes: u64, free_bytes: u64) -> Volume {
            Volume { free_bytes, held_bytes, ..Volume::default() }
        }

        fn usage(&self) -> Usage {
            usage(self.free_bytes, 1_000_000 + self.appended_bytes - self.deleted_bytes)
        }

        /// Changes the free space, and takes all steps that are allowed. Returns the bytes deleted so far.
        fn change(&mut self, free_bytes: i64) -> u64 {
            self.free_bytes = self.free_bytes.checked_add_signed(free_bytes).unwrap();
            loop {
                self.release.observe(self.usage());
                let step_bytes = self.release.allowed_bytes(self.usage(), self.held_bytes - self.deleted_bytes);
                if step_bytes == 0 {
                    return self.deleted_bytes;
                }
                self.release.begin(self.usage());
                self.deleted_bytes += step_bytes;
                self.release.deleted(self.usage(), step_bytes);
                *self.snapshot.as_mut().unwrap_or(&mut self.free_bytes) += step_bytes;
                self.release.settled(self.usage());
            }
        }

        fn restart(&mut self) {
            self.release = SpaceRelease::resume(self.release.awaited_bytes());
        }
    }

    fn usage(free_bytes: u64, log_bytes: u64) -> Usage {
        Usage { free_bytes, free_bytes_min: 1_600, reserve_bytes: 800, log_bytes, uploaded_bytes: 0 }
    }

    #[test]
    fn records_that_are_fewer_than_the_room_stay_however_slowly_the_disk_fills() {
        let mut volume = Volume::holding(99, 1_700);
        assert!((0..1_700).all(|_| volume.change(-1) == 0));
    }

    #[test]
    fn on_a_full_disk_records_go_only_if_writes_then_resume() {
        for (free_bytes, held_bytes) in (0..=800).step_by(50).flat_map(|free| (0..2_000).map(move |held| (free, held)))
        {
            let mut volume = Volume::holding(held_bytes, free_bytes);
            let has_deleted = volume.change(0) > 0;
            let can_resume = free_bytes + held_bytes >= 900;
            assert_eq!((has_deleted, volume.free_bytes >= 900), (can_resume, can_resume), "{free_bytes} {held_bytes}");
        }
    }

    #[test]
    fn a_growing_backlog_never_stops_a_disk_that_other_data_keeps_nearly_full() {
        let mut volume = Volume::holding(0, 1_200);
        for appended_bytes in 1..5_000 {
            (volume.held_bytes, volume.appended_bytes) = (appended_bytes, appended_bytes);
            assert_eq!(volume.change(-1) > 0, appended_bytes >= 200);
            assert!(volume.free_bytes > 900);
        }
    }

    #[test]
    fn the_last_records_stay_once_the_node_writes_without_them() {
        let mut volume = Volume::holding(500, 800);
        assert_eq!(volume.change(0), 300);
    }

    #[test]
    fn a_step_that_frees_nothing_is_the_last_also_after_a_restart() {
        let mut volume = Volume::under_snapshot(1_000);
        assert_eq!([0, 5, -200].map(|bytes| volume.change(bytes)), [100; 3]);
        volume.restart();
        assert_eq!([0, 5].map(|bytes| volume.change(bytes)), [100; 2]);
    }

    #[test]
    fn a_temporary_file_costs_two_more_steps_and_removing_the_snapshot_ends_the_wait() {
        for (free_bytes, file_bytes) in [(1_500, 120), (1_000, 120), (1_000, 900)] {
            let mut volume = Volume::under_snapshot(free_bytes);
            for bytes in [0, file_bytes, -file_bytes].repeat(100) {
                assert!(volume.change(bytes) <= 300, "{}", volume.deleted_bytes);
            }

            volume.free_bytes += volume.snapshot.take().unwrap();
            volume.change(0);
            assert!(volume.free_bytes >= 1_600);
        }
    }

    #[test]
    fn space_that_returns_after_another_programs_larger_write_ends_the_wait() {
        let mut volume = Volume::under_snapshot(1_500);
        assert_eq!([0, -900].map(|bytes| volume.change(bytes)), [100; 2]);
        volume.free_bytes += volume.snapshot.take().unwrap();
        volume.change(0);
        assert_eq!(volume.free_bytes, 1_600);
    }

    #[test]
    fn restarts_give_a_temporary_file_no_further_steps() {
        let mut volume = Volume::under_snapshot(1_500);
        for _ in 0..10 {
            assert_eq!([0, 120].map(|bytes| volume.change(bytes)), [100; 2]);
            volume.restart();
            assert_eq!(volume.change(-120), 100);
        }
    }

    #[test]
    fn steps_go_on_where_compressed_files_free_a_third_of_their_size() {
        let mut volume = Volume::under_snapshot(1_000);
        for _ in 0..20 {
            volume.change(0);
            volume.free_bytes += volume.snapshot.replace(0).unwrap().div_ceil(3);
        }
        assert_eq!(volume.free_bytes, 1_600);
    }

    #[test]
    fn another_topics_retention_permits_no_step() {
        let mut volume = Volume::under_snapshot(1_500);
        for bytes in [0, 300, -300, 300] {
            volume.appended_bytes = volume.appended_bytes.checked_add_signed(bytes).unwrap();
            assert_eq!(volume.change(-bytes), 100);
        }
    }

    #[test]
    fn appends_that_take_late_space_at_once_do_not_hide_it() {
        let mut volume = Volume::under_snapshot(1_500);
        for round in 1..100 {
            assert_eq!(volume.change(0), round * 100);
            volume.appended_bytes += volume.snapshot.replace(0).unwrap();
        }
    }

    #[test]
    fn another_programs_writes_before_a_late_deletion_do_not_hide_freed_space() {
        let mut release = SpaceRelease::default();
        release.begin(usage(1_000, 5_000));
        release.deleted(usage(500, 4_900), 100);
        release.settled(usage(600, 4_900));
        assert_eq!(release.allowed_bytes(usage(600, 4_900), 4_900), 400);
    }
}
