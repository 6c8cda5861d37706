//! Reads a file that has unreadable sectors. They read as zeroes, so the batches in them fail their checksums.

use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::sync::Arc;

use thalweg_model::Timestamp;
use thalweg_world::disk::DiskFile;

use crate::view::scrub::EIO;

/// Read-only.
#[derive(Debug)]
pub(super) struct SkipBadSectors(pub Arc<dyn DiskFile>);

impl DiskFile for SkipBadSectors {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        read_around(&|buffer, position| self.0.read_at(buffer, position), buffer, position)
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn modified(&self) -> io::Result<Option<Timestamp>> {
        self.0.modified()
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn write_vectored_at(&self, _: &[IoSlice<'_>], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// After EIO, reads page by page.
fn read_around(
    read: &impl Fn(&mut [u8], u64) -> io::Result<usize>,
    buffer: &mut [u8],
    position: u64,
) -> io::Result<usize> {
    let is_bad = |result: &io::Result<usize>| result.as_ref().is_err_and(|error| error.raw_os_error() == Some(EIO));
    let whole = read(buffer, position);
    if !is_bad(&whole) {
        return whole;
    }
    let mut filled = 0;
    while filled < buffer.len() {
        let at = position + filled as u64;
        let end = buffer.len().min(filled + (PAGE - at % PAGE) as usize);
        match read(&mut buffer[filled..end], at) {
            result if is_bad(&result) => buffer[filled..end].fill(0),
            Ok(count) if filled + count == end => {}
            short => return Ok(filled + short?),
        }
        filled = end;
    }
    Ok(filled)
}

const PAGE: u64 = 4096;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_unreadable_page_becomes_zeroes() {
        let read = |buffer: &mut [u8], at: u64| {
            if at < 2 * PAGE && at + buffer.len() as u64 > PAGE {
                return Err(io::Error::from_raw_os_error(EIO));
            }
            let count = buffer.len().min(10_000 - at as usize);
            buffer[..count].fill(1);
            Ok(count)
        };
        let mut buffer = vec![9; 20_000];
        assert_eq!(read_around(&read, &mut buffer, 96).unwrap(), 9_904);
        assert_eq!(buffer[..9_904], [vec![1; 4_000], vec![0; 4_096], vec![1; 1_808]].concat());
    }
}
