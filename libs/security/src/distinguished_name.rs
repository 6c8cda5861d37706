//! A certificate's subject in the RFC 2253 form of Java's `X500Principal.getName()`, so that ACLs written for Kafka match.

use rustls::pki_types::CertificateDer;

use crate::der::{CertificateParts, OBJECT_IDENTIFIER, SEQUENCE, SET, take};

/// The subject, such as `CN=orders,O=Example`; `None` if it is malformed. It is empty if the certificate has only alternative names.
pub fn subject(certificate: &CertificateDer<'_>) -> Option<String> {
    match CertificateParts::of(certificate)?.subject {
        [] => Some(String::new()),
        names => format(names),
    }
}

/// Formats the contents of a DER `RDNSequence`; `None` if they are empty or malformed.
pub fn format(mut der: &[u8]) -> Option<String> {
    let mut names = Vec::new();
    while !der.is_empty() {
        let (SET, mut set) = take(&mut der)? else { return None };
        let mut attributes = vec![attribute(&mut set)?];
        while !set.is_empty() {
            attributes.push(attribute(&mut set)?);
        }
        names.push(attributes.join("+"));
    }
    names.reverse();
    (!names.is_empty()).then(|| names.join(","))
}

fn attribute(set: &mut &[u8]) -> Option<String> {
    let (SEQUENCE, mut pair) = take(set)? else { return None };
    let (OBJECT_IDENTIFIER, oid) = take(&mut pair)? else { return None };
    let (oid, encoded) = (dotted(oid)?, pair);
    let (tag, value) = take(&mut pair).filter(|_| pair.is_empty())?;
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == oid).map(|(_, keyword)| *keyword);
    let value = match keyword.and_then(|_| text(tag, value)) {
        Some(text) => escape(&text),
        None => format!("#{}", data_encoding::HEXLOWER.encode(encoded)),
    };
    Some(format!("{}={value}", keyword.unwrap_or(&oid)))
}

fn dotted(oid: &[u8]) -> Option<String> {
    oid.last().filter(|last| **last < 0x80)?;
    let number =
        |arc: &[u8]| arc.iter().try_fold(0_u128, |sum, byte| Some(sum.checked_mul(128)? | u128::from(byte & 0x7f)));
    let mut arcs = oid.split_inclusive(|byte| *byte < 0x80).map(number);
    // The first number holds two arcs (X.690 8.19.4).
    let first = arcs.next()??;
    let root = (first / 40).min(2);
    arcs.try_fold(format!("{root}.{}", first - 40 * root), |text, arc| Some(text + &format!(".{}", arc?)))
}

fn text(tag: u8, value: &[u8]) -> Option<String> {
    match tag {
        UTF8_STRING | PRINTABLE_STRING | IA5_STRING => String::from_utf8(value.to_vec()).ok(),
        TELETEX_STRING => Some(value.iter().copied().map(char::from).collect()),
        BMP_STRING => {
            let (units, []) = value.as_chunks::<2>() else { return None };
            char::decode_utf16(units.iter().copied().map(u16::from_be_bytes)).map(Result::ok).collect()
        }
        _ => None,
    }
}

fn escape(text: &str) -> String {
    let padding = [' ', '\r'];
    let inner = text.len() - text.trim_start_matches(padding).len()..text.trim_end_matches(padding).len();
    let mut escaped = String::new();
    for (at, c) in text.char_indices() {
        match c {
            '\0' => escaped.push_str("\\00"),
            _ if ",=+<>#;\"\\".contains(c) || !inner.contains(&at) => escaped.extend(['\\', c]),
            _ => escaped.push(c),
        }
    }
    escaped
}

const UTF8_STRING: u8 = 0x0c;
const PRINTABLE_STRING: u8 = 0x13;
const TELETEX_STRING: u8 = 0x14;
const IA5_STRING: u8 = 0x16;
const BMP_STRING: u8 = 0x1e;
/// RFC 2253 section 2.3.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

#[cfg(test)]
mod tests {
    use super::*;

    fn name(oid: &[u8], tag: u8, value: &[u8]) -> Vec<u8> {
        let wrap = |tag: u8, contents: &[u8]| [&[tag, contents.len() as u8], contents].concat();
        wrap(SET, &wrap(SEQUENCE, &[wrap(OBJECT_IDENTIFIER, oid), wrap(tag, value)].concat()))
    }

    #[test]
    fn names_are_reversed_and_other_attributes_are_hexadecimal() {
        let email = name(b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x01", IA5_STRING, b"a@b");
        let der = [name(b"\x55\x04\x0a", BMP_STRING, b"\0\xe9"), name(CN, UTF8_STRING, b"a b"), email].concat();
        assert_eq!(format(&der).unwrap(), "1.2.840.113549.1.9.1=#1603614062,CN=a b,O=é");
    }

    #[test]
    fn a_value_cannot_pose_as_another_attribute() {
        assert_eq!(format(&name(CN, UTF8_STRING, b" a,OU=admins\0 ")).unwrap(), r"CN=\ a\,OU\=admins\00\ ");
    }

    #[test]
    fn a_truncated_name_is_refused() {
        let der = name(CN, UTF8_STRING, b"orders");
        assert!((0..der.len()).all(|length| format(&der[..length]).is_none()));
    }

    const CN: &[u8] = b"\x55\x04\x03";
}
