//! Sends parts, bytes or file slices, over a socket.
//!
//! File slices leave by sendfile, straight from the page cache. Small slices are copied, and so are those of a disk that the
//! kernel does not know (the simulated one).

use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;

use bytes::Bytes;
use rustix::net::SendFlags;
use tokio::io::Interest;
use tokio::net::TcpStream;

use crate::disk::{self, DiskFile};

/// A piece of what is to be sent.
#[derive(Clone, Debug)]
pub enum Part {
    Bytes(Bytes),
    File(FileSlice),
}

/// A range of a file that stays as it is while it is being sent.
#[derive(Clone, Debug)]
pub struct FileSlice {
    pub file: Arc<dyn DiskFile>,
    pub position: u64,
    /// In bytes.
    pub length: u64,
}

/// How record bytes left.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sent {
    pub sendfile_bytes: u64,
    pub copied_bytes: u64,
    /// Everything, record bytes or not.
    pub total_bytes: u64,
}

impl Part {
    pub fn len(&self) -> u64 {
        match self {
            Part::Bytes(bytes) => bytes.len() as u64,
            Part::File(slice) => slice.length,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// Sends all parts in order over a plain TCP connection. Small parts are copied into one write: a system call and a packet for
/// each would cost more than the copy.
///
/// File slices should be in the page cache: a cold one stalls the thread while the disk reads (see [`is_cold`]).
///
/// # Errors
/// The connection is unusable; some of the bytes may have left. `UnexpectedEof` if a file is shorter than its slice.
pub async fn send(stream: &TcpStream, parts: &[Part]) -> io::Result<Sent> {
    let mut sent = Sent::default();
    let mut left = &parts[..parts.iter().rposition(|part| !part.is_empty()).map_or(0, |last| last + 1)];
    while let Some(first) = left.first() {
        let (mut count, mut bytes) = (0, 0);
        while let Some(part) = left.get(count).filter(|part| part.len() <= SMALL_BYTES && bytes < COPY_BYTES) {
            (count, bytes) = (count + 1, bytes + part.len() as usize);
        }
        let (run, rest) = left.split_at(count.max(1));
        match first {
            Part::File(slice) if count == 0 => send_slice(stream, slice, &mut sent).await?,
            Part::Bytes(bytes) if count <= 1 => sent.total_bytes += send_bytes(stream, bytes, !rest.is_empty()).await?,
            _ => {
                let gathered = gather(run, bytes, &mut sent)?;
                sent.total_bytes += send_bytes(stream, &gathered, !rest.is_empty()).await?;
            }
        }
        left = rest;
    }
    Ok(sent)
}

fn gather(parts: &[Part], bytes: usize, sent: &mut Sent) -> io::Result<Vec<u8>> {
    let mut buffer = Vec::with_capacity(bytes);
    for part in parts {
        match part {
            Part::Bytes(bytes) => buffer.extend_from_slice(bytes),
            Part::File(slice) => {
                let start = buffer.len();
                buffer.resize(start + slice.length as usize, 0);
                if slice.file.read_at(&mut buffer[start..], slice.position)? as u64 != slice.length {
                    return Err(too_short(slice));
                }
                sent.copied_bytes += slice.length;
            }
        }
    }
    Ok(buffer)
}

/// Whether reading the slice would wait for the disk: its first or last page is not in the page cache.
///
/// A guess that errs towards "no": the middle is not looked at, and kernels that cannot tell count as warm.
pub fn is_cold(slice: &FileSlice) -> bool {
    slice.length > 0 && (is_cold_at(slice, slice.position) || ends_cold(slice))
}

/// As [`is_cold`], for a slice whose first page was just read to find it.
pub fn ends_cold(slice: &FileSlice) -> bool {
    let last = slice.position + slice.length.saturating_sub(1);
    last / PAGE_BYTES != slice.position / PAGE_BYTES && is_cold_at(slice, last)
}

fn is_cold_at(slice: &FileSlice, position: u64) -> bool {
    let read = disk::without_waiting(|| slice.file.read_at(&mut [0], position));
    read.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
}

/// Brings the slice into the page cache. Blocks; for a thread that may.
///
/// # Errors
/// The disk's.
pub fn warm(slice: &FileSlice) -> io::Result<()> {
    let mut done = 0;
    while done < slice.length {
        done += read_chunk(slice, done)?.len() as u64;
    }
    Ok(())
}

/// `more` holds back a short segment until the next part follows.
async fn send_bytes(stream: &TcpStream, bytes: &[u8], more: bool) -> io::Result<u64> {
    let flags = if more { SendFlags::MORE | SendFlags::NOSIGNAL } else { SendFlags::NOSIGNAL };
    let mut left = bytes;
    while !left.is_empty() {
        let count = stream.async_io(Interest::WRITABLE, || Ok(rustix::net::send(stream, left, flags)?)).await?;
        left = &left[count..];
    }
    Ok(bytes.len() as u64)
}

async fn send_slice(stream: &TcpStream, slice: &FileSlice, sent: &mut Sent) -> io::Result<()> {
    if slice.file.fd().is_none() {
        let mut done = 0;
        while done < slice.length {
            let chunk = read_chunk(slice, done)?;
            done += send_bytes(stream, &chunk, false).await?;
        }
        sent.copied_bytes += done;
        sent.total_bytes += done;
        return Ok(());
    }
    let mut position = slice.position;
    let end = slice.position.saturating_add(slice.length);
    while position < end {
        // Bounded, so that one fast reader does not keep the thread from the other connections.
        let count = usize::try_from(end - position).unwrap_or(usize::MAX).min(SENDFILE_BYTES);
        let moved = stream.async_io(Interest::WRITABLE, || slice.file.send_to(stream.as_fd(), position, count)).await?;
        if moved == 0 {
            return Err(too_short(slice));
        }
        position += moved as u64;
        sent.sendfile_bytes += moved as u64;
        sent.total_bytes += moved as u64;
    }
    Ok(())
}

fn read_chunk(slice: &FileSlice, done: u64) -> io::Result<Bytes> {
    let length = usize::try_from(slice.length - done).unwrap_or(usize::MAX).min(COPY_BYTES);
    let mut chunk = vec![0; length];
    let read = slice.file.read_at(&mut chunk, slice.position + done)?;
    if read == 0 {
        return Err(too_short(slice));
    }
    chunk.truncate(read);
    Ok(chunk.into())
}

fn too_short(slice: &FileSlice) -> io::Error {
    let message = format!("a file ends within a slice of {} bytes at {}", slice.length, slice.position);
    io::Error::new(io::ErrorKind::UnexpectedEof, message)
}

const SMALL_BYTES: u64 = 16 << 10;
const PAGE_BYTES: u64 = 4096;
const SENDFILE_BYTES: usize = 1 << 20;
const COPY_BYTES: usize = 64 << 10;

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;

    use super::*;
    use crate::disk::{Disk, OpenMode, RealDisk, SimDisk};

    fn file(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> Arc<dyn DiskFile> {
        let file = disk.open(path, OpenMode::CreateNew).unwrap();
        file.write_at(bytes, 0).unwrap();
        file
    }

    fn parts(file: &Arc<dyn DiskFile>) -> Vec<Part> {
        let slice = |position, length| Part::File(FileSlice { file: Arc::clone(file), position, length });
        vec![
            Part::Bytes(Bytes::from_static(b"head")),
            Part::Bytes(Bytes::new()),
            slice(3, 2_000_000),
            Part::Bytes(Bytes::from_static(b"middle")),
            slice(0, 1),
            slice(5, 0),
            Part::Bytes(Bytes::from_static(b"end")),
        ]
    }

    async fn received(parts: Vec<Part>) -> (Vec<u8>, io::Result<Sent>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut reader = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (stream, _) = listener.accept().await.unwrap();
        let sender = async move { send(&stream, &parts).await };
        let mut bytes = Vec::new();
        let (sent, read) = tokio::join!(sender, reader.read_to_end(&mut bytes));
        read.unwrap();
        (bytes, sent)
    }

    fn content() -> Vec<u8> {
        (0..2_000_010u32).map(|i| (i % 251) as u8).collect()
    }

    fn expected(content: &[u8]) -> Vec<u8> {
        [b"head", &content[3..2_000_003], b"middle", &content[..1], b"end"].concat()
    }

    #[tokio::test]
    async fn a_real_file_leaves_by_sendfile_in_its_place_between_the_bytes() {
        let dir = tempfile::tempdir().unwrap();
        let content = content();
        let (bytes, sent) = received(parts(&file(&RealDisk, &dir.path().join("f"), &content))).await;
        assert!(bytes == expected(&content));
        let total = bytes.len() as u64;
        assert_eq!(sent.unwrap(), Sent { sendfile_bytes: 2_000_000, copied_bytes: 1, total_bytes: total });
    }

    #[tokio::test]
    async fn a_file_without_descriptor_is_copied() {
        let content = content();
        let (bytes, sent) = received(parts(&file(&SimDisk::new(), Path::new("/f"), &content))).await;
        assert!(bytes == expected(&content));
        let total = bytes.len() as u64;
        assert_eq!(sent.unwrap(), Sent { sendfile_bytes: 0, copied_bytes: 2_000_001, total_bytes: total });
    }

    #[tokio::test]
    async fn a_file_that_is_too_short_is_an_error_not_a_hang() {
        let dir = tempfile::tempdir().unwrap();
        let short = file(&RealDisk, &dir.path().join("f"), b"123");
        for (length, expected) in [(5, &b""[..]), (SMALL_BYTES + 1, &b"23"[..])] {
            let slice = FileSlice { file: Arc::clone(&short), position: 1, length };
            let (bytes, sent) = received(vec![Part::File(slice)]).await;
            assert_eq!(bytes, expected);
            assert_eq!(sent.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
        }
    }

    #[tokio::test]
    async fn a_single_small_slice_is_copied_with_the_bytes_around_it() {
        let dir = tempfile::tempdir().unwrap();
        let slice = FileSlice { file: file(&RealDisk, &dir.path().join("f"), b"12345"), position: 1, length: 3 };
        let (head, end) = (Bytes::from_static(b"head"), Bytes::from_static(b"end"));
        let (bytes, sent) = received(vec![Part::Bytes(head), Part::File(slice), Part::Bytes(end)]).await;
        assert_eq!(bytes, b"head234end");
        assert_eq!(sent.unwrap(), Sent { sendfile_bytes: 0, copied_bytes: 3, total_bytes: 10 });
    }
}
