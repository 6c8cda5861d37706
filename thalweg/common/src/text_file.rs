//! Reads the text files that users write, with a size limit and in the encodings that editors save.
//!
//! The path `-` is standard input.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// Reads a configuration file of up to 1 MiB.
pub fn read(path: &Path) -> io::Result<String> {
    read_at_most(path, BYTES_MAX)
}

/// Reads UTF-8, or UTF-16 with a byte-order mark. The mark is removed.
pub fn read_at_most(path: &Path, bytes_max: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(super::file_argument::stored(path, bytes_max)?)?.take(bytes_max + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        return Err(invalid(&format!("the file is larger than the limit of {bytes_max} bytes")));
    }
    let text = thalweg_world::text::decode(&bytes);
    Ok(text.ok_or_else(|| invalid("the file is not UTF-8 text; save it as UTF-8"))?.into_owned())
}

/// Reads a Java properties file.
pub fn read_properties(path: &Path) -> io::Result<BTreeMap<String, String>> {
    let text = read(path)?;
    let lines: Vec<&str> = text.lines().collect();
    let mut pairs = BTreeMap::new();
    for line in java_properties::PropertiesIter::new_with_encoding(text.as_bytes(), encoding_rs::UTF_8) {
        let line = line.map_err(|error| invalid(&error.to_string()))?;
        let java_properties::LineContent::KVPair(key, value) = line.content() else { continue };
        let written = lines.get(line.line_number().saturating_sub(1)).copied().unwrap_or_default();
        if key.is_empty()
            || is_stray_word(written, key)
            || !key.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
        {
            // The line may hold a password, so it is not shown.
            return Err(invalid(&format!("line {} is not of the form key=value", line.line_number())));
        }
        pairs.insert(key.clone(), value.trim().to_owned());
    }
    Ok(pairs)
}

/// Java reads a lone word as a key without a value. Unless it looks like a property name, it may be a password.
fn is_stray_word(line: &str, key: &str) -> bool {
    let is_name = key.contains('.') && key.chars().all(|c| c.is_ascii_lowercase() || c == '.');
    !is_name && line.trim().trim_end_matches("==") == key
}

fn invalid(message: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

const BYTES_MAX: u64 = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_are_the_same_in_every_encoding() {
        let text = "\u{feff}a.b = caf\u{e9}, \\\r\n  x \r\n";
        let file = tempfile::NamedTempFile::new().unwrap();
        for bytes in [
            text.as_bytes().to_vec(),
            text.as_bytes()[3..].to_vec(),
            text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        ] {
            std::fs::write(&file, bytes).unwrap();
            assert_eq!(read_properties(file.path()).unwrap(), [("a.b".into(), "caf\u{e9}, x".into())].into());
        }
        std::fs::write(&file, b"a.b=caf\xe9").unwrap();
        assert!(read_properties(file.path()).unwrap_err().to_string().contains("save it as UTF-8"));
    }

    #[test]
    fn a_lone_word_is_refused_without_being_shown() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for word in ["hunter", "hunter2==", "a.Hunter2"] {
            std::fs::write(&file, format!("# c\r\nacks=\r\nclient.id\r\n{word}\r\n")).unwrap();
            assert_eq!(read_properties(file.path()).unwrap_err().to_string(), "line 4 is not of the form key=value");
        }
    }

    #[test]
    fn an_endless_file_is_refused() {
        assert!(read(Path::new("/dev/zero")).unwrap_err().to_string().contains("limit"));
    }
}
