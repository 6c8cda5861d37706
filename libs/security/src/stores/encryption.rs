//! Opens what a password protects: PBES2 (RFC 8018), the older schemes of PKCS #12 (RFC 7292), and the keys of JKS.
//!
//! These read the user's own files and never encrypt, so weak ciphers and timing do no harm.

use std::num::NonZeroU32;

use aes::cipher::{Block, BlockCipherDecrypt, KeyInit};
use ring::digest::{self, SHA1_FOR_LEGACY_USE_ONLY as SHA1, SHA1_OUTPUT_LEN};
use ring::{hmac, pbkdf2};

use super::StoreError::{self, Malformed, Password, Unsupported};
use super::ber::Reader;
use crate::der::{INTEGER, OCTET_STRING, SEQUENCE};

/// Decrypts in place, with a key and an initialization vector.
type Cipher = fn(&[u8], &[u8], &mut Vec<u8>) -> Result<(), StoreError>;

/// The parameters that turn a password into keys.
struct Derivation {
    salt: Vec<u8>,
    iterations: NonZeroU32,
}

/// From `EncryptedPrivateKeyInfo` to `PrivateKeyInfo` (RFC 5208).
pub(super) fn decrypt_key(der: &[u8], password: &str) -> Result<Vec<u8>, StoreError> {
    let mut fields = Reader(der).enter(SEQUENCE)?;
    decrypt(fields.identified()?, fields.octets(OCTET_STRING)?, password)
}

/// Decrypts one SEQUENCE.
pub(super) fn decrypt(
    (scheme, mut parameters): (&[u8], Reader<'_>),
    mut data: Vec<u8>,
    password: &str,
) -> Result<Vec<u8>, StoreError> {
    match scheme {
        JKS_KEY => data = decrypt_jks(&data, password)?,
        PBES2 => decrypt_pbes2(parameters.enter(SEQUENCE)?, &mut data, password)?,
        _ => {
            let (cipher, key_bytes): (Cipher, usize) = match scheme.strip_prefix(PKCS12_SCHEMES) {
                Some([3]) => (cbc::<des::TdesEde3>, 24),
                Some([5]) => (cbc::<rc2::Rc2>, 16),
                Some([6]) => (cbc::<rc2::Rc2>, 5),
                _ => return Err(Unsupported("its cipher")),
            };
            let derivation = Derivation::read(&mut parameters.enter(SEQUENCE)?)?;
            let derive = |purpose, length| derivation.pkcs12(&SHA1, password, purpose, length);
            cipher(&derive(FOR_KEY, key_bytes), &derive(FOR_VECTOR, 8), &mut data)?;
        }
    }
    // One wrong password in 256 gives valid padding.
    let mut plain = Reader(&data);
    if plain.enter(SEQUENCE).is_ok() && plain.is_empty() { Ok(data) } else { Err(Password) }
}

/// `fields` are those of `MacData`.
pub(super) fn verify_mac(mut fields: Reader<'_>, body: &[u8], password: &str) -> Result<(), StoreError> {
    let mut mac = fields.enter(SEQUENCE)?;
    let (id, _) = mac.identified()?;
    let algorithm = match id.strip_prefix(SHA2_DIGESTS) {
        None if id == SHA1_DIGEST => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
        Some([1]) => hmac::HMAC_SHA256,
        Some([2]) => hmac::HMAC_SHA384,
        Some([3]) => hmac::HMAC_SHA512,
        _ => return Err(Unsupported("its MAC algorithm")),
    };
    let hash = algorithm.digest_algorithm();
    let key = Derivation::read(&mut fields)?.pkcs12(hash, password, FOR_MAC, hash.output_len());
    hmac::verify(&hmac::Key::new(algorithm, &key), body, &mac.octets(OCTET_STRING)?).map_err(|_| Password)
}

/// The data is a salt, the key under a stream of chained digests, and a checksum.
fn decrypt_jks(data: &[u8], password: &str) -> Result<Vec<u8>, StoreError> {
    let (salt, rest) = data.split_first_chunk::<SHA1_OUTPUT_LEN>().ok_or(Malformed)?;
    let (key, checksum) = rest.split_last_chunk::<SHA1_OUTPUT_LEN>().ok_or(Malformed)?;
    let (password, mut stream, mut key) = (utf16(password), salt.to_vec(), key.to_vec());
    for chunk in key.chunks_mut(SHA1_OUTPUT_LEN) {
        stream = sha1(&[&password, &stream]);
        xor(chunk, &stream);
    }
    if sha1(&[&password, &key]) == checksum { Ok(key) } else { Err(Password) }
}

fn decrypt_pbes2(mut fields: Reader<'_>, data: &mut Vec<u8>, password: &str) -> Result<(), StoreError> {
    let (PBKDF2, mut parameters) = fields.identified()? else { return Err(Unsupported("its key derivation")) };
    let mut parameters = parameters.enter(SEQUENCE)?;
    let derivation = Derivation::read(&mut parameters)?;
    if parameters.is_at(INTEGER) {
        let _key_bytes = parameters.integer()?;
    }
    let function = if parameters.is_empty() { None } else { Some(parameters.identified()?.0.strip_prefix(HMACS)) };
    let function = match function {
        None | Some(Some([7])) => pbkdf2::PBKDF2_HMAC_SHA1,
        Some(Some([9])) => pbkdf2::PBKDF2_HMAC_SHA256,
        Some(Some([10])) => pbkdf2::PBKDF2_HMAC_SHA384,
        Some(Some([11])) => pbkdf2::PBKDF2_HMAC_SHA512,
        _ => return Err(Unsupported("its key derivation")),
    };
    let (id, mut vector) = fields.identified()?;
    let (cipher, key_bytes): (Cipher, usize) = match id.strip_prefix(AES_MODES) {
        None if id == TRIPLE_DES => (cbc::<des::TdesEde3>, 24),
        Some([2]) => (cbc::<aes::Aes128>, 16),
        Some([22]) => (cbc::<aes::Aes192>, 24),
        Some([42]) => (cbc::<aes::Aes256>, 32),
        _ => return Err(Unsupported("its cipher")),
    };
    let mut key = vec![0; key_bytes];
    pbkdf2::derive(function, derivation.iterations, &derivation.salt, password.as_bytes(), &mut key);
    cipher(&key, &vector.octets(OCTET_STRING)?, data)
}

impl Derivation {
    fn read(fields: &mut Reader<'_>) -> Result<Derivation, StoreError> {
        let salt = fields.octets(OCTET_STRING)?;
        let iterations = if fields.is_empty() { 1 } else { fields.integer()? };
        if iterations > ITERATIONS_MAX {
            return Err(Unsupported("an iteration count above 5,000,000"));
        }
        Ok(Derivation { salt, iterations: NonZeroU32::new(iterations).ok_or(Malformed)? })
    }

    /// Source: RFC 7292 appendix B.2.
    fn pkcs12(&self, hash: &'static digest::Algorithm, password: &str, purpose: u8, length: usize) -> Vec<u8> {
        let block_bytes = hash.block_len();
        let fill = |bytes: &[u8]| -> Vec<u8> {
            bytes.iter().copied().cycle().take(bytes.len().next_multiple_of(block_bytes)).collect()
        };
        let mut input = [fill(&[purpose]), fill(&self.salt), fill(&utf16(&format!("{password}\0")))].concat();
        let mut output = Vec::new();
        while output.len() < length {
            let first = digest::digest(hash, &input);
            let piece = (1..self.iterations.get()).fold(first, |last, _| digest::digest(hash, last.as_ref()));
            output.extend_from_slice(piece.as_ref());
            let addend = fill(piece.as_ref());
            for block in input.chunks_mut(block_bytes).skip(1) {
                let mut carry = 1_u8;
                for (byte, added) in block.iter_mut().zip(&addend).rev() {
                    [carry, *byte] = (u16::from(*byte) + u16::from(*added) + u16::from(carry)).to_be_bytes();
                }
            }
        }
        output.truncate(length);
        output
    }
}

/// Also removes the padding.
fn cbc<C: BlockCipherDecrypt + KeyInit>(key: &[u8], vector: &[u8], data: &mut Vec<u8>) -> Result<(), StoreError> {
    let cipher = C::new_from_slice(key).map_err(|_| Malformed)?;
    let mut previous = Block::<C>::try_from(vector).map_err(|_| Malformed)?;
    for chunk in data.chunks_mut(C::block_size()) {
        let block = <&mut Block<C>>::try_from(chunk).map_err(|_| Malformed)?;
        let mask = std::mem::replace(&mut previous, block.clone());
        cipher.decrypt_block(block);
        xor(block, &mask);
    }
    let padding = usize::from(*data.last().ok_or(Malformed)?);
    if !(1..=C::block_size()).contains(&padding) {
        return Err(Password);
    }
    data.truncate(data.len() - padding);
    Ok(())
}

fn xor(bytes: &mut [u8], mask: &[u8]) {
    bytes.iter_mut().zip(mask).for_each(|(byte, mask)| *byte ^= mask);
}

pub(super) fn sha1(parts: &[&[u8]]) -> Vec<u8> {
    digest::digest(&SHA1, &parts.concat()).as_ref().to_vec()
}

pub(super) fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

const ITERATIONS_MAX: u32 = 5_000_000;
const FOR_KEY: u8 = 1;
const FOR_VECTOR: u8 = 2;
const FOR_MAC: u8 = 3;
/// 1.3.6.1.4.1.42.2.17.1.1.
const JKS_KEY: &[u8] = b"\x2b\x06\x01\x04\x01\x2a\x02\x11\x01\x01";
/// Below 1.2.840.113549: 1.5.12, 1.5.13, 1.12.1, 2 and 3.7.
const PBKDF2: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x05\x0c";
const PBES2: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x05\x0d";
const PKCS12_SCHEMES: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x01";
const HMACS: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x02";
const TRIPLE_DES: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x03\x07";
/// 2.16.840.1.101.3.4.1 and .2.
const AES_MODES: &[u8] = b"\x60\x86\x48\x01\x65\x03\x04\x01";
const SHA2_DIGESTS: &[u8] = b"\x60\x86\x48\x01\x65\x03\x04\x02";
/// 1.3.14.3.2.26.
const SHA1_DIGEST: &[u8] = b"\x2b\x0e\x03\x02\x1a";
