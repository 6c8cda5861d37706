//! Derives the producer state at an offset below a log's end, for the footers of its uploads (REPLICATION P3, S6).

use std::io;
use std::sync::Arc;

use thalweg_model::{Offset, ProducerId};
use thalweg_wire::batch::Batches;

use super::PartitionLog;
use crate::checkpoint;
use crate::config::LogConfig;
use crate::index::txn_index::{AbortedTxn, Digests};
use crate::partition_dir::{PartitionDir, SNAPSHOT};
use crate::producers::replay::{CONTROL_BATCH_MAX, marker_of, parse_marker, produced};
use crate::producers::{ProducerState, snapshot};
use crate::segment::Segment;
use crate::segment::batch_walk::BatchWalk;

/// What a replay needs from the log's writer.
#[derive(Debug)]
pub struct ProducerSource {
    offset: Offset,
    config: LogConfig,
    /// Ascending.
    remembered: Vec<ProducerId>,
    partition_dir: Arc<PartitionDir>,
    /// The segment that holds `offset`.
    segment: Option<Arc<Segment>>,
}

/// The producer state after committed batches.
#[derive(Debug)]
pub struct ProducerReplay {
    state: ProducerState,
    config: LogConfig,
}

impl PartitionLog {
    /// Prepares a replay from `offset`, which must not be above the high watermark. Does no I/O.
    pub fn producer_source(&self, offset: Offset) -> ProducerSource {
        // Below the start of a compacted log, a transaction may have lost its marker and would stay open.
        let segment = self.segments.iter().rfind(|segment| segment.base_offset <= offset);
        ProducerSource {
            offset,
            config: self.config.clone(),
            remembered: self.producers.producers.keys().copied().collect(),
            partition_dir: Arc::clone(&self.partition_dir),
            segment: segment.filter(|_| !self.view.has_gaps()).cloned(),
        }
    }
}

impl ProducerSource {
    /// Begins with `snapshot`, which [`ProducerReplay::snapshot`] made at this offset, or else reads the log's files. Drops the
    /// producers that the log has forgotten.
    ///
    /// # Errors
    /// A file cannot be read.
    pub fn start(self, snapshot: Option<&[u8]>) -> io::Result<ProducerReplay> {
        let mut state = match snapshot.and_then(|bytes| snapshot::decode(bytes, self.offset, &self.config)) {
            Some((state, _)) => state,
            None => self.read_log()?,
        };
        state.producers.retain(|id, producer| {
            let is_kept = producer.open_txn.is_some() || self.remembered.binary_search(id).is_ok();
            if !is_kept {
                state.by_age.remove(&(producer.last_touch, *id));
            }
            is_kept
        });
        Ok(ProducerReplay { state, config: self.config })
    }

    /// Without a snapshot at the segment's start, earlier producers are unknown, as on a copy of a trimmed log (P2).
    fn read_log(&self) -> io::Result<ProducerState> {
        let Some(segment) = &self.segment else { return Ok(ProducerState::default()) };
        let path = self.partition_dir.file_path(segment.base_offset, SNAPSHOT);
        let stored = match checkpoint::read_small(&*self.partition_dir.disk, &path) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => None,
            other => other?,
        };
        let stored = stored.and_then(|bytes| snapshot::decode(&bytes, segment.base_offset, &self.config));
        let mut state = stored.map(|(state, _)| state).unwrap_or_default();

        if segment.base_offset < self.offset {
            let file = &**segment.log()?;
            let mut walk = BatchWalk::new(file, 0, u64::from(segment.end().size));
            let damaged = |error| io::Error::new(io::ErrorKind::InvalidData, error);
            while let Some(found) = walk.next()?.intact(segment.base_offset).map_err(damaged)?
                && found.header.last_offset() < self.offset
            {
                state.note_placeholder(&found.header);
                state.apply(&produced(&found.header, marker_of(file, &found)?), &self.config);
                state.completed.clear();
            }
        }
        Ok(state)
    }
}

impl ProducerReplay {
    /// The producers with transactions in `snapshot`, which was made at `offset`: each with the number in its last marker or -1, and
    /// the first offset of its open transaction. Empty if the snapshot is damaged.
    pub fn transactional_producers(snapshot: &[u8], offset: Offset) -> Vec<(ProducerId, i32, Option<Offset>)> {
        let (state, _) = snapshot::decode(snapshot, offset, &LogConfig::default()).unwrap_or_default();
        let all = state.producers.iter().map(|(id, producer)| (*id, producer.coordinator_epoch, producer.open_txn));
        all.filter(|(_, last_marker, open)| *last_marker >= 0 || open.is_some()).collect()
    }

    /// Applies the next whole, verified batches.
    pub fn apply(&mut self, batches: &[u8]) {
        self.apply_noting_aborts(batches, &mut Vec::new());
    }

    /// As [`ProducerReplay::apply`], and adds the transactions that the batches abort to `aborted`.
    pub fn apply_noting_aborts(&mut self, batches: &[u8], aborted: &mut Vec<AbortedTxn>) {
        for (header, batch) in Batches::new(batches).flatten() {
            let is_marker = header.is_control() && batch.len() <= CONTROL_BATCH_MAX;
            self.state.note_placeholder(&header);
            let marker = is_marker.then(|| parse_marker(batch)).flatten();
            aborted.extend(self.state.apply(&produced(&header, marker), &self.config));
        }
    }

    /// The content of a `.snapshot` file after the last batch, without digests.
    pub fn snapshot(&mut self) -> Vec<u8> {
        // A replay sees only committed batches, so these transactions no longer hold back the last stable offset.
        self.state.completed.clear();
        snapshot::encode(&self.state, &Digests::new())
    }
}
