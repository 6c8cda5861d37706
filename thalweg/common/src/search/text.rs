//! Finds a key or a text as a person types it, however JSON has escaped it.

use std::borrow::Cow;

use memchr::memchr_iter;
use memchr::memmem::Finder;

use crate::pattern::Pattern;

/// A text to look for.
#[derive(Clone, Debug)]
pub struct Text {
    finder: Finder<'static>,
    /// It has a character that JSON may write as a backslash and one letter.
    has_short_escape: bool,
}

impl Text {
    pub fn new(text: &str) -> Text {
        let has_short_escape = text.bytes().any(|byte| ESCAPED.contains(&byte));
        Text { finder: Finder::new(text).into_owned(), has_short_escape }
    }

    pub fn text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(self.finder.needle())
    }

    pub(super) fn is_in(&self, field: &[u8]) -> bool {
        let is_in = |bytes: &[u8]| self.finder.find(bytes).is_some();
        // Many log lines have escaped quotes, which cannot hide a text without one.
        let may_hide_it = |at: usize| self.has_short_escape || field.get(at + 1) == Some(&b'u');
        is_in(field) || (memchr_iter(b'\\', field).any(may_hide_it) && is_in_unescaped(field, is_in))
    }
}

pub(super) fn has_pattern(field: &[u8], pattern: &Pattern) -> bool {
    let is_in = |bytes: &[u8]| pattern.is_in(bytes);
    is_in(field)
        // `.` matches no byte outside UTF-8, such as a letter of Latin-1, but it matches the replacement character.
        || (str::from_utf8(field).is_err() && is_in(String::from_utf8_lossy(field).as_bytes()))
        || (field.contains(&b'\\') && is_in_unescaped(field, is_in))
}

/// Whether `wanted` is the key: as its bytes, as a big-endian integer of 4 or 8 bytes, or as its JSON.
///
/// `decoded` is the JSON of a key with a schema. JSON matches however it is escaped, and a string also without its quotes.
pub(super) fn is_key(wanted: &str, key: Option<&[u8]>, decoded: Option<&str>) -> bool {
    let Some(key) = key else { return false };
    let is_integer = || match key.len() {
        4 => wanted.parse::<i32>().is_ok_and(|number| number.to_be_bytes() == key),
        8 => wanted.parse::<i64>().is_ok_and(|number| number.to_be_bytes() == key),
        _ => false,
    };
    let json = decoded.or_else(|| str::from_utf8(key).ok().filter(|text| text.starts_with(['"', '{', '['])));
    key == wanted.as_bytes()
        || (decoded.is_none() && is_integer())
        || json.is_some_and(|json| {
            unescaped(json) == unescaped(wanted)
                || (json.starts_with('"') && serde_json::from_str::<String>(json).is_ok_and(|text| text == wanted))
        })
}

fn is_in_unescaped(field: &[u8], is_in: impl Fn(&[u8]) -> bool) -> bool {
    let mut text = String::from_utf8_lossy(field);
    for _ in 0..DEPTH_MAX {
        let plain = unescaped(&text);
        if plain.len() == text.len() {
            break;
        }
        if is_in(plain.as_bytes()) {
            return true;
        }
        text = Cow::Owned(plain.into_owned());
    }
    false
}

/// Keeps each backslash that starts no escape. The text need not be JSON, because log lines often only hold some.
fn unescaped(text: &str) -> Cow<'_, str> {
    if !text.contains('\\') {
        return Cow::Borrowed(text);
    }
    let (mut plain, mut rest) = (String::with_capacity(text.len()), text);
    while let Some((before, after)) = rest.split_once('\\') {
        let (character, next) = escape(after).unwrap_or(('\\', after));
        plain.push_str(before);
        plain.push(character);
        rest = next;
    }
    plain.push_str(rest);
    Cow::Owned(plain)
}

/// `text` follows a backslash. Returns the character and the text after it.
///
/// Source: RFC 8259, section 7.
fn escape(text: &str) -> Option<(char, &str)> {
    let (letter, rest) = text.split_at_checked(1)?;
    if let Some(index) = "\"\\/bfnrt".find(letter) {
        return Some((char::from(ESCAPED[index]), rest));
    }
    let (first, rest) = code_unit(text)?;
    if let Some(character) = char::from_u32(first.into()) {
        return Some((character, rest));
    }
    let (second, rest) = code_unit(rest.strip_prefix('\\')?)?;
    Some((char::decode_utf16([first, second]).next()?.ok()?, rest))
}

fn code_unit(text: &str) -> Option<(u16, &str)> {
    let (digits, rest) = text.strip_prefix('u')?.split_at_checked(4).filter(|(digits, _)| !digits.starts_with('+'))?;
    Some((u16::from_str_radix(digits, 16).ok()?, rest))
}

/// What the escapes of one letter stand for.
const ESCAPED: &[u8] = b"\"\\/\x08\x0c\n\r\t";
/// An envelope holds JSON as a string, and escapes it again.
const DEPTH_MAX: usize = 3;

#[cfg(test)]
mod tests {
    use super::*;

    fn has(field: &[u8], wanted: &str) -> bool {
        Text::new(wanted).is_in(field)
    }

    #[test]
    fn a_pattern_is_found_however_the_text_is_escaped() {
        let pattern = r"(?i)müller/\d".parse().unwrap();
        assert!(has_pattern(b"\xff M\\u00dcLLER\\/7", &pattern) && !has_pattern(br"M\u00fcller\/x", &pattern));
    }

    #[test]
    fn a_pattern_reads_each_line_in_any_encoding() {
        let has = |field: &[u8], pattern: &str| has_pattern(field, &pattern.parse().unwrap());
        assert!(has(b"failed\r\nCaused by: x\n", "^Caused by") && has(b"failed\r\nCaused by: x\n", "failed$"));
        assert!(has(br#"{"stack": "failed\nCaused by"}"#, "^Caused by") && has(b"user M\xfcller left", "user .* left"));
        assert!(has(b"a\n\nb", "^$") && has(b"", "^$") && !has(b"a\r\n", r"^\s*$") && !has(b"a\nb", r"\Ab"));
    }

    #[test]
    fn text_is_found_however_it_is_escaped() {
        for (field, wanted) in [
            (r#"{"name": "M\u00fcller"}"#, r#""name": "Müller""#),
            (r#""M\u00FCller""#, r"\u00FC"),
            (r#""http:\/\/a?b\u0026c""#, "http://a?b&c"),
            (r#""\ud83d\ude00""#, "😀"),
            (r#""C:\\new \"a\"\n""#, "C:\\new \"a\"\n"),
            (r#"{"body": "{\"name\": \"M\\u00fcller\"}"}"#, "Müller"),
        ] {
            assert!(has(field.as_bytes(), wanted), "{field}");
        }
        assert!(has(b"\xff\xc3M\\u00fcller", "Müller") && !has(b"a\xffb", "ab") && !has(br"M\u00f6ller", "Müller"));
    }

    #[test]
    fn a_broken_escape_stays() {
        for text in ["\\", r"\é", r"\u00f", r"\u000é", r"\u+0fc", r"\ud83d", r"\ude00\ud83d", r"\x41"] {
            assert_eq!(unescaped(text), text);
        }
    }

    #[test]
    fn a_key_matches_only_as_a_whole() {
        let is = |wanted: &str, key: &[u8]| is_key(wanted, Some(key), None);
        assert!(is("42", b"42") && is("42", &42_i32.to_be_bytes()) && is("-7", &(-7_i64).to_be_bytes()));
        assert!(is("ü", br#""\u00fc""#) && is(r#"{"a":"ü"}"#, br#"{"a":"\u00fc"}"#));
        assert!(!is("4294967338", &42_i32.to_be_bytes()) && !is("4", b"42") && !is("a/b", br"a\/b"));
        assert!(!is_key("", None, None));
    }
}
