//! The topic keys of compression, other than `compression.type`.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use super::{TopicConfigError, Values};

/// The levels at which a broker compresses, and its limit on what it decompresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CodecConfig {
    /// From 1 to 9.
    pub gzip_level: u32,
    /// From 1 to 17. Kafka uses the fast compressor at 9, and the high compressor at every other level.
    pub lz4_level: u32,
    pub zstd_level: i32,
    /// `max.decompressed.message.bytes`.
    pub record_bytes_max: u32,
}

impl Default for CodecConfig {
    fn default() -> CodecConfig {
        CodecConfig { gzip_level: 6, lz4_level: 9, zstd_level: 3, record_bytes_max: RECORD_BYTES_MAX.unsigned_abs() }
    }
}

impl CodecConfig {
    /// Ignores other keys.
    ///
    /// # Errors
    /// A value that its key does not take.
    pub fn from_overrides(overrides: &BTreeMap<String, String>) -> Result<CodecConfig, TopicConfigError> {
        let values = Values { overrides };
        let gzip_level = values.read("compression.gzip.level", |text| match text.parse() {
            Ok(-1) => Ok(CodecConfig::default().gzip_level),
            _ => within(text, 1..=9).map(i32::unsigned_abs).ok_or("a number from 1 to 9, or -1"),
        })?;
        let number = |name, range: RangeInclusive<i32>, expected: &'static str| {
            values.read(name, |text| within(text, range.clone()).ok_or(expected))
        };
        let record_bytes_max =
            number("max.decompressed.message.bytes", 1..=RECORD_BYTES_MAX, "a number from 1 to 2147483639")?;
        Ok(CodecConfig {
            gzip_level,
            lz4_level: number("compression.lz4.level", 1..=17, "a number from 1 to 17")?.unsigned_abs(),
            zstd_level: number("compression.zstd.level", -131_072..=22, "a number from -131072 to 22")?,
            record_bytes_max: record_bytes_max.unsigned_abs(),
        })
    }
}

fn within(text: &str, range: RangeInclusive<i32>) -> Option<i32> {
    text.parse().ok().filter(|number| range.contains(number))
}

const RECORD_BYTES_MAX: i32 = 2_147_483_639;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_is_that_of_the_keys() {
        assert_eq!(CodecConfig::from_overrides(&BTreeMap::new()), Ok(CodecConfig::default()));
    }
}
