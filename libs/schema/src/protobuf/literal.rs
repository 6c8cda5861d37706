//! Constants as source code spells them. These spellings are part of a schema's identity.

use std::fmt::{Display, LowerExp};

pub(super) fn float<T: Copy + Display + LowerExp + Into<f64>>(value: T) -> String {
    let wide: f64 = value.into();
    if wide.is_nan() {
        "nan".to_owned()
    } else if wide == 0.0 && wide.is_sign_negative() {
        "-0.0".to_owned()
    } else if wide == 0.0 || (1e-5..1e15).contains(&wide.abs()) {
        value.to_string()
    } else {
        format!("{value:e}")
    }
}

/// Keeps letters outside ASCII readable if the bytes are UTF-8.
pub(super) fn quote(bytes: &[u8]) -> String {
    let Ok(text) = str::from_utf8(bytes) else { return format!("\"{}\"", escape(bytes)) };
    let mut quoted = String::from('"');
    for character in text.chars() {
        match u8::try_from(character) {
            Ok(byte) if byte.is_ascii() => push_escaped(&mut quoted, byte),
            _ => quoted.push(character),
        }
    }
    quoted + "\""
}

/// The form of a `bytes` default in a descriptor.
pub(super) fn escape(bytes: &[u8]) -> String {
    let mut escaped = String::new();
    bytes.iter().for_each(|byte| push_escaped(&mut escaped, *byte));
    escaped
}

fn push_escaped(text: &mut String, byte: u8) {
    match byte {
        b'"' | b'\\' => text.extend(['\\', char::from(byte)]),
        b'\n' => text.push_str("\\n"),
        b' '..=b'~' => text.push(char::from(byte)),
        _ => text.push_str(&format!("\\{byte:03o}")),
    }
}

pub(super) fn unescape(text: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut rest = text;
    while let Some((plain, escaped)) = rest.split_once('\\') {
        bytes.extend(plain.bytes());
        let (digits, radix, count_max) = match escaped.bytes().next()? {
            b'0'..=b'7' => (escaped, 8, 3),
            b'x' | b'X' => (&escaped[1..], 16, 2),
            letter => {
                bytes
                    .push(b"\x07\x08\x0c\n\r\t\x0b\\'\"?"[b"abfnrtv\\'\"?".iter().position(|known| *known == letter)?]);
                rest = &escaped[1..];
                continue;
            }
        };
        let count = digits.chars().take(count_max).take_while(|digit| digit.is_digit(radix)).count();
        bytes.push(u8::from_str_radix(&digits[..count], radix).ok()?);
        rest = &digits[count..];
    }
    bytes.extend(rest.bytes());
    Some(bytes)
}
