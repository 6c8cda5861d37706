//! A broker's disk and its faults.

use crate::log::SimLog;
use crate::rng::Rng;

/// What outlives a process; of the logs, what is not flushed outlives no power cut.
pub struct Disk {
    pub incarnation: u64,
    pub dir_id: [u8; 16],
    pub boot: u64,
    /// The broker epoch of a clean stop.
    pub clean: Option<i64>,
    pub io_error: bool,
    /// The last registration, durably (B2).
    pub registered: Option<i64>,
    pub logs: Vec<SimLog>,
    /// The next sync fails.
    pub is_failing: bool,
    /// Syncs take this much longer.
    pub slowness: u64,
    /// There is no room until then.
    pub full_until: u64,
    pub stuck: Option<Stuck>,
}

/// No sync ends.
#[derive(Clone, Copy, Debug)]
pub struct Stuck {
    pub since: u64,
    /// Reads and writes block too, so the replicas handle no request.
    pub is_frozen: bool,
}

impl Disk {
    pub fn new(rng: &mut Rng) -> Disk {
        Disk {
            incarnation: 0,
            dir_id: dir_id(rng),
            boot: rng.next_u64(),
            clean: None,
            io_error: false,
            registered: None,
            logs: Vec::new(),
            is_failing: false,
            slowness: 0,
            full_until: 0,
            stuck: None,
        }
    }

    pub fn is_frozen(&self) -> bool {
        self.stuck.is_some_and(|stuck| stuck.is_frozen)
    }
}

pub(crate) fn dir_id(rng: &mut Rng) -> [u8; 16] {
    let mut id = [1; 16];
    id[..8].copy_from_slice(&rng.next_u64().to_be_bytes());
    id
}
