//! Decides how many bytes of held records a nearly full disk may take, and stops when deleting them frees nothing.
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
    pub log_bytes: u64,
    /// Eviction frees these without a loss.
    pub uploaded_bytes: u64,
}

impl SpaceRelease {
    /// With the [`SpaceRelease::awaited_bytes`] from before a restart. The number of steps is not stored, so a mere rise permits none.
    pub fn resume(awaited_bytes: Option<u64>) -> SpaceRelease {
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

    pub fn is_waiting(self) -> bool {
        self.unfreed.is_some_and(|unfreed| !unfreed.has_risen)
    }

    /// `Some` until the last steps are seen to have freed space.
    pub fn awaited_bytes(self) -> Option<u64> {
        self.unfreed.map(|unfreed| unfreed.awaited_bytes)
    }

    pub fn observe(&mut self, usage: Usage) {
        // Just above the minimum is not enough: each dip below it would cost another step.
        if usage.free_bytes / 2 >= usage.free_bytes_min {
            *self = SpaceRelease::default();
        }
        let Some(unfreed) = &mut self.unfreed else { return };

        // Both must rise: ordinary retention raises only the free space, and compressed appends only the capacity.
        unfreed.lowest_free_bytes = unfreed.lowest_free_bytes.min(usage.free_bytes);
        unfreed.lowest_capacity_bytes = unfreed.lowest_capacity_bytes.min(usage.capacity_bytes());
        let rise_bytes =
            (usage.free_bytes - unfreed.lowest_free_bytes).min(usage.capacity_bytes() - unfreed.lowest_capacity_bytes);
        let is_back = usage.capacity_bytes() >= unfreed.awaited_bytes;
        unfreed.has_risen |=
            unfreed.step_count == 1 && (is_back || rise_bytes >= unfreed.deleted_bytes.div_ceil(RISE_DIVISOR));

        // A temporary file that caused the shortage is absent whenever there is none, so only a shortage gives a fair measure.
        if is_back && usage.missing_bytes() > 0 {
            self.unfreed = None;
            // Once, it may be the removal of a temporary file, so the next step stays small.
            if !std::mem::replace(&mut self.has_returned_late, true) {
                self.step_bytes = 0;
            }
        }
    }

    /// The size of the next step. It is small unless the last one has freed its space.
    pub fn allowed_bytes(self, usage: Usage) -> u64 {
        let grown_bytes = match self.unfreed {
            None => self.step_bytes.saturating_mul(STEP_GROWTH),
            Some(unfreed) if unfreed.has_risen => 0,
            Some(_) => return 0,
        };
        usage.missing_bytes().min(usage.small_step_bytes().max(grown_bytes))
    }

    /// The leaders are asked for a step. They may be slow or away, so this may be repeated.
    pub fn begin(&mut self, usage: Usage) {
        self.capacity_before_step_bytes = usage.capacity_bytes();
    }

    /// Segments of `step_bytes` have left their logs, and their files go next.
    pub fn deleted(&mut self, usage: Usage, step_bytes: u64) {
        // What other programs have written since the step began does not count against it.
        let before_bytes = self.capacity_before_step_bytes.min(usage.capacity_bytes().saturating_add(step_bytes));
        (self.step_bytes, self.capacity_before_step_bytes) = (step_bytes, before_bytes);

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
    pub fn settled(&mut self, usage: Usage) {
        let lost_bytes = self.capacity_before_step_bytes.saturating_sub(usage.capacity_bytes());
        if lost_bytes <= self.step_bytes / TOLERANCE_DIVISOR {
            self.unfreed = None;
        }
    }
}

impl Usage {
    pub fn missing_bytes(self) -> u64 {
        self.free_bytes_min.saturating_sub(self.free_bytes).saturating_sub(self.uploaded_bytes)
    }

    fn capacity_bytes(self) -> u64 {
        self.free_bytes.saturating_add(self.log_bytes)
    }

    fn small_step_bytes(self) -> u64 {
        self.free_bytes_min.div_ceil(SMALL_STEP_DIVISOR)
    }
}

const SMALL_STEP_DIVISOR: u64 = 16;
const STEP_GROWTH: u64 = 4;
const TOLERANCE_DIVISOR: u64 = 4;
/// Btrfs reports a file's blocks before compression, and frees fewer.
const RISE_DIVISOR: u64 = 4;

#[cfg(test)]
mod tests {
    use super::*;

    /// Needs 1,600 free bytes, so a small step is 100.
    #[derive(Default)]
    struct Volume {
        release: SpaceRelease,
        free_bytes: u64,
        appended_bytes: u64,
        deleted_bytes: u64,
        /// The deleted bytes that a snapshot keeps.
        snapshot: Option<u64>,
    }

    impl Volume {
        fn under_snapshot(free_bytes: u64) -> Volume {
            Volume { free_bytes, snapshot: Some(0), ..Volume::default() }
        }

        fn usage(&self) -> Usage {
            let log_bytes = 1_000_000 + self.appended_bytes - self.deleted_bytes;
            Usage { free_bytes: self.free_bytes, free_bytes_min: 1_600, log_bytes, uploaded_bytes: 0 }
        }

        /// Changes the free space, and takes all steps that are allowed. Returns the bytes deleted so far.
        fn change(&mut self, free_bytes: i64) -> u64 {
            self.free_bytes = self.free_bytes.checked_add_signed(free_bytes).unwrap();
            loop {
                self.release.observe(self.usage());
                let step_bytes = self.release.allowed_bytes(self.usage());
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
        let usage = |free_bytes, log_bytes| Usage { free_bytes, free_bytes_min: 1_600, log_bytes, uploaded_bytes: 0 };
        let mut release = SpaceRelease::default();
        release.begin(usage(1_000, 5_000));
        release.deleted(usage(500, 4_900), 100);
        release.settled(usage(600, 4_900));
        assert_eq!(release.allowed_bytes(usage(600, 4_900)), 400);
    }
}
