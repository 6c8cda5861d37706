//! What a power cut does to a [`SimDisk`](super::SimDisk): any choice over the queue of what was not durable.

use std::iter;
use std::ops::Range;
use std::sync::Arc;

use super::Operation;
use super::tree::{Node, State, put};

/// What became of a pending operation in a power cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Survival {
    Lost,
    Kept,
    /// For writes: only the first bytes.
    Prefix(usize),
    /// For writes: sector `i` of the write reached the medium if bit `i % 64` is set.
    Sectors(u64),
}

/// One operation that is not durable yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingOp {
    pub operation: Operation,
    /// Bytes of a write.
    pub len: usize,
}

#[derive(Clone, Debug)]
pub(super) enum Pending {
    Write { id: u64, position: u64, bytes: Arc<Vec<u8>> },
    SetLen { id: u64, len: u64 },
    Link { dir: u64, name: String, id: u64 },
    Unlink { dir: u64, name: String },
    Rename { from_dir: u64, from_name: String, to_dir: u64, to_name: String, id: u64 },
}

impl Pending {
    pub(super) fn touches_dir(&self, wanted: u64) -> bool {
        match self {
            Pending::Write { .. } | Pending::SetLen { .. } => false,
            Pending::Link { dir, .. } | Pending::Unlink { dir, .. } => *dir == wanted,
            Pending::Rename { from_dir, to_dir, .. } => *from_dir == wanted || *to_dir == wanted,
        }
    }

    pub(super) fn touches_file(&self, wanted: u64) -> bool {
        match self {
            Pending::Write { id, .. } | Pending::SetLen { id, .. } => *id == wanted,
            Pending::Link { .. } | Pending::Unlink { .. } | Pending::Rename { .. } => false,
        }
    }

    pub(super) fn describe(&self) -> PendingOp {
        let operation = match self {
            Pending::Write { .. } => Operation::Write,
            Pending::SetLen { .. } => Operation::SetLen,
            Pending::Link { .. } => Operation::Create,
            Pending::Unlink { .. } => Operation::Remove,
            Pending::Rename { .. } => Operation::Rename,
        };
        let len = if let Pending::Write { bytes, .. } = self { bytes.len() } else { 0 };
        PendingOp { operation, len }
    }
}

impl Node {
    fn forget_unsynced(&mut self) {
        match self {
            Node::File { live, durable, .. } => *live = Arc::clone(durable),
            Node::Dir { live, durable } => live.clone_from(durable),
        }
    }
}

impl State {
    /// `choose` says what became of each pending operation, by index.
    pub(super) fn lose_power(&mut self, choose: &mut dyn FnMut(usize) -> Survival) {
        let pending = std::mem::take(&mut self.pending);
        let mut choices: Vec<Survival> = (0..pending.len()).map(choose).collect();
        keep_whole_sectors(&pending, &mut choices);
        for (index, (op, survival)) in pending.iter().zip(&choices).enumerate() {
            if let Pending::Write { id, position, bytes } = op {
                self.settle_sectors(&pending[..index], *id, &survivors(*position, bytes.len(), *survival));
            }
            self.settle(op, *survival);
        }
        for node in self.nodes.values_mut() {
            node.forget_unsynced();
        }
    }

    pub(super) fn settle_where(&mut self, durable: impl Fn(&Pending) -> bool) {
        let (settled, waiting) = std::mem::take(&mut self.pending).into_iter().partition(durable);
        self.pending = waiting;
        let settled: Vec<Pending> = settled;
        for pending in &settled {
            self.settle(pending, Survival::Kept);
        }
    }

    /// Applies what earlier writes left in sectors of a file that are kept.
    fn settle_sectors(&mut self, earlier: &[Pending], file: u64, kept: &[Range<u64>]) {
        let Some(Node::File { durable, .. }) = self.nodes.get_mut(&file) else { return };
        for op in earlier {
            let Pending::Write { id, position, bytes } = op else { continue };
            for sectors in kept.iter().filter(|_| *id == file) {
                let from = sectors.start / SECTOR * SECTOR;
                let to = sectors.end.next_multiple_of(SECTOR);
                let (begin, end) = (from.max(*position), to.min(position + bytes.len() as u64));
                if begin < end {
                    let part = (begin - position) as usize..(end - position) as usize;
                    put(Arc::make_mut(durable), &bytes[part], begin);
                }
            }
        }
    }

    fn settle(&mut self, pending: &Pending, survival: Survival) {
        if survival == Survival::Lost {
            return;
        }
        match pending {
            Pending::Write { id, position, bytes } => {
                if let Some(Node::File { durable, .. }) = self.nodes.get_mut(id) {
                    settle_write(Arc::make_mut(durable), bytes, *position, survival);
                }
            }
            Pending::SetLen { id, len } => {
                if let Some(Node::File { durable, .. }) = self.nodes.get_mut(id) {
                    Arc::make_mut(durable).resize(usize::try_from(*len).unwrap_or(usize::MAX), 0);
                }
            }
            Pending::Link { dir, name, id } => {
                if let Some(Node::Dir { durable, .. }) = self.nodes.get_mut(dir) {
                    durable.insert(name.clone(), *id);
                }
            }
            Pending::Unlink { dir, name } => {
                if let Some(Node::Dir { durable, .. }) = self.nodes.get_mut(dir) {
                    durable.remove(name);
                }
            }
            Pending::Rename { from_dir, from_name, to_dir, to_name, id } => {
                if let Some(Node::Dir { durable, .. }) = self.nodes.get_mut(from_dir) {
                    durable.remove(from_name);
                }
                if let Some(Node::Dir { durable, .. }) = self.nodes.get_mut(to_dir) {
                    durable.insert(to_name.clone(), *id);
                }
            }
        }
    }
}

fn settle_write(file: &mut Vec<u8>, bytes: &[u8], position: u64, survival: Survival) {
    for range in survivors(position, bytes.len(), survival) {
        let part = (range.start - position) as usize..(range.end - position) as usize;
        put(file, &bytes[part], range.start);
    }
}

/// The positions in a file that a write of `len` bytes reaches if it survives like that.
fn survivors(position: u64, len: usize, survival: Survival) -> Vec<Range<u64>> {
    let end = position + len as u64;
    let kept = match survival {
        Survival::Lost => Vec::new(),
        Survival::Kept => iter::once(position..end).collect(),
        Survival::Prefix(kept) => iter::once(position..end.min(position + kept as u64)).collect(),
        Survival::Sectors(mask) => {
            let first = position / SECTOR;
            let sectors = (first..end.div_ceil(SECTOR)).filter(|sector| mask >> ((sector - first) % 64) & 1 == 1);
            sectors.map(|sector| position.max(sector * SECTOR)..end.min((sector + 1) * SECTOR)).collect()
        }
    };
    kept.into_iter().filter(|range| !range.is_empty()).collect()
}

/// A write may end inside a sector only if nothing of its file was kept after it: sectors are not torn.
fn keep_whole_sectors(pending: &[Pending], choices: &mut [Survival]) {
    for index in 0..pending.len() {
        let (Pending::Write { id, position, .. }, Survival::Prefix(kept)) = (&pending[index], choices[index]) else {
            continue;
        };
        let later = (index + 1..pending.len()).filter(|later| pending[*later].touches_file(*id));
        if later.into_iter().any(|later| choices[later] != Survival::Lost) {
            let end = (position + kept as u64) / SECTOR * SECTOR;
            choices[index] = Survival::Prefix(end.saturating_sub(*position) as usize);
        }
    }
}

const SECTOR: u64 = 512;
