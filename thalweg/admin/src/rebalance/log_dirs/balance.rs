//! Plans the moves that fill the disks of one broker to the same share. No replica moves twice.

use std::collections::BTreeSet;

/// A log directory, which counts as a disk of its own.
#[derive(Clone, Debug)]
pub(crate) struct Disk {
    /// Above 0.
    pub total_bytes: u64,
    pub used_bytes: u64,
    /// The bytes that moves may add.
    pub room_bytes: u64,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Replica {
    /// The position of its disk.
    pub disk: usize,
    pub size_bytes: u64,
    /// Of these, the bytes that count as used. Uploaded ones do not.
    pub used_bytes: u64,
}

impl Disk {
    fn fill_with(&self, added_bytes: f64) -> f64 {
        100.0 * (self.used_bytes as f64 + added_bytes) / self.total_bytes as f64
    }

    fn fill(&self) -> f64 {
        self.fill_with(0.0)
    }
}

/// Returns the position of each replica that moves, with that of its new disk.
pub(crate) fn even_out(before: &[Disk], replicas: &[Replica]) -> Vec<(usize, usize)> {
    let (mut disks, mut moves) = (before.to_vec(), Vec::new());
    let mut movable = vec![BTreeSet::new(); disks.len()];
    for (position, replica) in replicas.iter().enumerate().filter(|(_, replica)| replica.used_bytes > 0) {
        movable[replica.disk].insert((replica.used_bytes, position));
    }

    let mut spread_min = SPREAD_PERCENT_MIN as f64;
    loop {
        let mut order = Vec::from_iter(0..disks.len());
        order.sort_by(|a, b| disks[*a].fill().total_cmp(&disks[*b].fill()));
        let pairs = order.iter().rev().flat_map(|from| order.iter().map(move |to| (*from, *to)));
        let mut uneven = pairs.filter(|(from, to)| disks[*from].fill() - disks[*to].fill() >= spread_min);
        let best = |(from, to): (usize, usize)| {
            Some((from, to, best_move(&disks[from], &disks[to], &movable[from], replicas)?))
        };
        let Some((from, to, position)) = uneven.find_map(best) else { break };

        let Replica { size_bytes, used_bytes, .. } = replicas[position];
        movable[from].remove(&(used_bytes, position));
        disks[from].used_bytes = disks[from].used_bytes.saturating_sub(used_bytes);
        disks[to].used_bytes = disks[to].used_bytes.saturating_add(used_bytes);
        disks[to].room_bytes -= size_bytes;
        moves.push((position, to));
        spread_min = SPREAD_PERCENT_LEFT;
    }

    // Other files fill the disk, and the replicas are too small to matter.
    let helps = before.iter().zip(&disks).any(|(before, after)| before.fill() - after.fill() >= GAIN_PERCENT_MIN);
    if helps { moves } else { Vec::new() }
}

/// The replica whose move leaves the fuller of the two disks emptiest, if that is worth its copy.
fn best_move(from: &Disk, to: &Disk, movable: &BTreeSet<(u64, usize)>, replicas: &[Replica]) -> Option<usize> {
    let share_per_byte = |disk: &Disk| 100.0 / disk.total_bytes as f64;
    let even_bytes = ((from.fill() - to.fill()) / (share_per_byte(from) + share_per_byte(to))) as u64;
    let fits = |(_, position): &&(u64, usize)| replicas[*position].size_bytes <= to.room_bytes;
    let below = movable.range(..(even_bytes, 0)).rev().find(fits);
    let above = movable.range((even_bytes, 0)..).next().filter(fits);

    let gain = |bytes: u64| from.fill() - from.fill_with(-(bytes as f64)).max(to.fill_with(bytes as f64));
    let is_worth = |(bytes, _): &&(u64, usize)| match from.fill() >= NEARLY_FULL_PERCENT {
        true => gain(*bytes) >= GAIN_PERCENT_MIN.min(*bytes as f64 * share_per_byte(from) / 4.0),
        false => gain(*bytes) >= *bytes as f64 * share_per_byte(from) / 4.0,
    };
    let best = below.into_iter().chain(above).filter(is_worth).max_by(|a, b| gain(a.0).total_cmp(&gain(b.0)));
    best.map(|(_, position)| *position)
}

/// Disks whose fill differs by less are even enough.
pub(crate) const SPREAD_PERCENT_MIN: u64 = 10;
/// A plan that moves anything goes on to this, so that the next one is not due at once.
const SPREAD_PERCENT_LEFT: f64 = 2.0;
const GAIN_PERCENT_MIN: f64 = 0.1;
const NEARLY_FULL_PERCENT: f64 = 90.0;

#[cfg(test)]
mod tests {
    use super::*;

    /// Each disk is given as its size, the bytes of other files, and its replicas. Returns the used bytes after the plan, and checks
    /// that a second plan has nothing to do.
    fn used_after(given: &[(u64, u64, &[u64])]) -> Vec<u64> {
        let sizes =
            given.iter().enumerate().flat_map(|(disk, (.., sizes))| sizes.iter().map(move |size| (disk, *size)));
        let mut replicas =
            Vec::from_iter(sizes.map(|(disk, size)| Replica { disk, size_bytes: size, used_bytes: size }));
        let disks = |replicas: &[Replica]| {
            Vec::from_iter(given.iter().enumerate().map(|(disk, (total_bytes, other_bytes, _))| {
                let held: u64 = replicas.iter().filter(|one| one.disk == disk).map(|one| one.size_bytes).sum();
                let room_bytes = (total_bytes - other_bytes - held).saturating_sub(10);
                Disk { total_bytes: *total_bytes, used_bytes: other_bytes + held, room_bytes }
            }))
        };
        for (position, to) in even_out(&disks(&replicas), &replicas) {
            replicas[position].disk = to;
        }
        assert_eq!(even_out(&disks(&replicas), &replicas), []);
        disks(&replicas).iter().map(|disk| disk.used_bytes).collect()
    }

    #[test]
    fn a_full_disk_shares_with_new_ones_by_their_size() {
        assert_eq!(used_after(&[(1_000, 0, &[100; 10]), (1_000, 0, &[])]), [500, 500]);
        assert_eq!(used_after(&[(1_000, 0, &[50; 20]), (1_000, 0, &[]), (2_000, 0, &[])]), [250, 250, 500]);
        assert_eq!(used_after(&[(1_000, 20, &[980]), (4_000, 0, &[])]), [20, 980]);
    }

    #[test]
    fn nothing_moves_that_does_not_fit_or_gains_little() {
        assert_eq!(used_after(&[(1_000, 0, &[50; 10]), (1_000, 0, &[41; 10])]), [500, 410]);
        assert_eq!(used_after(&[(1_000, 0, &[995]), (1_000, 0, &[])]), [995, 0]);
        assert_eq!(used_after(&[(1_000, 10, &[490]), (1_000, 0, &[])]), [500, 0]);
        assert_eq!(used_after(&[(1_000_000, 900_000, &[1; 50]), (1_000_000, 0, &[])]), [900_050, 0]);
    }
}
