//! Reads zstd frames with a reused decoder.

use std::io::{self, Read};

use zstd::zstd_safe::{DCtx, DParameter, InBuffer, OutBuffer, ResetDirective, get_error_name};

use super::spares::{Lent, Reusable, Spares};

pub(super) struct ZstdFrames<'a> {
    input: InBuffer<'a>,
    decoder: Lent<DCtx<'static>>,
    is_between_frames: bool,
}

impl<'a> ZstdFrames<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> io::Result<ZstdFrames<'a>> {
        let mut decoder = Lent::<DCtx<'static>>::take();
        decoder.reset(ResetDirective::SessionOnly).map_err(invalid)?;
        decoder.set_parameter(DParameter::WindowLogMax(WINDOW_LOG_MAX)).map_err(invalid)?;
        Ok(ZstdFrames { input: InBuffer::around(bytes), decoder, is_between_frames: false })
    }

    fn has_input(&self) -> bool {
        self.input.pos() < self.input.src.len()
    }
}

impl Read for ZstdFrames<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let mut out = OutBuffer::around(out);
        while out.pos() == 0 && out.capacity() > 0 && (self.has_input() || !self.is_between_frames) {
            self.is_between_frames = self.decoder.decompress_stream(&mut out, &mut self.input).map_err(invalid)? == 0;
            if out.pos() == 0 && !self.is_between_frames && !self.has_input() {
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "incomplete frame"));
            }
        }
        Ok(out.pos())
    }
}

impl Reusable for DCtx<'static> {
    fn spares() -> &'static Spares<DCtx<'static>> {
        static SPARES: Spares<DCtx<'static>> = Spares::new();
        &SPARES
    }

    fn allocated_bytes(&self) -> usize {
        self.sizeof()
    }
}

fn invalid(code: usize) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, get_error_name(code))
}

/// What any zstd level writes; the window is reserved, but touched only as far as output goes.
const WINDOW_LOG_MAX: u32 = 27;
