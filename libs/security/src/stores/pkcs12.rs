//! PKCS #12 files that a password protects, or nothing (RFC 7292 section 4).

use super::ber::Reader;
use super::{Entries, StoreError, encryption};
use crate::der::{OCTET_STRING, SEQUENCE, SET};

/// Without a password the MAC is not verified, as in Java.
pub(super) fn parse(bytes: &[u8], password: Option<&str>) -> Result<Entries, StoreError> {
    let mut file = Reader(bytes).enter(SEQUENCE)?;
    if file.integer()? != 3 {
        return Err(StoreError::Malformed);
    }
    let body = content(&mut file, "")?;
    if let Some(password) = password.filter(|_| !file.is_empty()) {
        encryption::verify_mac(file.enter(SEQUENCE)?, &body, password)?;
    }
    let (mut parts, mut entries) = (Reader(&body).enter(SEQUENCE)?, Entries::default());
    while !parts.is_empty() {
        let part = content(&mut parts, password.unwrap_or_default())?;
        let mut bags = Reader(&part).enter(SEQUENCE)?;
        while !bags.is_empty() {
            read_bag(&mut bags, &mut entries)?;
        }
    }
    // OpenSSL does not mark the certificates of a trust store.
    if entries.trusted.is_empty() {
        entries.trusted = std::mem::take(&mut entries.issuers);
    }
    Ok(entries)
}

/// The plain bytes of the next `ContentInfo` (RFC 2315).
fn content(from: &mut Reader<'_>, password: &str) -> Result<Vec<u8>, StoreError> {
    let (kind, mut fields) = from.identified()?;
    let mut value = fields.enter(EXPLICIT)?;
    match kind {
        DATA => value.octets(OCTET_STRING),
        ENCRYPTED_DATA => {
            let mut fields = value.enter(SEQUENCE)?;
            let (_version, (_, mut fields)) = (fields.integer()?, fields.identified()?);
            encryption::decrypt(fields.identified()?, fields.octets(IMPLICIT)?, password)
        }
        _ => Err(StoreError::Unsupported("a store that a public key protects")),
    }
}

/// Skips secrets and revocation lists.
fn read_bag(bags: &mut Reader<'_>, entries: &mut Entries) -> Result<(), StoreError> {
    let (kind, mut fields) = bags.identified()?;
    let mut value = fields.enter(EXPLICIT)?;
    match kind.strip_prefix(BAG_TYPES) {
        Some([KEY_BAG]) => entries.keys.push(value.0.to_vec()),
        Some([SHROUDED_KEY_BAG]) => entries.encrypted_keys.push(value.0.to_vec()),
        Some([CERTIFICATE_BAG]) => {
            let mut attributes = if fields.is_empty() { fields } else { fields.enter(SET)? };
            let mut is_trusted = false;
            while !attributes.is_empty() {
                is_trusted |= matches!(attributes.identified()?.0, LOCAL_KEY_ID | TRUSTED_BY_JAVA);
            }
            let list = if is_trusted { &mut entries.trusted } else { &mut entries.issuers };
            list.push(value.identified()?.1.enter(EXPLICIT)?.octets(OCTET_STRING)?);
        }
        _ => {}
    }
    Ok(())
}

/// The two forms of the tag `[0]`.
const EXPLICIT: u8 = 0xa0;
const IMPLICIT: u8 = 0x80;
/// 1.2.840.113549.1.7.1 and .6.
const DATA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
const ENCRYPTED_DATA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x07\x06";
/// 1.2.840.113549.1.12.10.1.
const BAG_TYPES: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01";
const KEY_BAG: u8 = 1;
const SHROUDED_KEY_BAG: u8 = 2;
const CERTIFICATE_BAG: u8 = 3;
/// 1.2.840.113549.1.9.21.
const LOCAL_KEY_ID: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x15";
/// 2.16.840.1.113894.746875.1.1.
const TRUSTED_BY_JAVA: &[u8] = b"\x60\x86\x48\x01\x86\xf9\x66\xad\xca\x7b\x01\x01";
