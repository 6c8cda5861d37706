//! The history of one client in a transactional run: one event a line.
//!
//! ```text
//! client NAME                          first line
//! write TXN.INDEX PARTITION [KEY set|delete]   logged before the send; only compacted partitions have keys
//! wrote TXN.INDEX OFFSET               acknowledged; required before `commit` for records with a key
//! offsets TXN                          the client's group gets TXN as its offset in all of its partitions
//! fenced TXN                           a newer producer of the transactional id has been initialized
//! commit AT TXN                        logged before the request; without it, the transaction must not commit
//! committed TXN
//! aborted TXN                          certainly not committed; with neither line, a commit's outcome is unknown
//! found OFFSET|-                       an offset of the client's group, fetched while no commit was pending
//! got AT PARTITION OFFSET TXN.INDEX    read with read_committed; every reader starts at offset 0
//! end PARTITION LSO HIGH_WATERMARK     after the run, this reader has read the partition to its last stable offset
//! ```
//!
//! Transaction numbers are unique in a run. Every transaction writes a record without a key, which shows its outcome.

use std::fmt;
use std::str::FromStr;

use crate::history::{Micros, next, unless};

#[derive(Clone, Debug)]
pub struct History {
    pub(super) name: String,
    pub(super) events: Vec<Event>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RecordId {
    pub(super) txn: u64,
    pub(super) index: u32,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    Write { id: RecordId, partition: u32, key: Option<u64>, is_tombstone: bool },
    Wrote { id: RecordId, offset: u64 },
    Offsets { txn: u64 },
    Fenced { txn: u64 },
    Commit { at: Micros, txn: u64 },
    Ended { txn: u64, is_committed: bool },
    Found { offset: Option<u64> },
    Got { at: Micros, partition: u32, offset: u64, id: RecordId },
    End { partition: u32, last_stable_offset: u64, high_watermark: u64 },
}

impl History {
    /// # Errors
    /// The first line that is not an event.
    pub fn parse(text: &str) -> Result<History, String> {
        let mut lines = text.lines();
        let name =
            lines.next().and_then(|line| line.strip_prefix("client ")).ok_or("line 1: `client NAME` expected")?;
        let event = |(line, number): (&str, u64)| {
            Event::parse(line).ok_or_else(|| format!("line {number}: {line:?} is no event"))
        };
        Ok(History { name: name.to_owned(), events: lines.zip(2..).map(event).collect::<Result<_, _>>()? })
    }

    /// The client and line of an event.
    pub(super) fn place(&self, index: usize) -> String {
        format!("{}:{}", self.name, index + 2)
    }
}

impl Event {
    fn parse(line: &str) -> Option<Event> {
        let words = &mut line.split_ascii_whitespace();
        let event = match words.next()? {
            "write" => {
                let (id, partition) = (next(words)?, next(words)?);
                let (key, is_tombstone) = match (words.next(), words.next()) {
                    (None, _) => (None, false),
                    (Some(key), Some(verb @ ("set" | "delete"))) => (Some(key.parse().ok()?), verb == "delete"),
                    _ => return None,
                };
                Event::Write { id, partition, key, is_tombstone }
            }
            "wrote" => Event::Wrote { id: next(words)?, offset: next(words)? },
            "offsets" => Event::Offsets { txn: next(words)? },
            "fenced" => Event::Fenced { txn: next(words)? },
            "commit" => Event::Commit { at: next(words)?, txn: next(words)? },
            "committed" => Event::Ended { txn: next(words)?, is_committed: true },
            "aborted" => Event::Ended { txn: next(words)?, is_committed: false },
            "found" => Event::Found { offset: unless(words, "-")? },
            "got" => Event::Got { at: next(words)?, partition: next(words)?, offset: next(words)?, id: next(words)? },
            "end" => {
                Event::End { partition: next(words)?, last_stable_offset: next(words)?, high_watermark: next(words)? }
            }
            _ => return None,
        };
        words.next().is_none().then_some(event)
    }
}

impl FromStr for RecordId {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<RecordId, Self::Err> {
        let (txn, index) = text.split_once('.').unwrap_or((text, ""));
        Ok(RecordId { txn: txn.parse()?, index: index.parse()? })
    }
}

impl fmt::Display for RecordId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.txn, self.index)
    }
}
