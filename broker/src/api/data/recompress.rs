//! Converts a producer's batch to the codec of the topic's `compression.type`, if that names one.

use std::io::{self, Write};

use bytes::Bytes;
use thalweg_model::topic_config::{CodecConfig, CompressionType, TimestampType};
use thalweg_wire::batch::{Attributes, BATCH_HEADER_BYTES, BatchError, BatchHeader, LOG_OVERHEAD_BYTES};
use thalweg_wire::compression::{Compression, compress, decompress};
use thalweg_wire::records::{ProduceRules, replace_header};

/// The codec that a topic requires. `None` keeps the producer's.
pub(crate) fn wanted_codec(compression: CompressionType) -> Option<Compression> {
    match compression {
        CompressionType::Producer => None,
        CompressionType::Uncompressed => Some(Compression::None),
        CompressionType::Gzip => Some(Compression::Gzip),
        CompressionType::Snappy => Some(Compression::Snappy),
        CompressionType::Lz4 => Some(Compression::Lz4),
        CompressionType::Zstd => Some(Compression::Zstd),
    }
}

/// Recompresses a validated batch at a topic's levels. Records, timestamps and the producer's sequence stay; the batch's size changes.
///
/// # Errors
/// The records do not fit a batch of that codec; the producer's fault.
pub(crate) fn recompress(batch: &Bytes, codec: Compression, levels: CodecConfig) -> Result<Bytes, BatchError> {
    let mut header = BatchHeader::read(batch)?;
    let unknown = BatchError::UnknownCompression { id: header.attributes.compression_id() };
    let sent = batch.slice(BATCH_HEADER_BYTES..header.size_bytes());
    let records = decompress(header.compression().ok_or(unknown)?, &sent, ProduceRules::UNPACKED_BYTES_MAX)?;
    let packed = pack(codec, levels, &records);
    // The codecs write into memory, so only a size that overflows a length field fails.
    let too_large = || BatchError::TooLarge { size: batch.len(), max: i32::MAX as usize };
    let mut batch = [&[0; BATCH_HEADER_BYTES][..], &packed.map_err(|_| too_large())?].concat();
    header.length = i32::try_from(batch.len() - LOG_OVERHEAD_BYTES).map_err(|_| too_large())?;
    header.attributes = Attributes::new(codec, TimestampType::CreateTime).transactional(header.is_transactional());
    replace_header(&mut batch, &header);
    Ok(batch.into())
}

fn pack(codec: Compression, levels: CodecConfig, records: &[u8]) -> io::Result<Vec<u8>> {
    match codec {
        Compression::Gzip => {
            let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::new(levels.gzip_level));
            encoder.write_all(records)?;
            encoder.finish()
        }
        Compression::Lz4 if levels.lz4_level != CodecConfig::default().lz4_level => {
            let mut encoder = lz4::EncoderBuilder::new()
                .level(levels.lz4_level.max(LZ4_HIGH_LEVEL_MIN))
                .block_size(lz4::BlockSize::Max64KB)
                .block_mode(lz4::BlockMode::Independent)
                .block_checksum(lz4::liblz4::BlockChecksum::NoBlockChecksum)
                .checksum(lz4::ContentChecksum::NoChecksum)
                .build(Vec::new())?;
            encoder.write_all(records)?;
            let (packed, result) = encoder.finish();
            result.map(|()| packed)
        }
        Compression::Zstd => {
            let mut compressor = zstd::bulk::Compressor::new(levels.zstd_level)?;
            if levels.zstd_level > 19 {
                // The window of level 19. A larger one takes up to 700 MiB for one batch.
                compressor.window_log(23)?;
            }
            compressor.compress(records)
        }
        Compression::None | Compression::Snappy | Compression::Lz4 => compress(codec, records),
    }
}

/// Below it, the library uses its fast compressor.
const LZ4_HIGH_LEVEL_MIN: u32 = 2;

#[cfg(test)]
mod tests {
    use thalweg_model::{ProducerEpoch, ProducerId, Timestamp};
    use thalweg_wire::records::{RecordBatchBuilder, Records};

    use super::*;

    fn batch(codec: Compression) -> Bytes {
        let mut builder = RecordBatchBuilder::new(codec).producer(ProducerId(7), ProducerEpoch(2), 40);
        builder.append(Timestamp(5), Some(b"k"), Some(b"v"), &[("h", Some(b"1")), ("h", None)]);
        builder.append(Timestamp(4), None, None, &[]);
        builder.build().unwrap()
    }

    #[test]
    fn a_higher_level_gives_a_smaller_batch_with_the_same_records() {
        let mut builder = RecordBatchBuilder::new(Compression::None);
        for number in 0..2_000_u64 {
            let value = format!(r#"{{"user":{},"page":"/items/{}"}}"#, number * number % 977, number * 7 % 131);
            builder.append(Timestamp(5), None, Some(value.as_bytes()), &[]);
        }
        let plain = builder.build().unwrap();
        for (codec, key, low, high) in [
            (Compression::Gzip, "compression.gzip.level", "1", "9"),
            (Compression::Lz4, "compression.lz4.level", "9", "17"),
            (Compression::Zstd, "compression.zstd.level", "-131072", "22"),
        ] {
            let [low, high] = [low, high].map(|level| {
                let levels = CodecConfig::from_overrides(&[(key.to_owned(), level.to_owned())].into()).unwrap();
                let packed = recompress(&plain, codec, levels).unwrap();
                assert_eq!(recompress(&packed, Compression::None, levels).unwrap(), plain, "{key}={level}");
                packed.len()
            });
            assert!(high < low, "{key}: {high} and {low} bytes");
        }
    }

    #[test]
    fn only_the_packing_changes() {
        for from in Compression::ALL {
            for to in Compression::ALL {
                let packed = recompress(&batch(from), to, CodecConfig::default()).unwrap();
                let header = BatchHeader::read(&packed).unwrap();
                assert_eq!(header.compression(), Some(to));
                thalweg_wire::batch::verify_crc(&packed).unwrap();
                let before = Records::open(&batch(from), 1 << 20).unwrap();
                let was = *before.header();
                assert_eq!(
                    (header.producer_id, header.producer_epoch, header.base_sequence, header.max_timestamp),
                    (was.producer_id, was.producer_epoch, was.base_sequence, was.max_timestamp)
                );
                let after = Records::open(&packed, 1 << 20).unwrap();
                assert!(before.map(Result::unwrap).eq(after.map(Result::unwrap)), "{from:?} to {to:?}");
            }
        }
    }
}
