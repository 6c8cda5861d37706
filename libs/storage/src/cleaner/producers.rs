//! The batches from which a new replica derives the state of each live producer.
//!
//! A replica learns of producers only from the batches that it copies. If compaction removed a producer's last batch
//! entirely, a new replica would not recognize its retry, and would store it again. So the cleaner keeps the headers of
//! these batches.

use std::collections::BTreeMap;

use thalweg_model::{Offset, ProducerId};
use thalweg_wire::batch::BatchHeader;

use crate::producers::replay::parse_marker;
use crate::producers::{CLEARING_PRODUCER_ID, ProducerState};

#[derive(Default)]
pub(super) struct ProducerBatches {
    /// The last offsets of each producer's recent batches, and of the marker after them. Ascending.
    last_offsets: Vec<Offset>,
    /// For producers in a transaction: the lowest coordinator epoch that their previous marker can have. A leader without that
    /// marker would let a late repeat of it end the present transaction.
    marker_epochs: BTreeMap<ProducerId, i32>,
}

impl ProducerBatches {
    pub(super) fn of(state: &ProducerState, high_watermark: Offset) -> ProducerBatches {
        let mut found = ProducerBatches::default();
        for (id, producer) in &state.producers {
            found
                .last_offsets
                .extend(producer.batches.iter().map(|batch| batch.last_offset).chain([producer.last_touch]));
            if producer.open_txn.is_some() {
                found.marker_epochs.insert(*id, producer.coordinator_epoch);
            } else if producer.last_touch >= high_watermark {
                // The last marker may yet be truncated.
                found.marker_epochs.insert(*id, i32::MIN);
            }
        }
        found.last_offsets.sort_unstable();
        found
    }

    pub(super) fn contains(&self, header: &BatchHeader, batch: &[u8]) -> bool {
        let reaches = |epoch: &i32| parse_marker(batch).is_some_and(|marker| marker.coordinator_epoch >= *epoch);
        self.last_offsets.binary_search(&header.last_offset()).is_ok()
            || (header.is_control() && self.marker_epochs.get(&header.producer_id).is_some_and(reaches))
            // The clearing marker always stays, because records of the producers that it cleared may stay for ever.
            || (header.is_control() && header.producer_id == CLEARING_PRODUCER_ID)
    }
}
