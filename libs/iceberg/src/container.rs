//! Avro's object container files: a header with the schema, then compressed blocks of records.

use std::collections::BTreeMap;
use std::io::Read;

use serde::de::DeserializeOwned;
use serde_json::Value;
use thalweg_schema::{Format, Schema};
use uuid::Uuid;

pub(crate) struct Writer {
    schema: Schema,
    file: Vec<u8>,
    marker: [u8; MARKER_BYTES],
    block: Vec<u8>,
    record_count: usize,
}

impl Writer {
    pub(crate) fn new(schema: &Value, header: &[(&str, String)]) -> Result<Writer, String> {
        let (text, marker) = (schema.to_string(), Uuid::new_v4().into_bytes());
        let schema = Schema::parse(Format::Avro, &text, &[]).map_err(|error| error.to_string())?;
        let of_avro = [("avro.schema", text), ("avro.codec", "deflate".to_owned())];
        let mut file = MAGIC.to_vec();
        put_count(&mut file, header.len() + of_avro.len());
        for (key, value) in header.iter().chain(&of_avro) {
            put_bytes(&mut file, key.as_bytes());
            put_bytes(&mut file, value.as_bytes());
        }
        put_count(&mut file, 0);
        file.extend(marker);
        Ok(Writer { schema, file, marker, block: Vec::new(), record_count: 0 })
    }

    /// `record` is in the JSON of [`Schema::encode`].
    pub(crate) fn push(&mut self, record: &Value) -> Result<(), String> {
        self.block.extend(self.schema.encode(&record.to_string(), None).map_err(|error| error.to_string())?);
        self.record_count += 1;
        if self.block.len() >= BLOCK_BYTES {
            self.end_block();
        }
        Ok(())
    }

    pub(crate) fn finish(mut self) -> Vec<u8> {
        if self.record_count > 0 {
            self.end_block();
        }
        self.file
    }

    fn end_block(&mut self) {
        let (block, mut packed) = (std::mem::take(&mut self.block), Vec::new());
        let mut encoder = flate2::bufread::DeflateEncoder::new(block.as_slice(), flate2::Compression::fast());
        encoder.read_to_end(&mut packed).expect("both sides are in memory");
        put_count(&mut self.file, std::mem::take(&mut self.record_count));
        put_bytes(&mut self.file, &packed);
        self.file.extend(self.marker);
    }
}

/// All records, from the JSON of [`Schema::to_json`].
pub(crate) fn read<T: DeserializeOwned>(file: &[u8]) -> Result<Vec<T>, String> {
    let mut records = Vec::new();
    read_each(file, |record| {
        records.push(record);
        Ok(())
    })?;
    Ok(records)
}

/// As [`read`], with one block in memory at a time.
pub(crate) fn read_each<T: DeserializeOwned>(
    file: &[u8],
    mut take: impl FnMut(T) -> Result<(), String>,
) -> Result<(), String> {
    let mut input = Input(file.strip_prefix(MAGIC).ok_or("it is not an Avro file")?);
    let header = input.header()?;
    let text = |key: &str| header.get(key.as_bytes()).map(|value| String::from_utf8_lossy(value));
    // A block is encoded like the items of an array.
    let array = format!(r#"{{"type":"array","items":{}}}"#, text("avro.schema").ok_or("it has no schema")?);
    let schema = Schema::parse(Format::Avro, &array, &[]).map_err(|error| error.to_string())?;
    let (codec, marker) = (text("avro.codec").unwrap_or("null".into()), input.take(MARKER_BYTES)?);
    let mut bytes_left = UNPACKED_BYTES_MAX;
    while !input.0.is_empty() {
        let (count, packed) = (input.count()?, input.bytes()?);
        if input.take(MARKER_BYTES)? != marker {
            return Err("a block does not end with the file's marker".to_owned());
        }
        if count == 0 {
            continue;
        }
        let mut items = Vec::new();
        put_count(&mut items, count);
        unpack(&codec, packed, bytes_left, &mut items)?;
        put_count(&mut items, 0);
        bytes_left = bytes_left.checked_sub(items.len().max(count)).ok_or(TOO_LARGE)?;
        let json = schema.to_json(&items).map_err(|error| error.to_string())?;
        let records: Vec<T> = serde_json::from_str(&json).map_err(|error| error.to_string())?;
        records.into_iter().try_for_each(&mut take)?;
    }
    Ok(())
}

/// Appends at most `bytes_max` to `out`.
fn unpack(codec: &str, packed: &[u8], bytes_max: usize, out: &mut Vec<u8>) -> Result<(), String> {
    let stream: Box<dyn Read + '_> = match codec {
        "null" => Box::new(packed),
        "deflate" => Box::new(flate2::bufread::DeflateDecoder::new(packed)),
        "zstandard" => Box::new(zstd::Decoder::with_buffer(packed).map_err(|error| error.to_string())?),
        "snappy" => Box::new(std::io::Cursor::new(unpack_snappy(packed, bytes_max)?)),
        other => return Err(format!("its codec {other:.40} is not supported")),
    };
    stream.take(bytes_max as u64).read_to_end(out).map(drop).map_err(|error| error.to_string())
}

fn unpack_snappy(block: &[u8], bytes_max: usize) -> Result<Vec<u8>, String> {
    let (packed, expected) = block.split_last_chunk::<4>().ok_or(TOO_SHORT)?;
    let length = snap::raw::decompress_len(packed).map_err(|error| error.to_string())?;
    if length > bytes_max.min(packed.len().saturating_mul(SNAPPY_RATIO_MAX)) {
        return Err(TOO_LARGE.to_owned());
    }
    let plain = snap::raw::Decoder::new().decompress_vec(packed).map_err(|error| error.to_string())?;
    let mut crc = flate2::Crc::new();
    crc.update(&plain);
    if crc.sum().to_be_bytes() == *expected { Ok(plain) } else { Err("a block fails its checksum".to_owned()) }
}

/// The bytes that are not read yet.
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn header(&mut self) -> Result<BTreeMap<&'a [u8], &'a [u8]>, &'static str> {
        let mut header = BTreeMap::new();
        loop {
            let count = self.long()?;
            if count == 0 {
                return Ok(header);
            }
            // A negative count is followed by the size of its entries.
            if count < 0 {
                self.long()?;
            }
            for _ in 0..count.unsigned_abs() {
                header.insert(self.bytes()?, self.bytes()?);
            }
        }
    }

    fn bytes(&mut self) -> Result<&'a [u8], &'static str> {
        let length = self.count()?;
        self.take(length)
    }

    fn count(&mut self) -> Result<usize, &'static str> {
        usize::try_from(self.long()?).map_err(|_| "a length is negative")
    }

    fn long(&mut self) -> Result<i64, &'static str> {
        let last = self.0.iter().take(10).position(|byte| *byte < 0x80).ok_or(TOO_SHORT)?;
        let zigzag = self.take(last + 1)?.iter().rev().fold(0u64, |sum, byte| (sum << 7) | u64::from(byte & 0x7f));
        Ok((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed())
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], &'static str> {
        self.0.split_off(..length).ok_or(TOO_SHORT)
    }
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_count(out, bytes.len());
    out.extend_from_slice(bytes);
}

fn put_count(out: &mut Vec<u8>, count: usize) {
    let mut zigzag = (count as u64) << 1;
    while zigzag >= 0x80 {
        out.push(zigzag as u8 | 0x80);
        zigzag >>= 7;
    }
    out.push(zigzag as u8);
}

const MAGIC: &[u8] = b"Obj\x01";
const MARKER_BYTES: usize = 16;
const BLOCK_BYTES: usize = 64 << 10;
/// Enough for a list of 200,000 manifests.
pub(crate) const UNPACKED_BYTES_MAX: usize = 32 << 20;
/// Three bytes of Snappy copy at most 64.
const SNAPPY_RATIO_MAX: usize = 22;
const TOO_SHORT: &str = "it ends too early";
const TOO_LARGE: &str = "it unpacks to more than 32 MiB";
