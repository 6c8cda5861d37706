//! Splits the input of `topic produce` into lines of bounded length.

use std::io::{self, Read};
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use thalweg_admin::failure::Failure;
use thalweg_client::ProducerRecord;

use super::{Place, Sink};
use crate::shared::output::note;

#[derive(Debug, Default)]
pub(crate) struct LineSplitter {
    line_bytes_max: usize,
    /// Remove a byte-order mark and carriage returns instead of warning about them.
    strips: bool,
    /// The start of an unfinished line.
    rest: BytesMut,
    has_lines: bool,
    has_warned: bool,
}

impl LineSplitter {
    pub(crate) fn new(line_bytes_max: usize, strips: bool) -> LineSplitter {
        LineSplitter { line_bytes_max, strips, ..LineSplitter::default() }
    }

    /// Gives `sink` the record that `convert` makes of each line. An error names its line.
    pub(crate) fn read(
        mut self,
        mut input: impl Read,
        file: Option<Arc<str>>,
        sink: &mut Sink,
        mut convert: impl FnMut(Bytes) -> Result<Option<ProducerRecord>, Failure>,
    ) -> Result<(), Failure> {
        let mut place = Place { file, ..Place::line(1) };
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let mut lines = Vec::new();
            let has_more = match input.read(&mut buffer) {
                Ok(0) => self.finish(&mut lines).map(|()| false),
                Ok(count) => self.push(&buffer[..count], &mut lines).map(|()| true),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => Err(Failure::failed(format!("cannot read the input: {error}"))),
            };
            for line in lines {
                if let Some(record) = convert(line).map_err(|failure| failure.at(&place.to_string()))? {
                    sink.push(place.clone(), record);
                }
                place.number += 1;
            }
            sink.flush()?;
            if !has_more.map_err(|failure| failure.at(&place.to_string()))? {
                return Ok(());
            }
        }
    }

    /// Adds the lines that end in `chunk`, without their newlines.
    fn push(&mut self, chunk: &[u8], lines: &mut Vec<Bytes>) -> Result<(), Failure> {
        let mut searched = self.rest.len();
        self.rest.extend_from_slice(chunk);
        while let Some(at) = self.rest[searched..].iter().position(|byte| *byte == b'\n') {
            let line = self.rest.split_to(searched + at).freeze();
            self.rest.advance(1);
            lines.push(self.clean(line)?);
            searched = 0;
        }
        self.check_length(self.rest.len().saturating_sub(BOM.len() + 1))
    }

    /// Adds a last line that has no newline.
    fn finish(&mut self, lines: &mut Vec<Bytes>) -> Result<(), Failure> {
        let rest = self.rest.split().freeze();
        let is_empty = rest.is_empty() || (self.strips && !self.has_lines && rest == BOM);
        if !self.has_lines && str::from_utf8(&rest).is_ok_and(|text| text.trim_end().contains('\r')) {
            note(r"warning: the input has CR but no LF, so it is one record; split it with `tr '\r' '\n'`");
            self.has_warned = true;
        }
        if !is_empty {
            lines.push(self.clean(rest)?);
        }
        Ok(())
    }

    fn clean(&mut self, mut line: Bytes) -> Result<Bytes, Failure> {
        let is_first = !std::mem::replace(&mut self.has_lines, true);
        if is_first && matches!(line[..], [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) {
            let problem = "the input starts with a UTF-16 byte-order mark; convert it with `iconv -f UTF-16 -t UTF-8`";
            if self.strips {
                return Err(Failure::failed(problem));
            }
            note(&format!("warning: {problem}"));
            self.has_warned = true;
        }
        let (has_bom, has_cr) = (is_first && line.starts_with(BOM), line.ends_with(b"\r"));
        if self.strips {
            line.truncate(line.len() - usize::from(has_cr));
            line.advance(if has_bom { BOM.len() } else { 0 });
        } else if (has_bom || has_cr) && !std::mem::replace(&mut self.has_warned, true) {
            let found = [has_bom.then_some("a byte-order mark (BOM)"), has_cr.then_some("CRLF line endings")];
            let found = found.into_iter().flatten().collect::<Vec<_>>().join(" and ");
            note(&format!("warning: the input has {found}; the records keep those bytes unless you add --strip"));
        }
        self.check_length(line.len()).map(|()| line)
    }

    pub(crate) fn check_length(&self, length: usize) -> Result<(), Failure> {
        if length <= self.line_bytes_max {
            return Ok(());
        }
        Err(Failure::failed(format!(
            "the line is longer than {} bytes; raise --max-record-bytes and the topic's max.message.bytes",
            self.line_bytes_max
        )))
    }
}

const BOM: &[u8] = b"\xef\xbb\xbf";
const CHUNK_BYTES: usize = 256 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(mut splitter: LineSplitter, chunks: &[&[u8]]) -> Vec<Bytes> {
        let mut lines = Vec::new();
        chunks.iter().for_each(|chunk| splitter.push(chunk, &mut lines).unwrap());
        splitter.finish(&mut lines).unwrap();
        lines
    }

    #[test]
    fn lines_are_the_same_wherever_the_reads_cut_them() {
        let text = b"\xef\xbb\xbfabcd\r\n\n\xff\0\rb\nlast";
        for cut in 0..=text.len() {
            let chunks = [&text[..cut], &text[cut..]];
            assert_eq!(lines(LineSplitter::new(4, true), &chunks), [&b"abcd"[..], b"", b"\xff\0\rb", b"last"]);
            let quiet = LineSplitter { has_warned: true, ..LineSplitter::new(8, false) };
            assert_eq!(lines(quiet, &chunks), [&text[..8], b"", b"\xff\0\rb", b"last"]);
        }
    }

    #[test]
    fn a_final_newline_begins_no_record() {
        assert_eq!(lines(LineSplitter::new(1, false), &[b"a\n"]), ["a"]);
        assert_eq!(lines(LineSplitter::new(1, false), &[b"\n"]), [""]);
        assert!(lines(LineSplitter::new(1, false), &[]).is_empty());
    }

    #[test]
    fn a_long_line_is_refused_before_it_ends() {
        let mut lines = Vec::new();
        assert!(LineSplitter::new(2, false).push(b"ok\n1234567", &mut lines).is_err());
        assert_eq!(lines, ["ok"]);
    }
}
