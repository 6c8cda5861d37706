//! The synced part of RocksDB's MANIFEST. RocksDB takes a shortened MANIFEST for a torn one, and drops the tables that it lacks.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

use thalweg_world::fs;

/// The first `length` bytes of the MANIFEST with this file number. A later prefix compares greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ManifestPrefix {
    pub number: u64,
    pub length: u64,
    pub crc: u32,
}

impl ManifestPrefix {
    /// Extends the prefix to the end of the current MANIFEST in `dir`, and makes that much durable.
    pub(crate) fn extended(self, dir: &Path) -> io::Result<ManifestPrefix> {
        let (number, mut file) = open_current(dir)?;
        let known = if number == self.number { self } else { ManifestPrefix { number, length: 0, crc: 0 } };
        let mut added = Vec::new();
        file.seek(SeekFrom::Start(known.length))?;
        if file.read_to_end(&mut added)? > 0 {
            file.sync_data()?;
        }
        if number != self.number {
            fs::sync_dir(dir)?;
        }
        Ok(ManifestPrefix {
            number,
            length: known.length + added.len() as u64,
            crc: crc32c::crc32c_append(known.crc, &added),
        })
    }

    /// Whether the current MANIFEST in `dir` is a later file. Each opening for writing starts one.
    pub(crate) fn is_superseded(self, dir: &Path) -> bool {
        open_current(dir).is_ok_and(|(number, _)| number > self.number)
    }

    /// Whether the current MANIFEST in `dir` starts with this prefix or is a later file.
    pub(crate) fn is_intact(self, dir: &Path) -> io::Result<bool> {
        let (number, file) = open_current(dir)?;
        let mut bytes = Vec::new();
        file.take(self.length).read_to_end(&mut bytes)?;
        Ok(number > self.number
            || self == ManifestPrefix { number, length: bytes.len() as u64, crc: crc32c::crc32c(&bytes) })
    }
}

fn open_current(dir: &Path) -> io::Result<(u64, File)> {
    let current = fs::read_to_string(&dir.join("CURRENT"))?;
    let name = current.trim_end();
    let number = name.strip_prefix("MANIFEST-").and_then(|number| number.parse().ok());
    let number =
        number.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "the file CURRENT names no MANIFEST"))?;
    Ok((number, fs::open(&dir.join(name))?))
}
