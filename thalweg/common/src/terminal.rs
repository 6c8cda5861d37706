//! Keeps records, names and reasons from controlling the terminal that shows them.

use std::io::{self, IsTerminal, Write};

use crate::text::is_control;

/// A writer that escapes control characters for a terminal, and passes the exact bytes to anything else.
///
/// Line feeds and tabs stay. A character gets JSON's escape, `\r` or `\u001b`, so JSON keeps its meaning. A byte that
/// is not UTF-8 becomes `\xff`, and so does a part of a character: put a buffer inside this writer, not around it.
#[derive(Debug)]
pub struct Escaping<W> {
    out: W,
    is_terminal: bool,
}

impl<W: Write> Escaping<W> {
    pub fn of(stream: W) -> Escaping<W>
    where
        W: IsTerminal,
    {
        Escaping { is_terminal: stream.is_terminal(), out: stream }
    }

    /// `is_terminal` says where the buffer's bytes will go.
    pub fn buffered(buffer: W, is_terminal: bool) -> Escaping<W> {
        Escaping { out: buffer, is_terminal }
    }

    /// For what the user has typed as a format, which may set colours.
    pub fn write_unescaped(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.out.write_all(bytes)
    }
}

impl<W: Write> Write for Escaping<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.is_terminal { self.out.write_all(escaped(bytes).as_bytes()) } else { self.out.write_all(bytes) }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

fn escaped(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '\n' | '\t' => text.push(character),
                '\r' => text.push_str(r"\r"),
                _ if is_control(character) => text.push_str(&format!(r"\u{:04x}", u32::from(character))),
                _ => text.push(character),
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(parts: &[&[u8]], is_terminal: bool) -> Vec<u8> {
        let mut out = Escaping::buffered(Vec::new(), is_terminal);
        parts.iter().for_each(|part| out.write_all(part).unwrap());
        out.out
    }

    #[test]
    fn only_a_terminal_gets_escapes() {
        let bytes = b"\xc3\xa9\t\x1b[2J\r\x07\x7f\xc2\x9b\x9b\xe2\x80\xae\n";
        assert_eq!(written(&[bytes], true), "é\t\\u001b[2J\\r\\u0007\\u007f\\u009b\\x9b\\u202e\n".as_bytes());
        assert_eq!(written(&[bytes], false), bytes);
    }

    #[test]
    fn two_writes_cannot_form_a_control_character() {
        assert_eq!(written(&[b"\xc2", b"\x9b"], true), br"\xc2\x9b");
    }

    #[test]
    fn json_keeps_its_meaning() {
        let text: String = ('\0'..='\u{ffff}').chain(['😀']).collect();
        let shown = written(&[&serde_json::to_vec(&text).unwrap()], true);
        assert!(serde_json::from_slice::<String>(&shown).unwrap() == text);
        assert!(!String::from_utf8(shown).unwrap().contains(is_control));
    }
}
