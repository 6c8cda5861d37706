//! Asks the file system what removing a file would free.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::ioctl::{Updater, ioctl, opcode};

use crate::fs;

/// Less than the file's length where ZFS has compressed it.
pub fn allocated_bytes(path: &Path) -> io::Result<u64> {
    Ok(fs::metadata(path)?.blocks().saturating_mul(512))
}

/// Whether a hard link, a reflink or a Btrfs snapshot keeps at least half of a file that was only appended to.
///
/// # Errors
/// The file system does not report shared extents, as ZFS and NFS.
#[expect(unsafe_code, reason = "no crate we have wraps FS_IOC_FIEMAP")]
pub fn is_shared(path: &Path) -> io::Result<bool> {
    let file = fs::open(path)?;
    let metadata = file.metadata()?;
    if metadata.nlink() > 1 {
        return Ok(true);
    }

    let header = Header { start: metadata.len() / 2, length: 1, extent_count: 1, ..Header::default() };
    let mut map = ExtentMap { header, ..ExtentMap::default() };
    // SAFETY: the kernel writes the header and at most `extent_count` extents, and all fields are plain numbers.
    unsafe { ioctl(&file, Updater::<{ opcode::read_write::<Header>(b'f', 11) }, _>::new(&mut map)) }?;
    Ok(map.flags & FIEMAP_EXTENT_SHARED != 0)
}

/// `struct fiemap` of `linux/fiemap.h`.
#[derive(Default)]
#[repr(C)]
struct Header {
    start: u64,
    length: u64,
    flags: u32,
    mapped_extents: u32,
    extent_count: u32,
    reserved: u32,
}

/// The header and one `struct fiemap_extent`.
#[derive(Default)]
#[repr(C)]
struct ExtentMap {
    header: Header,
    location: [u64; 5],
    flags: u32,
    reserved: [u32; 3],
}

const FIEMAP_EXTENT_SHARED: u32 = 0x2000;
