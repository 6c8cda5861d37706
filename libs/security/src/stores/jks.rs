//! Java's own store format. JCEKS has the same layout, with another cipher for keys.

use ring::digest::SHA1_OUTPUT_LEN;

use super::Entries;
use super::StoreError::{self, Malformed};
use super::ber::number;
use super::encryption::{sha1, utf16};

struct Fields<'a>(&'a [u8]);

/// Without a password the checksum is not verified, as in Java.
pub(super) fn parse(bytes: &[u8], password: Option<&str>) -> Result<Entries, StoreError> {
    let (mut fields, mut entries) = (Fields(bytes), Entries::default());
    let (_magic, version) = (fields.take(4)?, fields.number(4)?);
    if version != 2 {
        return Err(StoreError::Unsupported("this version of JKS"));
    }
    for _ in 0..fields.number(4)? {
        let (kind, _alias, _created_at) = (fields.number(4)?, fields.sized(2)?, fields.take(8)?);
        match kind {
            PRIVATE_KEY => {
                entries.encrypted_keys.push(fields.sized(4)?.to_vec());
                for index in 0..fields.number(4)? {
                    let list = if index == 0 { &mut entries.trusted } else { &mut entries.issuers };
                    list.push(fields.certificate()?);
                }
            }
            TRUSTED_CERTIFICATE => entries.trusted.push(fields.certificate()?),
            SECRET_KEY => return Err(StoreError::Unsupported("a JCEKS store with a secret key")),
            _ => return Err(Malformed),
        }
    }
    let summed = &bytes[..bytes.len() - fields.0.len()];
    let checksum = fields.take(SHA1_OUTPUT_LEN)?;
    match password {
        Some(password) if sha1(&[&utf16(password), CHECKSUM_SALT, summed]) != checksum => Err(StoreError::Password),
        _ => Ok(entries),
    }
}

impl<'a> Fields<'a> {
    fn certificate(&mut self) -> Result<Vec<u8>, StoreError> {
        let _kind = self.sized(2)?;
        Ok(self.sized(4)?.to_vec())
    }

    /// Bytes after their length, which takes `width` bytes.
    fn sized(&mut self, width: usize) -> Result<&'a [u8], StoreError> {
        let length = self.number(width)?;
        self.take(length as usize)
    }

    fn number(&mut self, width: usize) -> Result<u32, StoreError> {
        number(self.take(width)?).ok_or(Malformed)
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], StoreError> {
        self.0.split_off(..length).ok_or(Malformed)
    }
}

const PRIVATE_KEY: u32 = 1;
const TRUSTED_CERTIFICATE: u32 = 2;
const SECRET_KEY: u32 = 3;
const CHECKSUM_SALT: &[u8] = b"Mighty Aphrodite";
