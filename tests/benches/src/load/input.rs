//! The receiving side of a connection.

use std::io::Read;

use anyhow::{Result, bail, ensure};
use bytes::Bytes;

/// Reads off a socket (or what stands for one) in large pieces.
#[derive(Debug)]
pub(crate) struct Input<S> {
    stream: S,
    buffer: Vec<u8>,
    /// What of `buffer` is filled and not yet taken.
    start: usize,
    end: usize,
}

impl<S: Read> Input<S> {
    pub(crate) fn with_buffer(stream: S, bytes: usize) -> Input<S> {
        Input { stream, buffer: vec![0; bytes], start: 0, end: 0 }
    }

    /// Whether the next byte has to be waited for.
    pub(crate) fn is_drained(&self) -> bool {
        self.start == self.end
    }

    /// The next `N` bytes.
    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let mut bytes = [0; N];
        for byte in &mut bytes {
            if self.start == self.end {
                self.fill()?;
            }
            *byte = self.buffer[self.start];
            self.start += 1;
        }
        Ok(bytes)
    }

    /// The next frame, whole; for answers without records.
    pub(crate) fn frame(&mut self) -> Result<Bytes> {
        let size = i32::from_be_bytes(self.array()?);
        let mut left = usize::try_from(size)?;
        ensure!(left <= SMALL_FRAME_BYTES_MAX, "an answer of {size} bytes");
        let mut frame = Vec::with_capacity(left);
        while left > 0 {
            if self.start == self.end {
                self.fill()?;
            }
            let count = (self.end - self.start).min(left);
            frame.extend_from_slice(&self.buffer[self.start..self.start + count]);
            self.start += count;
            left -= count;
        }
        Ok(frame.into())
    }

    fn fill(&mut self) -> Result<()> {
        self.start = 0;
        self.end = self.stream.read(&mut self.buffer)?;
        if self.end == 0 {
            bail!("the broker closed the connection");
        }
        Ok(())
    }
}

const SMALL_FRAME_BYTES_MAX: usize = 16 << 20;
