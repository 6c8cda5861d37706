//! Compresses the entries of frames, as long as that saves the disk enough (REPLICATION J8).

use zstd::bulk::Compressor;

use super::frame::BLOCK_BYTES;

#[derive(Default)]
pub(super) struct Compression {
    compressor: Compressor<'static>,
    output: Vec<u8>,
    /// Frames to pass over, because the last one that was tried did not shrink.
    skip_count: u32,
}

impl Compression {
    /// `None` if the entries are better written as they are.
    pub(super) fn apply(&mut self, entries: &[u8]) -> Option<&[u8]> {
        if entries.len() < BYTES_MIN {
            return None;
        }
        if self.skip_count > 0 {
            self.skip_count -= 1;
            return None;
        }

        // Output that does not fit ends the attempt early.
        let bytes_max = entries.len() / 4 * 3;
        self.output.resize(self.output.len().max(bytes_max), 0);
        self.compressor.set_compression_level(LEVEL).ok()?;
        let len = self.compressor.compress_to_buffer(entries, &mut self.output[..bytes_max]);
        self.skip_count = if len.is_ok() { 0 } else { SKIP_COUNT };
        Some(&self.output[..len.ok()?])
    }
}

impl std::fmt::Debug for Compression {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Compression").field("skip_count", &self.skip_count).finish_non_exhaustive()
    }
}

/// A smaller frame could save at most one block.
const BYTES_MIN: usize = 2 * BLOCK_BYTES;
const LEVEL: i32 = 1;
/// Records that are compressed already cost one attempt for this many frames.
const SKIP_COUNT: u32 = 31;

#[cfg(test)]
mod tests {
    use std::hash::Hasher;

    use siphasher::sip::SipHasher13;

    use super::*;

    #[test]
    fn after_entries_that_do_not_shrink_only_a_sample_is_tried() {
        let mut hasher = SipHasher13::new();
        let noise = Vec::from_iter((0..BYTES_MIN).map(|index| {
            hasher.write_usize(index);
            hasher.finish() as u8
        }));
        let text = b"level=info ".repeat(1000);
        let mut compression = Compression::default();

        assert_eq!(compression.apply(&noise), None);
        let skipped = (0..100).take_while(|_| compression.apply(&text).is_none()).count();
        assert_eq!(skipped, SKIP_COUNT as usize);
        assert_eq!(zstd::bulk::decompress(compression.apply(&text).unwrap(), text.len()).unwrap(), text);
    }
}
