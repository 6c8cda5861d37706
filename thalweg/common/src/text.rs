//! Escapes, quotes and encodes text from users and clients, so that neither a terminal nor a shell interprets it.

/// Replaces control characters, including line breaks, with escapes such as `\n` and `\u{1b}`.
pub fn printable(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if is_control(character) {
            escaped.extend(character.escape_default());
        } else {
            escaped.push(character);
        }
    }
    escaped
}

/// As [`printable`], but keeps line breaks.
pub fn printable_lines(text: &str) -> String {
    text.split('\n').map(printable).collect::<Vec<_>>().join("\n")
}

/// Quotes `text` as one shell word. The result has no control characters, and no backticks, which delimit commands
/// in messages.
pub fn shell_word(text: &str) -> String {
    // shlex would quote the commas of address lists.
    if !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.,:/".contains(c)) {
        return text.to_owned();
    }
    if !text.contains(|c| is_control(c) || c == '`')
        && let Ok(quoted) = shlex::try_quote(text)
    {
        return quoted.into_owned();
    }
    let escape = |byte: u8| match byte {
        b' '..=b'~' if !b"'\\`!".contains(&byte) => char::from(byte).to_string(),
        _ => format!("\\{byte:03o}"),
    };
    format!("$'{}'", text.bytes().map(escape).collect::<String>())
}

/// Quotes the last argument of a command, with `--` in front if it looks like a flag.
pub fn last_argument(text: &str) -> String {
    format!("{}{}", if text.starts_with('-') { "-- " } else { "" }, shell_word(text))
}

/// Whether `text` mentions a password, a secret or a JAAS login. Errors do not quote such text.
pub fn may_hold_secret(text: &str) -> bool {
    let lower = text.to_ascii_lowercase();
    ["password", "secret", "jaas"].into_iter().any(|word| lower.contains(word))
}

/// Removes the quoted `value` from `message` if it may hold a secret, as when two settings have run together.
pub fn without_secret(message: String, value: &str) -> String {
    if !may_hold_secret(value) {
        return message;
    }
    [value, value.trim()].iter().fold(message, |message, value| message.replace(&format!("'{value}'"), "'(hidden)'"))
}

/// Includes Unicode's line separators and direction overrides.
pub(crate) fn is_control(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}')
}

pub fn as_text(bytes: Option<&[u8]>) -> Option<&str> {
    bytes.and_then(|bytes| std::str::from_utf8(bytes).ok())
}

pub fn as_base64(bytes: Option<&[u8]>) -> Option<String> {
    bytes.filter(|bytes| std::str::from_utf8(bytes).is_err()).map(base64)
}

fn base64(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut text = String::with_capacity(bytes.len().div_ceil(3) * 4);
    for chunk in bytes.chunks(3) {
        let bits = chunk.iter().enumerate().fold(0u32, |bits, (i, byte)| bits | u32::from(*byte) << (16 - 8 * i));
        for i in 0..4 {
            let digit = DIGITS[(bits >> (18 - 6 * i)) as usize & 63];
            text.push(if i <= chunk.len() { char::from(digit) } else { '=' });
        }
    }
    text
}

/// `\t`, `\n`, `\r`, `\0`, `\\` and `\xFF` as in a shell's `$''`.
pub fn unescape(text: &str) -> Vec<u8> {
    let bytes = text.as_bytes();
    let mut out = Vec::with_capacity(bytes.len());
    let mut i = 0;
    while let Some(byte) = bytes.get(i) {
        let hex = || u8::from_str_radix(text.get(i + 2..i + 4)?, 16).ok();
        let (value, length) = match (byte, bytes.get(i + 1)) {
            (b'\\', Some(b't')) => (b'\t', 2),
            (b'\\', Some(b'n')) => (b'\n', 2),
            (b'\\', Some(b'r')) => (b'\r', 2),
            (b'\\', Some(b'0')) => (0, 2),
            (b'\\', Some(b'\\')) => (b'\\', 2),
            (b'\\', Some(b'x')) => hex().map_or((b'\\', 1), |value| (value, 4)),
            _ => (*byte, 1),
        };
        out.push(value);
        i += length;
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bash_reads_a_quoted_word_as_the_original() {
        for text in ["", "a:1,b:2", "my app; echo x", "it's $HOME!", "`echo x`", "a\n\x1b[31m\\", "~", "*", "é\u{202e}"]
        {
            let word = shell_word(text);
            assert_eq!(printable(&word), word);
            let output = std::process::Command::new("bash").arg("-c").arg(format!("printf '<%s>' {word} end")).output();
            assert_eq!(String::from_utf8(output.unwrap().stdout).unwrap(), format!("<{text}><end>"));
        }
    }

    #[test]
    fn base64_is_the_standard_one() {
        for (bytes, text) in [("", ""), ("f", "Zg=="), ("fo", "Zm8="), ("foo", "Zm9v"), ("foobar", "Zm9vYmFy")] {
            assert_eq!(base64(bytes.as_bytes()), text);
        }
    }

    #[test]
    fn escapes_are_read_and_others_are_left() {
        assert_eq!(unescape(r"\t\x1f\\\q\xz"), b"\t\x1f\\\\q\\xz");
        assert_eq!(unescape("\u{e9}\\n"), "\u{e9}\n".as_bytes());
    }
}
