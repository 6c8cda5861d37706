//! Decides whether a certificate was signed with its own key. Old roots use algorithms that are accepted nowhere else.

use ring::digest::{self, SHA1_FOR_LEGACY_USE_ONLY, SHA256, SHA384, SHA512, digest};
use x509_parser::num_bigint::BigUint;
use x509_parser::public_key::{PublicKey, RSAPublicKey};

use crate::algorithms::{is_ecdsa_sha1, supported};
use crate::der::CertificateParts;

/// False also if the signature cannot be checked.
pub(crate) fn is_self_signed(der: &[u8]) -> bool {
    let Ok((_, parsed)) = x509_parser::parse_x509_certificate(der) else { return false };
    let Some(parts) = CertificateParts::of(der) else { return false };
    let signature = &parsed.signature_value.data;
    if let Ok(PublicKey::RSA(key)) = parsed.public_key().parsed() {
        let is_valid =
            |block: Vec<u8>| has_pkcs1_padding(&block) || DIGESTS.iter().any(|hash| is_pss(&block, parts.signed, hash));
        return rsa_block(&key, signature).is_some_and(is_valid);
    }

    let key = &parsed.public_key().subject_public_key.data;
    let mut fitting = supported().all.iter().filter(|one| one.signature_alg_id().as_ref() == parts.signature_algorithm);
    fitting.any(|one| one.verify_signature(key, parts.signed, signature).is_ok())
        || is_ecdsa_sha1(key, parts.signed, signature)
}

/// The encoded message (RFC 8017 section 5.2.2). The limits are ring's, and bound the work that a peer can cause.
fn rsa_block(key: &RSAPublicKey<'_>, signature: &[u8]) -> Option<Vec<u8>> {
    let [modulus, exponent, signature] = [key.modulus, key.exponent, signature].map(BigUint::from_bytes_be);
    if modulus.bits() > 8_192 || exponent.bits() > 33 || !exponent.bit(0) || signature >= modulus {
        return None;
    }
    let mut block = signature.modpow(&exponent, &modulus).to_bytes_le();
    block.resize(modulus.to_bytes_le().len(), 0);
    block.reverse();
    Some(block)
}

/// The signature of another key gives random bytes, so the padding identifies the key. The digest may be MD5, which ring lacks.
fn has_pkcs1_padding(block: &[u8]) -> bool {
    block.strip_prefix(&[0, 1]).is_some_and(|rest| rest.starts_with(&[0xff; 32]))
}

/// RFC 8017 section 9.1.2, with a salt of any length. ring takes only one length, which is not OpenSSL's default.
fn is_pss(block: &[u8], signed: &[u8], hash: &'static digest::Algorithm) -> bool {
    let [rest @ .., 0xbc] = block else { return false };
    let (masked, expected) = rest.split_at(rest.len().saturating_sub(hash.output_len()));
    let hashed = |parts: &[&[u8]]| digest(hash, &parts.concat()).as_ref().to_vec();
    let mask = (0..u32::MAX).flat_map(|counter| hashed(&[expected, &counter.to_be_bytes()]));
    let mut data = Vec::from_iter(masked.iter().zip(mask).map(|(byte, mask)| byte ^ mask));
    // The signer cleared the top bits after masking. The first byte was 0 or 1.
    if let Some(first) = data.first_mut() {
        *first &= 1;
    }

    let zero_count = data.iter().take_while(|byte| **byte == 0).count();
    let [1, salt @ ..] = &data[zero_count..] else { return false };
    hashed(&[&[0; 8], &hashed(&[signed]), salt]) == expected
}

static DIGESTS: [&digest::Algorithm; 4] = [&SHA256, &SHA384, &SHA512, &SHA1_FOR_LEGACY_USE_ONLY];
